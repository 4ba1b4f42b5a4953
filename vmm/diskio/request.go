package diskio

import "time"

// Op is the operation that a request performs on the file.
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
	maxFreeRequests = 64
	rangeWeight     = 16 // bytes
)

// Range is a range of the file, in bytes.
type Range struct {
	Offset, N int64
	Unmap     bool // the range may be deallocated
}

// Overlaps reports whether the two ranges have a byte in common.
func (z *Range) Overlaps(o *Range) bool { return z.Offset < o.Offset+o.N && o.Offset < z.Offset+z.N }

// Request is a guest request, from submission to completion.
type Request struct {
	Op      Op
	Ranges  []Range
	Data    []byte // data to write, or buffer for a read
	Durable bool   // write-through: the change is durable before the guest sees the completion
	Failed  bool   // the result
	// DeviceData belongs to the device. It is preserved when the request is reused.
	DeviceData any

	held       bool // failed, and withheld from the guest
	deferred   bool // has been in the deferred list
	hitNoSpace bool // found no space, and counts in Queue.noSpaceBytes
	generation uint64
	since      time.Time // submission time
	file       File      // the file at submission; a drive's may have changed since
	zeroed     []Range   // ranges zeroed so far
	moved      int       // bytes of Data that were written or read
	landed     int64     // bytes of a write that precede Data and are already written and reported
	buffer     *[]byte   // backs Data, and returns to its pool; nil once Output has kept any of it
}

// Read sets r up as a read of n bytes.
func (r *Request) Read(offset int64, n int) { r.transfer(Read, offset, n) }

// Write sets r up as a write of n bytes. The caller fills all of Data before it submits the request.
func (r *Request) Write(offset int64, n int) { r.transfer(Write, offset, n) }

func (r *Request) transfer(op Op, offset int64, n int) {
	r.buffer = getBuffer(n)
	r.Op, r.Data, r.Ranges = op, (*r.buffer)[:n:n], append(r.Ranges, Range{Offset: offset, N: int64(n)})
}

// weight returns what r adds to Queue.queuedBytes or Queue.noSpaceBytes.
func (r *Request) weight() int { return len(r.Data) + rangeWeight*len(r.Ranges) }

// weightCounter returns the counter that includes r's weight.
func (q *Queue) weightCounter(r *Request) *int {
	if r.hitNoSpace {
		return &q.noSpaceBytes
	}
	return &q.queuedBytes
}

// Request returns a fresh request. The caller holds the device lock.
func (q *Queue) Request() *Request {
	var r *Request
	if n := len(q.free); n > 0 {
		r = q.free[n-1]
		q.free = q.free[:n-1]
	} else {
		r = new(Request)
	}
	*r = Request{Ranges: r.Ranges[:0], DeviceData: r.DeviceData, generation: q.generation.Load(), file: q.file, zeroed: r.zeroed[:0]}
	return r
}

func (q *Queue) recycle(r *Request) {
	if r.buffer != nil {
		putBuffer(r.buffer)
	}
	r.Data, r.buffer = nil, nil
	if len(q.free) < maxFreeRequests {
		q.free = append(q.free, r)
	}
}
