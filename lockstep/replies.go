package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// replyWaits measures how long each of the guest's replies waits in the outbox, for the choice between checkpoints and
// lockstep. It must receive the same events as the outbox.
type replyWaits struct {
	current []heldFrame // one entry per held frame of the current epoch
	sealed  []heldEpoch // ascending
}

type heldFrame struct {
	since   time.Duration
	isReply bool // netcompare.Answers
}

type heldEpoch struct {
	number  raftstate.Epoch
	replies int
	since   time.Duration // sum of the times at which the replies were held
}

// hold is called after a frame was put in the outbox. frames is how many the outbox now holds for the current epoch: it
// may have dropped the new frame, or hold others from before the measurement began.
func (a *replyWaits) hold(frames int, isReply bool, now time.Duration) {
	for len(a.current) < frames {
		a.current = append(a.current, heldFrame{now, isReply})
	}
}

// since returns when the guest sent the given held frame of the current epoch.
func (a *replyWaits) since(frame int) time.Duration { return a.current[frame].since }

// next returns when the guest sent the held frame at index first, or 0 if there is none.
func (a *replyWaits) next(first int) time.Duration {
	if first == len(a.current) {
		return 0
	}
	return a.since(first)
}

// countReplies counts the replies among the held frames [from, to) of the current epoch.
func (a *replyWaits) countReplies(from, to int) int { return sumOf(a.current[from:to]).replies }

func sumOf(frames []heldFrame) (e heldEpoch) {
	for _, f := range frames {
		if f.isReply {
			e.replies, e.since = e.replies+1, e.since+f.since
		}
	}
	return e
}

func (e heldEpoch) waited(now time.Duration) time.Duration {
	return time.Duration(e.replies)*now - e.since // both terms may overflow, but the difference is still right
}

// agree removes the first frames of the current epoch, and returns the total wait of the replies among them.
func (a *replyWaits) agree(frames int, now time.Duration) time.Duration {
	waited := sumOf(a.current[:frames]).waited(now)
	a.current = slices.Delete(a.current, 0, frames)
	return waited
}

func (a *replyWaits) seal(number raftstate.Epoch) {
	if e := sumOf(a.current); e.replies > 0 {
		e.number = number
		a.sealed = append(a.sealed, e)
	}
	a.current = a.current[:0]
}

// release removes all epochs through upTo, and returns the number of their replies and the total wait of those.
func (a *replyWaits) release(upTo raftstate.Epoch, now time.Duration) (replies int, waited time.Duration) {
	n := 0
	for ; n < len(a.sealed) && a.sealed[n].number <= upTo; n++ {
		replies, waited = replies+a.sealed[n].replies, waited+a.sealed[n].waited(now)
	}
	a.sealed = slices.Delete(a.sealed, 0, n)
	return replies, waited
}
