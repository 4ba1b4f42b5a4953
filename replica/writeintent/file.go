package writeintent

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/vmm/platform"
)

const (
	sector      = 512
	format      = 1
	headerMagic = 0x43445850 // "PXDC"
	stampMagic  = 0x53445850 // "PXDS"
	stampAt     = 4096
	areasAt     = 8192
	areaHeader  = 16
	sectorWords = (sector - areaHeader) / 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errNone means that the file has no base, which is not a fault.
var errNone = errors.New("this host's record of written disk regions has just begun")

// File is the storage that backs a record.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
	Truncate(size int64) error
}

// sum returns a sector's checksum. It skips bytes 8 to 11, where the checksum is stored.
func sum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum(b[:8], castagnoli), castagnoli, b[12:sector])
}

func seal(b []byte) { binary.LittleEndian.PutUint32(b[8:], sum(b)) }

func sealed(b []byte) bool { return binary.LittleEndian.Uint32(b[8:]) == sum(b) }

// areaBytes returns the size of an area in bytes, rounded up to 4,096-byte blocks.
func areaBytes(words int) int64 {
	sectors := (words + sectorWords - 1) / sectorWords
	return (int64(sectors)*sector + 4095) &^ 4095
}

// Bytes returns the maximum file size of a record with this configuration.
func (c Config) Bytes() int64 {
	r := Record{cfg: c}
	return areasAt + 2*areaBytes(r.computeLayout())
}

func (r *Record) areaAt(area int) int64 { return areasAt + int64(area)*areaBytes(len(r.hot)) }

func (r *Record) write(b []byte, off int64) error {
	if _, err := r.f.WriteAt(b, off); err != nil {
		return err
	}
	return r.f.Sync()
}

func (r *Record) writeHeader(base checkpoint.BaseID, area int, generation uint64) error {
	var b [sector]byte
	le := binary.LittleEndian
	le.PutUint32(b[0:], headerMagic)
	le.PutUint32(b[4:], format)
	le.PutUint32(b[12:], uint32(area))
	le.PutUint64(b[16:], generation)
	copy(b[24:], base[:])
	copy(b[40:], r.cfg.Identity[:])
	le.PutUint64(b[56:], uint64(r.cfg.RegionBytes))
	seal(b[:])
	return r.write(b[:], 0)
}

func (r *Record) truncate() error {
	if err := r.f.Truncate(0); err != nil {
		return err
	}
	return r.f.Sync()
}

func (r *Record) writeStamp(last LastWrite, closed bool) error {
	var b [sector]byte
	le := binary.LittleEndian
	le.PutUint32(b[0:], stampMagic)
	if closed {
		le.PutUint32(b[4:], 1)
	}
	if !last.Written.IsZero() {
		le.PutUint64(b[16:], uint64(last.Written.UnixNano()))
	}
	if !last.Uncounted {
		copy(b[24:40], last.Devices[:])
	}
	seal(b[:])
	return r.write(b[:], stampAt)
}

// sectorOf returns the words of a bitmap that a sector holds.
func sectorOf(words []uint64, n int) []uint64 {
	return words[n*sectorWords : min((n+1)*sectorWords, len(words))]
}

// writeArea writes a bitmap durably. old is the area's current content in this generation, or nil if it has none.
func (r *Record) writeArea(area int, generation uint64, words, old []uint64) error {
	var sectors []int
	for n := 0; n*sectorWords < len(words); n++ {
		if old == nil || !slices.Equal(sectorOf(words, n), sectorOf(old, n)) {
			sectors = append(sectors, n)
		}
	}
	return r.writeSectors(area, generation, words, sectors)
}

// writeSectors durably writes the given sectors of a bitmap, which must be in ascending order.
func (r *Record) writeSectors(area int, generation uint64, words []uint64, sectors []int) error {
	return r.writePartial(area, generation, words, 0, sectors)
}

