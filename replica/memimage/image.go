// Package memimage is the file in which a host keeps the memory and the machine's state of a suspended guest, or of a snapshot.
//
// An image is read only from its beginning to its end, and is of use only if all of it is right. Integers are little endian:
//
//	"PXMEMORY", u32 version
//	an S2 stream (github.com/klauspost/compress/s2) of
//	    u32 length, Header as JSON
//	    u32 length, the machine's state
//	    runs of pages that are not zero, ascending: u32 first page, u32 pages, their bytes
//	    u64 0
//	    XXH3-128 of all of the stream before it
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
	runPages       = 256 // at most
	blockBytes     = 1 << 20
	// compressors leave the host's other processors to other guests.
	compressors = 2
)

// ErrUnusable says that an image will never be of use: it is damaged, cut off, or not of this guest and these disks.
var ErrUnusable = errors.New("the saved memory can't be used")

var le = binary.LittleEndian

// Moment names a suspension of a guest, and what the memory has to be resumed with. That of a snapshot has no term, and names only the disks
// that are read-only: the others are copies.
type Moment struct {
	Guest       string         `json:"guest"`
	Term        raftstate.Term `json:"term"`
	MemoryBytes uint64         `json:"memory_bytes"`
	// Disks change whenever a disk does (store.Store.Stamps).
	Disks []string `json:"disks"`
}

// AsSnapshot is what the image of a snapshot has to say of itself to be resumed at this moment. restored are the stamps that the disks had when the
// snapshot's were put in their place.
func (m Moment) AsSnapshot(restored []string) Moment {
	m.Term, m.Disks = 0, slices.Clone(m.Disks)
	for i, stamp := range m.Disks {
		if i < len(restored) && restored[i] == stamp {
			m.Disks[i] = ""
		}
	}
	return m
}

// Header is what an image says of itself.
type Header struct {
	Moment
	// Stood is when the machine's state was taken, by the clock of the host that has the image.
	Stood time.Time `json:"stood"`
	State []byte    `json:"-"` // for vmm.Machine.LoadState
}

// Pause is for how long the guest has stood still by now. A host's clock that was set back does not take the guest's with it.
func (h Header) Pause(now time.Time) time.Duration { return max(now.Sub(h.Stood), 0) }

// Progress is told how many bytes of the guest's memory have been gone through. Its error ends the work.
type Progress func(bytes uint64) error

// Write writes an image. It reads ram once, from its beginning to its end, and nothing may write to it meanwhile.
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
	all := sum.Sum128().Bytes()
	_, err = packed.Write(all[:])
	return err
}

func writePages(w io.Writer, ram io.ReaderAt, size uint64, progress Progress) error {
	buf := make([]byte, runPages*memory.PageSize)
	for at := uint64(0); at < size; {
		piece := buf[:min(uint64(len(buf)), size-at)]
		if _, err := ram.ReadAt(piece, int64(at)); err != nil {
			return err
		}
		for len(piece) > 0 {
			used := 0
			for used < len(piece) && !blockfile.IsZero(piece[used:][:memory.PageSize]) {
				used += memory.PageSize
			}
			if used > 0 {
				if _, err := w.Write(le.AppendUint32(le.AppendUint32(nil, uint32(at/memory.PageSize)), uint32(used/memory.PageSize))); err != nil {
					return err
				}
				if _, err := w.Write(piece[:used]); err != nil {
					return err
				}
			}
			done := max(used, memory.PageSize)
			piece, at = piece[done:], at+uint64(done)
		}
		if err := progress(at); err != nil {
			return err
		}
	}
	_, err := w.Write(make([]byte, 8))
	return err
}

// Read puts the image of a moment into ram, which is zero. After an error ram is of no use.
func Read(from io.Reader, want Moment, ram []byte, progress Progress) (h Header, err error) {
	var lead [len(magic) + 4]byte
	if _, err := io.ReadFull(from, lead[:]); err != nil {
		return h, damaged(err)
	}
	switch v := le.Uint32(lead[len(magic):]); {
	case string(lead[:len(magic)]) != magic:
		return h, damaged(errors.New("it does not begin as an image does"))
	case v == version+1: // any other number is damage
		return h, fmt.Errorf("the saved memory has format %d, and this program reads %d: install the version that has suspended the guest", v, version)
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
	if why := h.differs(want); why != "" {
		return h, fmt.Errorf("%w: %s", ErrUnusable, why)
	}
	if err := readPages(r, ram, progress); err != nil {
		return h, err
	}
	all := sum.Sum128().Bytes()
	rest, err := io.ReadAll(io.LimitReader(packed, int64(len(all))+1))
	if err == nil && !bytes.Equal(rest, all[:]) {
		err = errors.New("its checksum is wrong")
	}
	if err != nil {
		return h, damaged(err)
	}
	return h, nil
}

func readPart(r io.Reader, most uint32) ([]byte, error) {
	var n uint32
	if err := binary.Read(r, le, &n); err != nil {
		return nil, err
	}
	if n > most {
		return nil, fmt.Errorf("a part of it has %d bytes, and at most %d are possible", n, most)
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

// differs says why an image is not that of the wanted moment; "": it is.
func (m Moment) differs(want Moment) string {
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
