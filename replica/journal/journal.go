package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sync"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/bulkcopy"
)

const (
	block       = 4096
	format      = 2
	headerMagic = 0x484a5850 // "PXJH"
	segMagic    = 0x534a5850 // "PXJS"
	recMagic    = 0x524a5850 // "PXJR"

	writeData  = 0
	writeZeros = 1
	writeUnmap = 2

	recHeader   = 64
	writeHeader = 18
	oldHeader   = 13 // size of a write header in format 1, which had no zero ranges
	segments    = 2

	// MinBytes is the size of the smallest journal.
	MinBytes = 2*block + segments*4*block
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Errors of this package.
var (
	// ErrFull means that the epoch does not fit until earlier records have reached the disks.
	ErrFull = errors.New("disk journal is full")
	// ErrTooLarge means that the epoch would not fit even in an empty journal.
	ErrTooLarge = errors.New("epoch's disk writes exceed the disk journal")
)

// File is the storage that backs a journal.
type File interface {
	io.ReaderAt
	io.WriterAt
	Sync() error
}

// Epoch is the content of a record.
type Epoch struct {
	Term   raftstate.Term
	Number raftstate.Epoch
	Writes []checkpoint.DiskWrite
}

// Slot is reserved space for one epoch.
type Slot struct {
	seg        int
	off        int64 // within the file
	size       int64
	first      bool // the first record of its segment
	previous   position
	generation uint64 // the generation in which it was reserved
}

type position struct {
	seg int
	off int64 // next free byte of the segment, relative to its start
}

// Journal is an open journal. Reserve, Cancel and Refuse may be called concurrently with the other methods, which must
// be called from a single goroutine.
type Journal struct {
	f           File
	segSize     int64
	nextSegSize int64 // segSize after the next Reset; the file may have been created with another size

	fileFormat uint32 // format of the file when it was opened
	generation uint64
	slot       uint64 // number of the newest header slot
	next       uint64 // number of the next record
	done       uint64 // newest record known to be on the disks
	buf        []byte
	hash       xxh3.Hasher

	mu         sync.Mutex
	cond       *sync.Cond
	position   position
	busy       [segments]bool   // the segment is reserved, or holds records not known to be on the disks
	last       [segments]uint64 // newest record in the segment
	open       [segments]int    // reserved and not yet appended or cancelled
	err        error
	reserveErr error // while set, reservations fail with it
	resetting  bool  // a Reset is in progress
}

// Open opens the journal in f, which is size bytes long, and calls replay in order for every complete epoch that may
// not be on the disks yet. The caller must then sync the disks and call Reset. An empty file yields an empty journal.
func Open(f File, size int64, replay func(Epoch) error) (*Journal, error) {
	if size < MinBytes {
		return nil, fmt.Errorf("disk journal of %d bytes: at least %d are needed", size, MinBytes)
	}
	j := &Journal{f: f, nextSegSize: (size - 2*block) / segments &^ (block - 1), next: 1}
	j.segSize = j.nextSegSize
	j.cond = sync.NewCond(&j.mu)
	if err := j.readHeader(); err != nil {
		return nil, err
	}
	n, err := j.replay(replay)
	if err != nil {
		return nil, err
	}
	j.next = n
	return j, nil
}

// Reset durably invalidates all records. Those that are still needed must already be on the disks.
func (j *Journal) Reset() error {
	j.mu.Lock()
	j.resetting = true
	j.mu.Unlock()
	// Write without the lock, so that Reserve can still fail if the disk hangs.
	err := j.writeHeader(j.generation+1, j.next-1, j.nextSegSize)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.resetting = false
	j.cond.Broadcast()
	if err != nil {
		return err
	}
	j.generation++
	j.done = j.next - 1
	j.segSize = j.nextSegSize
	j.position = position{}
	j.busy, j.last, j.open = [segments]bool{}, [segments]uint64{}, [segments]int{}
	return nil
}

// Size returns the number of journal bytes that an epoch with these writes occupies.
func Size(writes []checkpoint.DiskWrite) int64 {
	n := int64(recHeader)
	for _, w := range writes {
		n += writeHeader + int64(len(w.Data))
	}
	return (n + block - 1) &^ (block - 1)
}

// Reserve reserves size bytes (see Size) for an epoch. It does not block: after ErrFull the caller should wait with
// WaitFree. Slots must be appended or cancelled in the order of reservation, and only the newest may be cancelled.
func (j *Journal) Reserve(size int64) (Slot, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := cmp.Or(j.err, j.reserveErr); err != nil {
		return Slot{}, err
	}
	if size > j.segSize-block {
		return Slot{}, fmt.Errorf("%w: %d bytes of at most %d (set journal_bytes higher)", ErrTooLarge, size, j.segSize-block)
	}
	p := j.position
	if j.resetting {
		return Slot{}, ErrFull
	}
	if p.off+size > j.segSize {
		p = position{seg: (p.seg + 1) % segments}
		if j.busy[p.seg] {
			return Slot{}, ErrFull
		}
	}
	s := Slot{seg: p.seg, size: size, previous: j.position, generation: j.generation}
	if p.off == 0 {
		s.first, p.off = true, block
	}
	s.off = j.start(p.seg) + p.off
	p.off += size
	j.position = p
	j.busy[p.seg] = true
	j.open[p.seg]++
	return s, nil
}

// Cancel releases the newest reservation.
func (j *Journal) Cancel(s Slot) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if s.generation != j.generation {
		return
	}
	j.position = s.previous
	j.open[s.seg]--
	if s.first {
		j.busy[s.seg] = false
	}
	j.cond.Broadcast()
}

