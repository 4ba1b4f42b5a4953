package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// answers measures what each of the guest's answers waits in the outbox, for the choice between checkpoints and lockstep. It is told what the outbox is
// told.
type answers struct {
	running []heldFrame // one for each frame of the running epoch that is held
	sealed  []heldEpoch // ascending
}

type heldFrame struct {
	since   time.Duration
	answers bool // netcompare.Answers
}

type heldEpoch struct {
	number  raftstate.Epoch
	answers int
	since   time.Duration // the sum of theirs
}

// hold is called after the outbox was given a frame, with how many of the running epoch it holds now. It may have dropped that one, or have others from
// before anybody measured.
func (a *answers) hold(frames int, answers bool, now time.Duration) {
	for len(a.running) < frames {
		a.running = append(a.running, heldFrame{now, answers})
	}
}

// since is when a held frame of the running epoch was sent.
func (a *answers) since(frame int) time.Duration { return a.running[frame].since }

// next is when the frame was sent that is held behind the first ones; 0: there is none.
func (a *answers) next(first int) time.Duration {
	if first == len(a.running) {
		return 0
	}
	return a.since(first)
}

// among counts the answers among the held frames [from, to) of the running epoch.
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
	return time.Duration(e.answers)*now - e.since // both may overflow, and by as much
}

// agree ends the waits of the first frames of the running epoch, and returns those of the answers among them together.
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

// release ends the waits of epochs up to one, and returns how many answers they had and what these have waited together.
func (a *answers) release(upTo raftstate.Epoch, now time.Duration) (answers int, waited time.Duration) {
	n := 0
	for ; n < len(a.sealed) && a.sealed[n].number <= upTo; n++ {
		answers, waited = answers+a.sealed[n].answers, waited+a.sealed[n].waited(now)
	}
	a.sealed = slices.Delete(a.sealed, 0, n)
	return answers, waited
}
