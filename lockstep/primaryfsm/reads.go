package primaryfsm

import (
	"fmt"
	"maps"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// failedRead is a read of the guest's that this host's disk can't serve. While it waits nobody writes to its range.
type failedRead struct {
	// since is the epoch from which on the range holds what it holds now: the newest captured one, or the one
	// that is running where that brings a write to it. What was written is not lost, as it is with a page of memory.
	since  raftstate.Epoch
	stream uint64 // which has been asked for it; 0: none
}

func (c *Core) unread(ev Unread) {
	r := failedRead{since: c.captured}
	if ev.Written {
		r.since++
	}
	if c.reads == nil {
		c.reads = make(map[uint64]failedRead)
	}
	c.reads[ev.Read] = r
}

// deriveReads asks a replica that has everything for what can't be read here. While one may be entitled and can't be
// asked, the read waits for Raft's word on who goes on. The guest hears of the error only where nobody could help.
func (c *Core) deriveReads() {
	if len(c.reads) == 0 {
		return // as a rule, and this is asked at every event
	}
	for _, id := range slices.Sorted(maps.Keys(c.reads)) {
		r := c.reads[id]
		switch {
		case c.stream.state == streamUp && c.stream.filled:
			if r.stream == c.stream.id {
				continue
			}
			r.stream = c.stream.id
			c.reads[id] = r
			c.act(FetchBlocks{Stream: r.stream, Read: id, Epoch: r.since})
			if r.since > c.captured {
				c.act(EndEpoch{})
			}
		case c.entitled().IsZero():
			delete(c.reads, id)
			c.act(FailRead{Read: id, Why: "there is no replica to read it from"})
		}
	}
}

// blocksCopied takes the replica's answer.
func (c *Core) blocksCopied(ev BlocksCopied) {
	r, ok := c.reads[ev.Read]
	if !ok || r.stream != ev.Stream {
		return
	}
	delete(c.reads, ev.Read)
	if !ev.Good || ev.Epoch < r.since || ev.Epoch > c.captured {
		c.act(FailRead{Read: ev.Read, Why: fmt.Sprintf("the replica has no copy of epoch %d or later", r.since)})
		return
	}
	c.act(ServeRead{Read: ev.Read})
}