// writePartial is like writeSectors, but words starts at sector first of the bitmap.
func (r *Record) writePartial(area int, generation uint64, words []uint64, first int, sectors []int) error {
	if len(sectors) == 0 {
		return nil
	}
	le := binary.LittleEndian
	chunk := platform.NewChunk(min(len(sectors)*sector, platform.ChunkBytes))
	defer platform.RecycleChunk(chunk)
	b := chunk[:0:len(chunk)] // collects adjacent sectors
	for k, n := range sectors {
		b = append(b, make([]byte, sector)...)
		s := b[len(b)-sector:]
		le.PutUint64(s[0:], generation)
		le.PutUint32(s[12:], uint32(n))
		for i, w := range sectorOf(words, n-first) {
			le.PutUint64(s[areaHeader+8*i:], w)
		}
		seal(s)
		if k+1 < len(sectors) && sectors[k+1] == n+1 && len(b) < cap(b) {
			continue
		}
		if _, err := r.f.WriteAt(b, r.areaAt(area)+int64((n+1)*sector-len(b))); err != nil {
			return err
		}
		b = b[:0]
	}
	return r.f.Sync()
}

// read loads the record from the file.
func (r *Record) read() error {
	le := binary.LittleEndian
	var b [sector]byte
	switch n, err := r.f.ReadAt(b[:], 0); {
	case n == 0 && errors.Is(err, io.EOF):
		return errNone
	case n < sector:
		return fmt.Errorf("this host's record of written disk regions can't be read: %w", err)
	case !sealed(b[:]) || le.Uint32(b[0:]) != headerMagic:
		return errors.New("this host's record of written disk regions is damaged")
	case le.Uint32(b[4:]) != format || int64(le.Uint64(b[56:])) != r.cfg.RegionBytes:
		return errors.New("this host's record of written disk regions is of another release")
	}
	r.area, r.generation = int(le.Uint32(b[12:])&1), le.Uint64(b[16:])
	copy(r.base[:], b[24:])
	if r.base.IsZero() {
		return errNone
	}
	if [16]byte(b[40:56]) != r.cfg.Identity {
		return errors.New("a disk of this host has been replaced")
	}
	if err := r.readStamp(); err != nil {
		return err
	}
	return r.readArea()
}

// damaged returns an error for a damaged record. err is nil if the file is readable but its content is invalid.
func damaged(what string, err error) error {
	if err != nil {
		return fmt.Errorf("this host's record of written disk regions is damaged %s: %w", what, err)
	}
	return fmt.Errorf("this host's record of written disk regions is damaged %s", what)
}

func (r *Record) readStamp() error {
	var b [sector]byte
	if n, err := r.f.ReadAt(b[:], stampAt); n < sector || !sealed(b[:]) || binary.LittleEndian.Uint32(b[:]) != stampMagic {
		return damaged("and bears no time", err)
	}
	last := time.Unix(0, int64(binary.LittleEndian.Uint64(b[16:])))
	closed := binary.LittleEndian.Uint32(b[4:]) != 0
	if !closed {
		stamp := last
		last = last.Add(stampSlack)
		for _, exit := range r.cfg.Exits {
			if exit.After(stamp) && exit.Before(last) {
				last = exit
			}
		}
	}
	trusted := r.cfg.TrustDevices && closed && !r.cfg.Touched
	if r.cfg.Devices != ([16]byte{}) && (r.cfg.Uncounted || [16]byte(b[24:40]) != r.cfg.Devices) && !trusted {
		return errors.New("it can't be determined whether a block device of this host was changed since a guest used it")
	}
	if r.cfg.Written.After(last) {
		return fmt.Errorf("a disk of this host was changed at %s, while no guest used it", r.cfg.Written.UTC().Format(time.DateTime))
	}
	return nil
}

func (r *Record) readArea() error {
	le := binary.LittleEndian
	var s [sector]byte
	for n := 0; n*sectorWords < len(r.marked); n++ {
		k, err := r.f.ReadAt(s[:], r.areaAt(r.area)+int64(n)*sector)
		if k < sector || !sealed(s[:]) || le.Uint64(s[0:]) != r.generation || le.Uint32(s[12:]) != uint32(n) {
			return damaged(fmt.Sprintf("in sector %d", n), err)
		}
		for i := range min(sectorWords, len(r.marked)-n*sectorWords) {
			r.marked[n*sectorWords+i] = le.Uint64(s[areaHeader+8*i:])
		}
	}
	return nil
}

func count(words []uint64) int {
	n := 0
	for _, w := range words {
		n += bits.OnesCount64(w)
	}
	return n
}
