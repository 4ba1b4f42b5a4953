package fork

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	// maxEpochPages is how many pages are saved for one epoch: as many as the largest has. The next acknowledgement
	// waits for that work.
	maxEpochPages = 32768
	// dropNoticeTimeout is how long a fork has to read why it was dropped.
	dropNoticeTimeout = 10 * time.Second
)

// Reasons for dropping a fork.
var (
	ErrBufferFull = errors.New("the guest has overwritten more data than the fork's buffer holds: raise --room")
	errTooBusy    = fmt.Errorf("the guest has changed more than %d MiB of its memory in one epoch, and is not made to wait until that is kept", maxEpochPages*unit>>20)
	errGone       = errors.New("the fork has ended")
)

// Conn is the connection to a fork.
type Conn interface {
	io.ReadWriteCloser
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Origin is the replica's end of a fork. Only Serve waits for the fork.
type Origin struct {
	// View has the disks. It may be closed once the fork needs nothing more from them.
	View *store.View

	conn       Conn
	memory     *io.SectionReader
	kept       *layer       // pages that have been overwritten since the snapshot
	page       [unit]byte   // buffer of the only goroutine that writes to the memory
	bufferLeft atomic.Int64 // bytes that may still be saved in memory
	copied     atomic.Int64 // the fork has the memory up to this offset, so nothing before it is saved
	keeping    sync.RWMutex // read-locked while a page is saved, and locked permanently when the layer is closed

	alive context.Context // its cause is why the fork was dropped
	drop  context.CancelCauseFunc

	begun    atomic.Bool
	snapshot chan func() (Snapshot, error)

	traffic *Traffic // nil if the fork does not follow it
	tracked bool     // see Track
}

// NewOrigin prepares a fork of a replica's memory and disks. It saves up to bufferBytes in memory, and drops the fork
// when ctx ends. The caller must call Serve.
func NewOrigin(ctx context.Context, conn Conn, memory *io.SectionReader, disks *store.Store, bufferBytes int64) *Origin {
	o := &Origin{conn: conn, memory: memory, snapshot: make(chan func() (Snapshot, error), 1)}
	o.alive, o.drop = context.WithCancelCause(ctx)
	o.bufferLeft.Store(bufferBytes)
	o.View = disks.NewView(o.alive, store.ViewOptions{Abort: o.drop, Memory: &o.bufferLeft, Reserve: space.Reserve})
	var err error
	if o.kept, err = newLayer(); err != nil {
		o.drop(err)
	}
	return o
}

// Drop abandons the fork without blocking. From then on the fork can read nothing, and nothing is saved. The first
// reason counts.
func (o *Origin) Drop(why error) { o.drop(why) }

// Dropped reports whether the fork was abandoned.
func (o *Origin) Dropped() bool { return o.alive.Err() != nil }

// Begun reports whether Begin was called.
func (o *Origin) Begun() bool { return o.begun.Load() }

// Begin takes the memory's current content as the snapshot. KeepPages must precede each later write to it. frozen waits
// until the View has begun at the same point in time. Begin is called once.
func (o *Origin) Begin(m Snapshot, frozen func() error) {
	if o.traffic != nil {
		o.traffic.zero = m.Arrived
	}
	if m.DisksOnly && !o.Dropped() {
		o.copied.Store(o.memory.Size())
	}
	o.begun.Store(true)
	o.snapshot <- func() (Snapshot, error) { return m, frozen() }
}

// ReadsMemory reports whether the fork has yet to copy some of its snapshot's memory. o may be nil.
func (o *Origin) ReadsMemory() bool {
	return o != nil && !o.Dropped() && o.Begun() && o.copied.Load() < o.memory.Size()
}

// KeepPages is called before the pages of an epoch are overwritten.
func (o *Origin) KeepPages(pages iter.Seq[int]) {
	if o.Dropped() || o.copied.Load() == o.memory.Size() {
		return
	}
	kept := 0
	for p := range pages {
		off := int64(p) * unit
		if off < o.copied.Load() || o.kept.has(off) {
			continue
		}
		if kept++; kept > maxEpochPages {
			o.drop(errTooBusy)
		}
		if !o.keep(off) {
			return
		}
	}
}

// keep saves a page, or else drops the fork.
func (o *Origin) keep(off int64) bool {
	if o.Dropped() || !o.keeping.TryRLock() {
		return false
	}
	defer o.keeping.RUnlock()
	if o.bufferLeft.Add(-unit) < 0 {
		o.drop(ErrBufferFull)
	} else if _, err := o.memory.ReadAt(o.page[:], off); err != nil {
		o.drop(fmt.Errorf("read what is about to be overwritten: %w", err))
	} else if err := o.kept.put(o.page[:], off); err != nil {
		o.drop(fmt.Errorf("keep what is about to be overwritten: %w", err))
	}
	return !o.Dropped()
}

// sizes returns the sizes of the volumes.
func (o *Origin) sizes() []int64 {
	sizes := []int64{o.memory.Size()}
	for _, d := range o.View.Disks {
		sizes = append(sizes, d.Size())
	}
	return sizes
}

// Serve answers the fork until it ends or is dropped, frees everything that was saved, and returns the reason.
func (o *Origin) Serve() error {
	defer o.conn.Close()
	cleanedUp := make(chan struct{})
	context.AfterFunc(o.alive, func() {
		defer close(cleanedUp)
		_ = o.conn.SetReadDeadline(time.Unix(1, 0))
		_ = o.conn.SetWriteDeadline(time.Now().Add(dropNoticeTimeout)) // an answer in progress is not cut off
		o.keeping.Lock()
		if o.kept != nil {
			o.kept.file.Close()
		}
	})
	o.drop(o.answer())
	why := context.Cause(o.alive)
	_ = forkwire.WriteMessage(o.conn, forkwire.KindDropped, []byte(why.Error())) // the fork may be gone
	<-cleanedUp
	return why
}

func (o *Origin) answer() error {
	if err := o.sendSnapshot(); err != nil {
		return err
	}
	runtime.LockOSThread() // cpuyield measures this thread's run queue delay
	defer runtime.UnlockOSThread()
	yielder, buf := cpuyield.New(&cpuyield.Thread{}, fencing.Boot), make([]byte, forkwire.MaxReadBytes)
	for {
		var r forkwire.Request
		if err := binary.Read(o.conn, binary.LittleEndian, &r); err != nil {
			return errGone
		}
		yielder.Yield()
		var p []byte
		var err error
		if o.tracked && r.Volume >= asksSums {
			p, err = o.answerTracking(r, yielder.Yield)
		} else {
			p, err = o.read(r, buf)
		}
		if err != nil {
			return err
		}
		if forkwire.WriteData(o.conn, p) != nil {
			return errGone
		}
	}
}

// sendSnapshot waits for Begin, and sends the Snapshot to the fork.
func (o *Origin) sendSnapshot() error {
	select {
	case <-o.alive.Done():
		return o.alive.Err()
	case snapshot := <-o.snapshot:
		m, err := snapshot()
		if err != nil {
			return fmt.Errorf("bring the disks to epoch %d: %w", m.Epoch, err)
		}
		m.Sizes, m.Tracked = o.sizes(), o.tracked
		body, err := json.Marshal(m)
		if err == nil && forkwire.WriteMessage(o.conn, forkwire.KindSnapshot, body) != nil {
			return errGone
		}
		return err
	}
}

// read reads as of the snapshot. It takes no lock: a unit that is overwritten meanwhile was saved before, and the saved
// units are consulted last.
func (o *Origin) read(r forkwire.Request, buf []byte) ([]byte, error) {
	if r == (forkwire.Request{Volume: trafficVolume, Bytes: trafficPiece}) && o.traffic != nil {
		return o.traffic.take(buf[:trafficPiece]), nil
	}
	if !r.IsWithin(o.sizes()) || r.Volume == forkwire.MemoryVolume && (r.Offset != o.copied.Load() || r.Bytes%unit != 0) {
		return nil, r.Refusal()
	}
	p := buf[:r.Bytes]
	var err error
	if r.Volume != forkwire.MemoryVolume {
		_, err = o.View.Disks[r.Volume-forkwire.FirstDisk].ReadAt(p, r.Offset)
	} else if _, err = o.memory.ReadAt(p, r.Offset); err == nil {
		err = o.kept.overlay(p, r.Offset)
		o.copied.Add(int64(r.Bytes))
	}
	if err != nil {
		return nil, fmt.Errorf("read %d bytes at %d of volume %d: %w", r.Bytes, r.Offset, r.Volume, err)
	}
	return p, o.alive.Err() // after a drop, overwritten data was not saved
}