// WaitFree blocks until Done, Cancel or Reset may have freed space. After Fail or Refuse it returns their error.
func (j *Journal) WaitFree(size int64) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for j.err == nil && j.reserveErr == nil && (j.resetting || j.position.off+size > j.segSize && j.busy[(j.position.seg+1)%segments]) {
		j.cond.Wait()
	}
	return cmp.Or(j.err, j.reserveErr)
}

// Refuse makes every waiting and later Reserve return err, until it is called with nil.
func (j *Journal) Refuse(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.reserveErr = err
	j.cond.Broadcast()
}

// Fail makes every waiting and later Reserve return err.
func (j *Journal) Fail(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.err == nil {
		j.err = err
	}
	j.cond.Broadcast()
}

// Append writes an epoch to its slot and returns the record's number. The record is durable after Sync.
func (j *Journal) Append(s Slot, e Epoch) (uint64, error) {
	if Size(e.Writes) != s.size {
		return 0, fmt.Errorf("epoch %d takes %d bytes of the disk journal, %d were reserved", e.Number, Size(e.Writes), s.size)
	}
	if s.generation != j.generation {
		return 0, fmt.Errorf("epoch %d was reserved in a disk journal that has been made void since", e.Number)
	}
	if s.first {
		if err := j.beginSegment(s.seg); err != nil {
			return 0, err
		}
	}
	j.encode(e)
	if _, err := j.f.WriteAt(j.buf, s.off); err != nil {
		return 0, fmt.Errorf("append epoch %d to the disk journal: %w", e.Number, err)
	}
	n := j.next
	j.next++
	j.mu.Lock()
	j.last[s.seg] = n
	j.open[s.seg]--
	j.mu.Unlock()
	return n, nil
}

// Sync makes all appended epochs durable.
func (j *Journal) Sync() error {
	if err := j.f.Sync(); err != nil {
		return fmt.Errorf("make the disk journal durable: %w", err)
	}
	return nil
}

// Done records that all records up to number n are durable on the disks. It frees a segment that holds no newer record
// and will receive no more.
func (j *Journal) Done(n uint64) error {
	j.mu.Lock()
	free := j.freeableSegment(n)
	var last uint64
	if free >= 0 {
		last = j.last[free]
	}
	j.mu.Unlock()
	if free < 0 {
		return nil
	}
	// All records before the other segment's first are on the disks. The header must record that before this segment is
	// overwritten, or a replay would find a gap and discard what follows.
	if last > j.done {
		if err := j.writeHeader(j.generation, last, j.segSize); err != nil {
			return err
		}
		j.done = last
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.freeableSegment(n) == free { // otherwise a cancelled reservation has made it the current segment again
		j.busy[free] = false
		j.cond.Broadcast()
	}
	return nil
}

// Frees reports whether Done(n) would free space.
func (j *Journal) Frees(n uint64) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.freeableSegment(n) >= 0
}

