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

	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	// epochPagesMax is how many pages are kept for one epoch: as many as the largest has. The next acknowledgement waits for that work.
	epochPagesMax = 32768
	// farewell is how long a fork has to read why it was dropped.
	farewell = 10 * time.Second
)

// Why a fork is dropped.
var (
	ErrNoRoom  = errors.New("the guest has overwritten more data than the fork's buffer holds: raise --room")
	errTooBusy = fmt.Errorf("the guest has changed more than %d MiB of its memory in one epoch, and is not made to wait until that is kept", epochPagesMax*unit>>20)
	errGone    = errors.New("the fork has ended")
)

// Conn leads to a fork.
type Conn interface {
	io.ReadWriteCloser
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// Origin is the replica's end of a fork. Only Serve waits for the fork.
type Origin struct {
	// View has the disks. It may be closed once the fork has all that it wants of them.
	View *store.View

	conn    Conn
	memory  *io.SectionReader
	kept    *layer       // pages that have been overwritten since the moment
	page    [unit]byte   // of the one goroutine that writes to the memory
	room    atomic.Int64 // bytes that may be kept in memory yet
	copied  atomic.Int64 // the fork has the memory up to this offset, so nothing before it is kept
	keeping sync.RWMutex // held for reading while a page is kept, and for good when the layer is closed

	alive context.Context // its cause is why the fork is dropped
	drop  context.CancelCauseFunc

	begun  atomic.Bool
	moment chan func() (Moment, error)

	traffic *Traffic // nil: the fork does not follow it
	tracked bool     // see Track
}

// NewOrigin prepares a fork of a replica's memory and disks. It keeps up to room bytes in memory, and drops the fork when ctx ends. Serve has to follow.
func NewOrigin(ctx context.Context, conn Conn, memory *io.SectionReader, disks *store.Store, room int64) *Origin {
	o := &Origin{conn: conn, memory: memory, moment: make(chan func() (Moment, error), 1)}
	o.alive, o.drop = context.WithCancelCause(ctx)
	o.room.Store(room)
	o.View = disks.NewView(o.alive, store.ViewOptions{Abort: o.drop, Memory: &o.room, Reserve: space.Reserve})
	var err error
	if o.kept, err = newLayer(); err != nil {
		o.drop(err)
	}
	return o
}

// Drop gives the fork up, and returns at once. From then on it reads nothing, and nothing is kept. The first reason counts.
func (o *Origin) Drop(why error) { o.drop(why) }

// Dropped says whether the fork was given up.
func (o *Origin) Dropped() bool { return o.alive.Err() != nil }

// Begun says whether the fork has its moment.
func (o *Origin) Begun() bool { return o.begun.Load() }

// Begin makes what the memory holds now the fork's. KeepPages comes before each later write to it. frozen waits until the View has begun at the same
// moment. It is called once.
func (o *Origin) Begin(m Moment, frozen func() error) {
	if o.traffic != nil {
		o.traffic.zero = m.Arrived
	}
	if m.DisksOnly && !o.Dropped() {
		o.copied.Store(o.memory.Size())
	}
	o.begun.Store(true)
	o.moment <- func() (Moment, error) { return m, frozen() }
}

// ReadsMemory reports that the fork has yet to copy some of the memory of its moment. o may be nil.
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
		if kept++; kept > epochPagesMax {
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
	if o.room.Add(-unit) < 0 {
		o.drop(ErrNoRoom)
	} else if _, err := o.memory.ReadAt(o.page[:], off); err != nil {
		o.drop(fmt.Errorf("read what is about to be overwritten: %w", err))
	} else if err := o.kept.put(o.page[:], off); err != nil {
		o.drop(fmt.Errorf("keep what is about to be overwritten: %w", err))
	}
	return !o.Dropped()
}

// sizes are those of the volumes.
func (o *Origin) sizes() []int64 {
	sizes := []int64{o.memory.Size()}
	for _, d := range o.View.Disks {
		sizes = append(sizes, d.Size())
	}
	return sizes
}

// Serve answers the fork until it ends or is dropped, frees all that was kept, and says why it is over.
func (o *Origin) Serve() error {
	defer o.conn.Close()
	hurried := make(chan struct{})
	context.AfterFunc(o.alive, func() {
		defer close(hurried)
		_ = o.conn.SetReadDeadline(time.Unix(1, 0))
		_ = o.conn.SetWriteDeadline(time.Now().Add(farewell)) // an answer that is under way is not cut off
		o.keeping.Lock()
		if o.kept != nil {
			o.kept.file.Close()
		}
	})
	o.drop(o.answer())
	why := context.Cause(o.alive)
	_ = say(o.conn, saysDropped, []byte(why.Error())) // it may not be there any more
	<-hurried
	return why
}

func (o *Origin) answer() error {
	if err := o.greet(); err != nil {
		return err
	}
	runtime.LockOSThread() // whose waits for a processor are counted
	defer runtime.UnlockOSThread()
	rest, buf := cpuyield.New(&cpuyield.Thread{}, fencing.Boot), make([]byte, piece)
	for {
		var r request
		if err := binary.Read(o.conn, binary.LittleEndian, &r); err != nil {
			return errGone
		}
		rest.GiveWay()
		var p []byte
		var err error
		if o.tracked && r.Volume >= asksSums {
			p, err = o.answerTracking(r, rest.GiveWay)
		} else {
			p, err = o.read(r, buf)
		}
		if err != nil {
			return err
		}
		if blockfile.IsZero(p) {
			err = say(o.conn, saysZeros, nil)
		} else {
			err = say(o.conn, saysData, p)
		}
		if err != nil {
			return errGone
		}
	}
}

// greet waits for the moment, and tells the fork of it.
func (o *Origin) greet() error {
	select {
	case <-o.alive.Done():
		return o.alive.Err()
	case moment := <-o.moment:
		m, err := moment()
		if err != nil {
			return fmt.Errorf("bring the disks to epoch %d: %w", m.Epoch, err)
		}
		m.Sizes, m.Tracked = o.sizes(), o.tracked
		body, err := json.Marshal(m)
		if err == nil && say(o.conn, saysMoment, body) != nil {
			return errGone
		}
		return err
	}
}

// read reads as of the moment. It takes no lock: a unit that is overwritten meanwhile has been kept before, and what is kept is looked at last.
func (o *Origin) read(r request, buf []byte) ([]byte, error) {
	if r == (request{Volume: trafficVolume, Bytes: trafficPiece}) && o.traffic != nil {
		return o.traffic.take(buf[:trafficPiece]), nil
	}
	if sizes := o.sizes(); r.Volume >= uint32(len(sizes)) || r.Bytes > piece || r.Offset < 0 || r.Offset > sizes[r.Volume]-int64(r.Bytes) ||
		r.Volume == memoryVolume && (r.Offset != o.copied.Load() || r.Bytes%unit != 0) {
		return nil, fmt.Errorf("the fork asks for %d bytes at %d of volume %d, which it can't have", r.Bytes, r.Offset, r.Volume)
	}
	p := buf[:r.Bytes]
	var err error
	if r.Volume != memoryVolume {
		_, err = o.View.Disks[r.Volume-firstDisk].ReadAt(p, r.Offset)
	} else if _, err = o.memory.ReadAt(p, r.Offset); err == nil {
		err = o.kept.cover(p, r.Offset)
		o.copied.Add(int64(r.Bytes))
	}
	if err != nil {
		return nil, fmt.Errorf("read %d bytes at %d of volume %d: %w", r.Bytes, r.Offset, r.Volume, err)
	}
	return p, o.alive.Err() // since it was dropped, writes have not been kept
}
