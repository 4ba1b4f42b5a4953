package diskio

import "time"

// Op is what a request does in the file.
type Op uint8

const (
	None Op = iota // nothing to do in the file
	Read
	Write
	Zero
	Discard
	Flush
)

func (op Op) changes() bool { return op == Write || op == Zero || op == Discard }

func (op Op) String() string {
	switch op {
	case Read:
		return "read"
	case Write:
		return "write"
	case Zero, Discard:
		return "zero"
	case Flush:
		return "flush"
	}
	return "nothing"
}

const (
	keepRequests = 64
	rangeWeight  = 16 // bytes
)

// Range is a range of the file, in bytes.
type Range struct {
	Offset, N int64
	Unmap     bool // its space may go
}

// Overlaps says whether the two have a byte in common.
func (z *Range) Overlaps(o *Range) bool { return z.Offset < o.Offset+o.N && o.Offset < z.Offset+z.N }

// Request is one of the guest's, from submission to completion.
type Request struct {
	Op      Op
	Ranges  []Range
	Data    []byte // what is written, or where a read goes
	Durable bool   // what it changes is durable when the guest hears of it
	Failed  bool   // its outcome
	// Own is the device's. It stays with a request that is used again.
	Own any

	held       bool // failed, and the guest is not to hear of it
	aside      bool // has waited for room
	kept       bool // found none, and counts in Queue.kept
	generation uint64
	since      time.Time // of its submission
	file       File      // what the disk was kept in at the submission: a drive may have another by now
	zeroed     []Range   // what has become zero
	moved      int       // bytes of Data that were written or read
	landed     int64     // bytes of a write that had landed, and were reported, before Data
	buffer     *[]byte   // behind Data, to be returned to its pool; nil once Output has kept any of it
}

// Read makes it a read of n bytes.
func (r *Request) Read(offset int64, n int) { r.transfer(Read, offset, n) }

// Write makes it a write of n bytes. The caller fills all of Data before it submits the request.
func (r *Request) Write(offset int64, n int) { r.transfer(Write, offset, n) }

func (r *Request) transfer(op Op, offset int64, n int) {
	r.buffer = getBuffer(n)
	r.Op, r.Data, r.Ranges = op, (*r.buffer)[:n:n], append(r.Ranges, Range{Offset: offset, N: int64(n)})
}

// weight is what a request counts in Queue.waiting or Queue.kept.
func (r *Request) weight() int { return len(r.Data) + rangeWeight*len(r.Ranges) }

// holds is where a request's weight counts.
func (q *Queue) holds(r *Request) *int {
	if r.kept {
		return &q.kept
	}
	return &q.waiting
}

// Request returns a fresh request. The device lock is held.
func (q *Queue) Request() *Request {
	var r *Request
	if n := len(q.free); n > 0 {
		r = q.free[n-1]
		q.free = q.free[:n-1]
	} else {
		r = new(Request)
	}
	*r = Request{Ranges: r.Ranges[:0], Own: r.Own, generation: q.generation.Load(), file: q.file, zeroed: r.zeroed[:0]}
	return r
}

func (q *Queue) recycle(r *Request) {
	if r.buffer != nil {
		putBuffer(r.buffer)
	}
	r.Data, r.buffer = nil, nil
	if len(q.free) < keepRequests {
		q.free = append(q.free, r)
	}
}
