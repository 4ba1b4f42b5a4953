package preseed

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// ErrChanged means that a round is invalid, because a disk grew, was added, was removed or failed during it.
var ErrChanged = errors.New("the guest's disks have changed while they were copied: they are compared again")

// runBytes limits the data in one message, which both hosts process without yielding.
const runBytes = checkpoint.MaxDataBytes / 4

// Sender is the primary's side of the protocol. It must not be used after an error.
type Sender struct {
	s        *store.Store
	r        *checkpoint.Reader
	w        *checkpoint.Writer
	sizes    []uint64
	base     checkpoint.BaseID // base of the other host's record
	progress func(processed, sent int64) error

	stopped bool // the guest is, so no replica can repair a damaged block

	chunk []byte
	run   checkpoint.DiskData // adjacent differing chunks that have not been sent yet
}

// Open asks the other host to accept pre-seeding. It fills in the local disk sizes in hello. progress is called after
// each piece of work with the numbers of disk bytes processed and sent since the previous call. It may block, and an
// error from it ends the round.
func Open(s *store.Store, conn io.ReadWriter, hello checkpoint.Hello, progress func(processed, sent int64) error) (*Sender, error) {
	hello.Version, hello.DiskSizes = checkpoint.Version, s.Sizes()
	x := &Sender{
		s: s, r: checkpoint.NewReader(conn, nil, checkpoint.DefaultLimits()), w: checkpoint.NewWriter(conn), sizes: hello.DiskSizes, progress: progress,
		chunk: make([]byte, store.ChunkBytes),
	}
	if err := x.w.Write(&checkpoint.Preseed{Hello: hello}); err != nil {
		return nil, err
	}
	welcome, err := readMessage[*checkpoint.Welcome](x.r)
	if err != nil {
		return nil, err
	}
	if welcome.Refused != "" {
		return nil, fmt.Errorf("%s refuses: %s", hello.Replica.Host, welcome.Refused)
	}
	return x, x.readBase()
}

func (x *Sender) readBase() error {
	m, err := readMessage[*checkpoint.DiskBase](x.r)
	if err == nil {
		x.base = m.Base
	}
	return err
}

// Round durably brings the other host's copy up to date as of the start of the round. It returns the size in bytes of
// the regions written since then.
func (x *Sender) Round() (left int64, err error) {
	base, sizes := x.s.BeginChangeSet(x.base)
	if !slices.Equal(sizes, x.sizes) {
		return 0, ErrChanged
	}
	record := x.s.Record()
	// Until the disks are synced, a range reported as a hole may hold data (blockfile.NextData).
	if err := record.Sync(); err != nil {
		return 0, err
	}
	written := record.Since(x.base)
	if err := x.w.Write(written); err != nil {
		return 0, err
	}
	disks := x.s.Disks()
	if len(disks) != len(sizes) {
		return 0, ErrChanged
	}
	for i, d := range disks {
		if err := x.compareDisk(uint8(i), d, written); err != nil {
			return 0, err
		}
	}
	if x.stopped { // the base makes the other copy current
		if err := x.s.CheckUnmodified(); err != nil {
			return 0, err
		}
	}
	if err := x.w.Write(&checkpoint.DiskBase{Base: base}); err != nil {
		return 0, err
	}
	if err := x.readBase(); err != nil {
		return 0, err
	}
	left, tracked := x.s.ChangedBytes(x.base)
	if !tracked {
		return 0, ErrChanged
	}
	return left, nil
}

// CopyStopped makes the other host's disks equal to those of a guest that is stopped in a term.
func (x *Sender) CopyStopped(term raftstate.Term) error {
	x.stopped = true
	if err := x.s.BeginStoppedCopy(term); err != nil {
		return err
	}
	if _, err := x.Round(); err != nil {
		return err
	}
	return x.s.EndStoppedCopy(x.base)
}

