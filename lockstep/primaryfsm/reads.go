package primaryfsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// failedRead is a guest read that the local disk can't serve. Its range is not written while it waits.
type failedRead struct {
	// since is the first epoch known to have the range's current content: the latest captured epoch, or the current one
	// if that wrote to the range. Unlike with a memory page, the written data is not lost.
	since  raftstate.Epoch
	stream uint64 // the stream on which it was requested; 0 if none
}

func (c *Core) readFailed(ev ReadFailed) {
	r := failedRead{since: c.captured}
	if ev.Written {
		r.since++
	}
	if c.reads == nil {
		c.reads = make(map[uint64]failedRead)
	}
	c.reads[ev.Read] = r
}

// deriveReads requests the data of failed reads from a fully synchronized replica. If a replica may be entitled but is
// unreachable, the read waits until Raft decides who runs the guest. The guest sees an error only if no replica can
// help.
func (c *Core) deriveReads() {
	if len(c.reads) == 0 {
		return // fast path: this runs on every event
	}
	for _, id := range slices.Sorted(maps.Keys(c.reads)) {
		r := c.reads[id]
		switch {
		case c.stream.state == streamUp && c.stream.synced:
			if r.stream == c.stream.id {
				continue
			}
			r.stream = c.stream.id
			c.reads[id] = r
			c.emit(FetchBlocks{Stream: r.stream, Read: id, Epoch: r.since})
			if r.since > c.captured {
				c.emit(EndEpoch{})
			}
		case c.entitled().IsZero():
			delete(c.reads, id)
			c.emit(FailRead{Read: id, Why: "there is no replica to read it from"})
		}
	}
}

// blocksCopied handles the replica's response to FetchBlocks.
func (c *Core) blocksCopied(ev BlocksCopied) {
	r, ok := c.reads[ev.Read]
	if !ok || r.stream != ev.Stream {
		return
	}
	delete(c.reads, ev.Read)
	if !ev.Good || ev.Epoch < r.since || ev.Epoch > c.captured {
		c.emit(FailRead{Read: ev.Read, Why: fmt.Sprintf("the replica has no copy of epoch %d or later", r.since)})
		return
	}
	c.emit(ServeRead{Read: ev.Read})
}