// freeableSegment returns the segment that Done(n) would free, or -1. The caller must hold j.mu.
func (j *Journal) freeableSegment(n uint64) int {
	for i := range j.busy {
		if i != j.position.seg && j.busy[i] && j.open[i] == 0 && j.last[i] <= n {
			return i
		}
	}
	return -1
}

func (j *Journal) start(seg int) int64 { return 2*block + int64(seg)*j.segSize }

// encode serializes the record for e into j.buf.
func (j *Journal) encode(e Epoch) {
	size := Size(e.Writes)
	if int64(cap(j.buf)) < size {
		j.buf = make([]byte, size+size/2)
	}
	j.buf = j.buf[:recHeader]
	clear(j.buf)
	le := binary.LittleEndian
	j.hash.Reset()
	for i := range e.Writes {
		w := &e.Writes[i]
		j.buf = append(j.buf, w.Disk, kindOf(w))
		j.buf = le.AppendUint64(j.buf, uint64(w.Offset))
		j.buf = le.AppendUint64(j.buf, uint64(w.Len()))
		_, _ = j.hash.Write(j.buf[len(j.buf)-writeHeader:])
		for chunk := range slices.Chunk(w.Data, 16*block) { // hashed while it is in the CPU's cache
			j.buf = j.buf[:len(j.buf)+bulkcopy.Copy(j.buf[len(j.buf):size], chunk)]
			_, _ = j.hash.Write(chunk)
		}
	}
	h, body := j.buf[:recHeader], j.buf[recHeader:]
	le.PutUint32(h[0:], recMagic)
	le.PutUint32(h[4:], uint32(len(e.Writes)))
	le.PutUint64(h[8:], j.generation)
	le.PutUint64(h[16:], j.next)
	le.PutUint64(h[24:], uint64(e.Term))
	le.PutUint64(h[32:], uint64(e.Number))
	le.PutUint64(h[40:], uint64(len(body)))
	le.PutUint64(h[48:], j.hash.Sum64())
	le.PutUint32(h[60:], crc32.Checksum(h[:60], castagnoli))
	n := len(j.buf)
	j.buf = j.buf[:size]
	clear(j.buf[n:])
}

func kindOf(w *checkpoint.DiskWrite) byte {
	switch {
	case w.Zeros == 0:
		return writeData
	case w.Unmap:
		return writeUnmap
	}
	return writeZeros
}

func (j *Journal) beginSegment(seg int) error {
	var b [block]byte
	le := binary.LittleEndian
	le.PutUint32(b[0:], segMagic)
	le.PutUint32(b[4:], format)
	le.PutUint64(b[8:], j.generation)
	le.PutUint64(b[16:], j.next)
	le.PutUint32(b[24:], crc32.Checksum(b[:24], castagnoli))
	if _, err := j.f.WriteAt(b[:], j.start(seg)); err != nil {
		return fmt.Errorf("begin a segment of the disk journal: %w", err)
	}
	return nil
}

// writeHeader durably writes a header to the older slot.
func (j *Journal) writeHeader(generation, done uint64, segSize int64) error {
	j.slot++
	var b [block]byte
	le := binary.LittleEndian
	le.PutUint32(b[0:], headerMagic)
	le.PutUint32(b[4:], format)
	le.PutUint64(b[8:], j.slot)
	le.PutUint64(b[16:], generation)
	le.PutUint64(b[24:], done)
	le.PutUint64(b[32:], uint64(segSize))
	le.PutUint32(b[40:], crc32.Checksum(b[:40], castagnoli))
	if _, err := j.f.WriteAt(b[:], int64(j.slot%2)*block); err != nil {
		return fmt.Errorf("write the disk journal's header: %w", err)
	}
	return j.Sync()
}