// compareDisk processes the other host's digests of a disk. They must cover every region written on this host.
func (x *Sender) compareDisk(disk uint8, d *store.Disk, written *checkpoint.DiskChanges) error {
	const chunk = store.ChunkBytes
	size := int64(x.sizes[disk])
	chunks := uint64(size+chunk-1) / chunk
	for expected := uint64(0); ; {
		m, err := readMessage[*checkpoint.DiskDigests](x.r)
		if err != nil {
			return err
		}
		end := m.First + m.Zeros + uint64(len(m.Digests))
		if m.Disk != disk || m.ChunkBytes != chunk || m.First < expected || m.First > chunks || m.Zeros > chunks || end > chunks || m.Last != (end == chunks) {
			return fmt.Errorf("%w: digests of disk %d from chunk %d to %d, where chunk %d of disk %d is due", checkpoint.ErrCorrupt, m.Disk, m.First, end, expected, disk)
		}
		at := min(int64(m.First)*chunk, size)
		if from := int64(expected) * chunk; at > from {
			if touches(written, int(disk), from, at) {
				return fmt.Errorf("%w: no digests of disk %d from byte %d to %d, and this host may have written there", checkpoint.ErrCorrupt, disk, from, at)
			}
			if err := x.progress(at-from, 0); err != nil {
				return err
			}
		}
		for zeros := min(at+int64(m.Zeros)*chunk, size); at < zeros; {
			if data := min(d.NextData(at), zeros) / chunk * chunk; data > at { // a range that is a hole here too need not be read
				err, at = x.progress(data-at, 0), data
			} else {
				err, at = x.compare(disk, d, at, nil), at+chunk
			}
			if err != nil {
				return err
			}
		}
		for i := range m.Digests {
			if err := x.compare(disk, d, at+int64(i)*chunk, &m.Digests[i]); err != nil {
				return err
			}
		}
		if expected = end; m.Last {
			return x.flush()
		}
	}
}

// touches reports whether a range may have been written.
func touches(written *checkpoint.DiskChanges, disk int, from, to int64) bool {
	return written.Base.IsZero() || disk >= len(written.Disks) || written.Touches(disk, from, to)
}

// compare queues a chunk for sending unless it matches remote, the other host's digest. A nil digest stands for zeros.
func (x *Sender) compare(disk uint8, d *store.Disk, at int64, remote *checkpoint.Digest) error {
	b := x.chunk[:min(store.ChunkBytes, int64(x.sizes[disk])-at)]
	x.s.Verify(int(disk), at) // while the current replica can still repair it
	if n, err := d.ReadAt(b, at); n < len(b) {
		return fmt.Errorf("read disk %d at %d: %w", disk, at, err)
	}
	if err := x.progress(int64(len(b)), 0); err != nil {
		return err
	}
	zero := blockfile.IsZero(b)
	switch {
	case remote == nil && zero, remote != nil && xxh3.Hash128(b).Bytes() == *remote:
		return nil
	case x.stopped && x.s.MayBeDamaged(int(disk), at, int64(len(b))):
		return fmt.Errorf("disk %d is damaged at byte %d, and the other copy may be good: start the guest, which repairs it from there", disk, at)
	case d.ReadOnly:
		return fmt.Errorf("disk %d is read-only, and differs on the new host from byte %d on: put the same image on both hosts", disk, at)
	}
	run := &x.run
	if n := run.Len(); n > 0 && (run.Offset+n != at || zero != (run.Zeros > 0) || n+int64(len(b)) > runBytes) {
		if err := x.flush(); err != nil {
			return err
		}
	}
	if run.Len() == 0 {
		run.Disk, run.Offset = disk, at
	}
	if zero {
		run.Zeros += int64(len(b))
	} else {
		run.Data = append(run.Data, b...)
	}
	return nil
}

func (x *Sender) flush() error {
	if x.run.Len() == 0 {
		return nil
	}
	if err := x.w.Write(&x.run); err != nil {
		return err
	}
	sent := int64(len(x.run.Data))
	x.run.Data, x.run.Zeros = x.run.Data[:0], 0
	return x.progress(0, sent)
}

const (
	// smallRemainder is the number of bytes that can be compared in the time it takes to copy a small guest's memory.
	smallRemainder = 64 << 20
	// maxRounds limits the rounds for a guest that writes only slightly less in each.
	maxRounds = 10
)

// Ready reports whether further rounds would barely shorten the unprotected period. round counts from 1. left is what
// Round returned in that round, and before is what it returned in the previous one.
func Ready(round int, before, left int64) bool {
	return left <= smallRemainder || round > 1 && left > before/8*7 || round >= maxRounds
}
