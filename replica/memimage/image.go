// Package memimage reads and writes the file that holds the memory and machine state of a suspended guest or a
// snapshot. An image is read sequentially, and is accepted only if it is complete, has a valid checksum and matches the
// guest and its disks.
//
// Integers are little endian:
//
//	"PXMEMORY", u32 version
//	an S2 stream (github.com/klauspost/compress/s2) of
//	    u32 length, Header as JSON
//	    u32 length, the machine state
//	    runs of nonzero pages, ascending: u32 first page, u32 pages, their bytes
//	    u64 0
//	    XXH3-128 of the preceding stream
package memimage

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	magic   = "PXMEMORY"
	version = 1

	maxHeaderBytes = 64 << 10
	maxStateBytes  = 16 << 20
	runPages       = 256 // maximum pages per run
	blockBytes     = 1 << 20
	// compressors is small, to leave the host's other CPUs to other guests.
	compressors = 2
)

// ErrUnusable means that an image is permanently unusable: it is damaged or truncated, or belongs to another guest or
// other disks.
var ErrUnusable = errors.New("the saved memory can't be used")

var le = binary.LittleEndian

// Identity identifies a suspension of a guest and the disks that its memory must be resumed with. A snapshot's Identity
// has no term and identifies only the read-only disks, because the others are copies.
type Identity struct {
	Guest       string         `json:"guest"`
	Term        raftstate.Term `json:"term"`
	MemoryBytes uint64         `json:"memory_bytes"`
	// Disks holds a stamp for each disk, which changes whenever the disk does (store.Store.Stamps).
	Disks []string `json:"disks"`
}

// AsSnapshot returns the Identity that a snapshot's image must have in order to be resumed at m. restored holds the
// stamps that the disks had when they were restored from the snapshot.
func (m Identity) AsSnapshot(restored []string) Identity {
	m.Term, m.Disks = 0, slices.Clone(m.Disks)
	for i, stamp := range m.Disks {
		if i < len(restored) && restored[i] == stamp {
			m.Disks[i] = ""
		}
	}
	return m
}

// Header is an image's metadata.
type Header struct {
	Identity
	// Stood is when the machine state was captured, on the clock of the host that holds the image.
	Stood time.Time `json:"stood"`
	State []byte    `json:"-"` // for vmm.Machine.LoadState
}

// Pause returns how long the guest has been paused at now. It is never negative, so setting the host's clock back does
// not set the guest's back.
func (h Header) Pause(now time.Time) time.Duration { return max(now.Sub(h.Stood), 0) }

// Progress is called with the number of bytes of guest memory processed so far. Returning an error aborts the work.
type Progress func(bytes uint64) error

// Write writes an image. It reads ram once, sequentially, and ram must not be modified meanwhile.
func Write(to io.Writer, h Header, ram io.ReaderAt, progress Progress) (err error) {
	header, err := json.Marshal(h)
	if err != nil {
		return err
	}
	if _, err := to.Write(le.AppendUint32([]byte(magic), version)); err != nil {
		return err
	}
	packed, sum := s2.NewWriter(to, s2.WriterBlockSize(blockBytes), s2.WriterConcurrency(compressors)), xxh3.New()
	defer func() {
		if closed := packed.Close(); err == nil {
			err = closed
		}
	}()
	w := io.MultiWriter(packed, sum)
	for _, part := range [][]byte{header, h.State} {
		if _, err := w.Write(append(le.AppendUint32(nil, uint32(len(part))), part...)); err != nil {
			return err
		}
	}
	if err := writePages(w, ram, h.MemoryBytes, progress); err != nil {
		return err
	}
	digest := sum.Sum128().Bytes()
	_, err = packed.Write(digest[:])
	return err
}

func writePages(w io.Writer, ram io.ReaderAt, size uint64, progress Progress) error {
	buf := make([]byte, runPages*memory.PageSize)
	for at := uint64(0); at < size; {
		chunk := buf[:min(uint64(len(buf)), size-at)]
		if _, err := ram.ReadAt(chunk, int64(at)); err != nil {
			return err
		}
		for len(chunk) > 0 {
			used := 0
			for used < len(chunk) && !blockfile.IsZero(chunk[used:][:memory.PageSize]) {
				used += memory.PageSize
			}
			if used > 0 {
				if _, err := w.Write(le.AppendUint32(le.AppendUint32(nil, uint32(at/memory.PageSize)), uint32(used/memory.PageSize))); err != nil {
					return err
				}
				if _, err := w.Write(chunk[:used]); err != nil {
					return err
				}
			}
			done := max(used, memory.PageSize)
			chunk, at = chunk[done:], at+uint64(done)
		}
		if err := progress(at); err != nil {
			return err
		}
	}
	_, err := w.Write(make([]byte, 8))
	return err
}

