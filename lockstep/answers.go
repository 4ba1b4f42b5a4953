package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// answers measures how long each of the guest's replies waits in the outbox, for the choice between checkpoints and
// lockstep. It must receive the same events as the outbox.
type answers struct {
	running []heldFrame // one entry per held frame of the current epoch
	sealed  []heldEpoch // ascending
}

type heldFrame struct {
	since   time.Duration
	answers bool // netcompare.Answers
}

type heldEpoch struct {
	number  raftstate.Epoch
	answers int
	since   time.Duration // sum of the times at which the replies were held
}

// hold is called after a frame was put in the outbox. frames is how many the outbox now holds for the current epoch: it
// may have dropped the new frame, or hold others from before the measurement began.
func (a *answers) hold(frames int, answers bool, now time.Duration) {
	for len(a.running) < frames {
		a.running = append(a.running, heldFrame{now, answers})
	}
}

// since returns when the guest sent the given held frame of the current epoch.
func (a *answers) since(frame int) time.Duration { return a.running[frame].since }

// next returns when the guest sent the held frame at index first, or 0 if there is none.
func (a *answers) next(first int) time.Duration {
	if first == len(a.running) {
		return 0
	}
	return a.since(first)
}

// among counts the replies among the held frames [from, to) of the current epoch.
func (a *answers) among(from, to int) int { return sumOf(a.running[from:to]).answers }

func sumOf(frames []heldFrame) (e heldEpoch) {
	for _, f := range frames {
		if f.answers {
			e.answers, e.since = e.answers+1, e.since+f.since
		}
	}
	return e
}

func (e heldEpoch) waited(now time.Duration) time.Duration {
	return time.Duration(e.answers)*now - e.since // both terms may overflow, but the difference is still right
}

// agree removes the first frames of the current epoch, and returns the total wait of the replies among them.
func (a *answers) agree(frames int, now time.Duration) time.Duration {
	waited := sumOf(a.running[:frames]).waited(now)
	a.running = slices.Delete(a.running, 0, frames)
	return waited
}

func (a *answers) seal(number raftstate.Epoch) {
	if e := sumOf(a.running); e.answers > 0 {
		e.number = number
		a.sealed = append(a.sealed, e)
	}
	a.running = a.running[:0]
}

// release removes all epochs through upTo, and returns the number of their replies and the total wait of those.
func (a *answers) release(upTo raftstate.Epoch, now time.Duration) (answers int, waited time.Duration) {
	n := 0
	for ; n < len(a.sealed) && a.sealed[n].number <= upTo; n++ {
		answers, waited = answers+a.sealed[n].answers, waited+a.sealed[n].waited(now)
	}
	a.sealed = slices.Delete(a.sealed, 0, n)
	return answers, waited
}
