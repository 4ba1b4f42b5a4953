package restorepoints

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
)

// Disk 0 holds the ledger's journal, and disk 1 constant data. Disk 2 is added and removed. It is empty, except that the first one
// is ballast, which slows a backup down.
const (
	fixedDisks   = 2
	dataBytes    = 128 << 10
	ballastBytes = 48 << 20
)

// initialData is what disk 1 or 2 begins with. The rest is zero.
func initialData(disk, size int) []byte {
	if disk == 1 {
		size = dataBytes
	} else if size < ballastBytes {
		return nil
	}
	return bytes.Repeat([]byte("content"), size/7+1)[:size]
}

// content is what a set of disk images holds.
type content struct {
	state state
	sizes []uint64
}

// readDisks uses qemu-img, and none of the product's code.
func (r *run) readDisks(format string, disks int, path func(disk int) string) (c content, err error) {
	raw := filepath.Join(r.Lab.Dir, "converted.raw")
	for disk := range disks {
		if out, err := r.convert(format, path(disk), raw); err != nil {
			return c, fmt.Errorf("%w: %s", err, out)
		}
		data, err := os.ReadFile(raw)
		r.must(errors.Join(err, os.Remove(raw)))
		if disk == 0 {
			c.state, err = replayJournal(data)
		} else if !bytes.Equal(bytes.TrimRight(data, "\x00"), initialData(disk, len(data))) {
			err = errors.New("wrong data")
		}
		if err != nil {
			r.t.Fatalf("%s: %v", path(disk), err)
		}
		c.sizes = append(c.sizes, uint64(len(data)))
	}
	return c, nil
}

// replayJournal follows the format in vmm/guests/ledger/README.md.
func replayJournal(disk []byte) (s state, err error) {
	const sector, headBytes = 512, 32
	le, table := binary.LittleEndian, crc32.MakeTable(crc32.Castagnoli)
	var super, candidate struct {
		Magic, Generation, HalfSectors, Salt uint64
		Active, CRC                          uint32
	}
	for _, block := range [][]byte{disk, disk[8*sector:]} {
		n, err := binary.Decode(block, le, &candidate)
		if err == nil && candidate.CRC == crc32.Checksum(block[:n-4], table) && candidate.Generation >= super.Generation {
			super = candidate
		}
	}
	if super.Magic == 0 {
		return s, errors.New("no valid superblock")
	}
	half := disk[(16+uint64(super.Active)*super.HalfSectors)*sector:][:super.HalfSectors*sector]
	for previous := uint32(super.Salt); len(half) > 0; {
		crc, size := le.Uint32(half[4:]), int(le.Uint32(half[24:]))
		if le.Uint32(half[28:]) != previous || size < headBytes || size > len(half) || crc != crc32.Checksum(half[8:size], table) {
			break
		}
		for records := half[headBytes:size]; len(records) > 0; {
			keyEnd := 8 + int(le.Uint16(records[2:]))
			end := keyEnd + int(le.Uint32(records[4:]))
			if err := s.set(string(records[8:keyEnd]), string(records[keyEnd:end])); err != nil {
				return s, err
			}
			records = records[(end+7)&^7:]
		}
		previous, half = crc, half[(size+sector-1)&^(sector-1):]
	}
	return s, nil
}