// Read loads an image into ram, which must be zeroed. The image must match want. After an error the content of ram is
// undefined.
func Read(from io.Reader, want Identity, ram []byte, progress Progress) (h Header, err error) {
	var prefix [len(magic) + 4]byte
	if _, err := io.ReadFull(from, prefix[:]); err != nil {
		return h, damaged(err)
	}
	switch v := le.Uint32(prefix[len(magic):]); {
	case string(prefix[:len(magic)]) != magic:
		return h, damaged(errors.New("it does not begin as an image does"))
	case v == version+1: // any other number indicates corruption
		return h, fmt.Errorf("the saved memory has format %d, and this binary reads %d: install the version that has suspended the guest", v, version)
	case v != version:
		return h, damaged(fmt.Errorf("there is no format %d", v))
	}
	packed, sum := s2.NewReader(from, s2.ReaderMaxBlockSize(blockBytes)), xxh3.New()
	r := io.TeeReader(packed, sum)
	header, err := readPart(r, maxHeaderBytes)
	if err == nil {
		err = json.Unmarshal(header, &h)
	}
	if err == nil {
		h.State, err = readPart(r, maxStateBytes)
	}
	if err != nil {
		return h, damaged(err)
	}
	if why := h.mismatch(want); why != "" {
		return h, fmt.Errorf("%w: %s", ErrUnusable, why)
	}
	if err := readPages(r, ram, progress); err != nil {
		return h, err
	}
	digest := sum.Sum128().Bytes()
	rest, err := io.ReadAll(io.LimitReader(packed, int64(len(digest))+1))
	if err == nil && !bytes.Equal(rest, digest[:]) {
		err = errors.New("its checksum is wrong")
	}
	if err != nil {
		return h, damaged(err)
	}
	return h, nil
}

func readPart(r io.Reader, limit uint32) ([]byte, error) {
	var n uint32
	if err := binary.Read(r, le, &n); err != nil {
		return nil, err
	}
	if n > limit {
		return nil, fmt.Errorf("a part of it has %d bytes, and at most %d are possible", n, limit)
	}
	part := make([]byte, n)
	_, err := io.ReadFull(r, part)
	return part, err
}

func readPages(r io.Reader, ram []byte, progress Progress) error {
	var head [8]byte
	for next := uint64(0); ; {
		if _, err := io.ReadFull(r, head[:]); err != nil {
			return damaged(err)
		}
		from, n := uint64(le.Uint32(head[:]))*memory.PageSize, uint64(le.Uint32(head[4:]))*memory.PageSize
		switch {
		case n == 0:
			return nil
		case from < next || from+n > uint64(len(ram)):
			return damaged(fmt.Errorf("it has %d bytes for address %#x, which is out of order or beyond the memory", n, from))
		}
		next = from + n
		if _, err := io.ReadFull(r, ram[from:next]); err != nil {
			return damaged(err)
		}
		if err := progress(next); err != nil {
			return err
		}
	}
}

// mismatch describes how m differs from want, or returns "" if they match.
func (m Identity) mismatch(want Identity) string {
	switch {
	case m.Guest != want.Guest || m.Term != want.Term:
		return fmt.Sprintf("it is that of guest %.63q in term %d", m.Guest, m.Term)
	case m.MemoryBytes != want.MemoryBytes || len(m.Disks) != len(want.Disks):
		return fmt.Sprintf("it is of a machine with %d bytes of memory and %d disks", m.MemoryBytes, len(m.Disks))
	}
	for i := range m.Disks {
		if m.Disks[i] != want.Disks[i] {
			return fmt.Sprintf("disk %d was changed since the guest was suspended", i)
		}
	}
	return ""
}

func damaged(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: its file is truncated", ErrUnusable)
	}
	return fmt.Errorf("%w: its file is damaged: %w", ErrUnusable, err)
}
