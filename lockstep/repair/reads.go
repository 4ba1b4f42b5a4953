package repair

import (
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/lockstep/primaryfsm"
)

// readTimeout is how long a replica may take to return a disk range. It is longer than a host takes to detect its own
// hung disk, so that the replica is given up in that case, and not this host.
const readTimeout = time.Minute

// Reads tracks disk reads that this host can't serve, and that wait for the replica's copy.
type Reads struct {
	waiting map[uint64]*Read
	last    uint64
}

// Read is one such read.
type Read struct {
	ID      uint64
	Data    []byte     // the newest copy from the replica
	Done    chan error // receives one value
	request checkpoint.BlocksWanted
	asked   time.Duration // on the engine's clock; 0 until it is requested
}

// Add registers a read.
func (r *Reads) Add(disk int, offset int64, n int) *Read {
	if r.waiting == nil {
		r.waiting = make(map[uint64]*Read)
	}
	r.last++
	read := &Read{ID: r.last, Done: make(chan error, 1)}
	read.request = checkpoint.BlocksWanted{ID: read.ID, Disk: uint8(disk), Offset: offset, Bytes: n}
	r.waiting[read.ID] = read
	return read
}

// Ask returns the request for the replica, whose answer must be as of epoch or later. It returns false if the read no
// longer waits.
func (r *Reads) Ask(id uint64, epoch raftstate.Epoch, now time.Duration) (q checkpoint.BlocksWanted, ok bool) {
	read := r.waiting[id]
	if read == nil {
		return q, false
	}
	read.request.Epoch, read.asked = epoch, now
	return read.request, true
}

// Copied records the replica's answer, and returns the event for the state machine.
func (r *Reads) Copied(stream uint64, m *checkpoint.BlocksCopy) primaryfsm.BlocksCopied {
	read := r.waiting[m.ID]
	good := read != nil && len(m.Data) == read.request.Bytes
	if good {
		read.Data = m.Data
	}
	return primaryfsm.BlocksCopied{Stream: stream, Read: m.ID, Epoch: m.Epoch, Good: good}
}

// End completes a read, with its Data or with an error.
func (r *Reads) End(id uint64, err error) {
	if read := r.waiting[id]; read != nil {
		delete(r.waiting, id)
		read.Done <- err
	}
}

// EndAll ends all reads with an error.
func (r *Reads) EndAll(err error) {
	for id := range r.waiting {
		r.End(id, err)
	}
}

// Overdue returns the requests that the replica has not answered in time.
func (r *Reads) Overdue(now time.Duration) (all []checkpoint.BlocksWanted) {
	for _, read := range r.waiting {
		if read.asked != 0 && now-read.asked > readTimeout {
			all = append(all, read.request)
		}
	}
	return all
}
