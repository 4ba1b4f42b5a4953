package drill

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// State is how far a drill is.
type State string

// The states of a drill. The last three are its outcomes.
const (
	Copying   State = "copying"    // the fork gets its memory
	Probing   State = "probing"    // the fork runs
	Passed    State = "passed"     // every probe has succeeded
	Failed    State = "failed"     // a probe has not succeeded in time, or the guest has stopped in the fork
	BrokenOff State = "broken-off" // it has ended for a reason that says nothing of the guest
)

// Result is one drill, also while it is under way.
type Result struct {
	ID      string     `json:"id"`
	Host    string     `json:"host"`
	Request Request    `json:"request"`
	Began   time.Time  `json:"began"`
	State   State      `json:"state"`
	Epoch   pact.Epoch `json:"epoch,omitempty"` // that the fork is of
	// CopiedPercent is how much of its memory the fork has.
	CopiedPercent int `json:"copied_percent"`
	// CopySeconds is the time until the fork ran. A takeover does not need it.
	CopySeconds float64 `json:"copy_seconds,omitempty"`
	// AnswerSeconds has, for each probe that has succeeded, the time from the fork's start until then.
	AnswerSeconds []float64 `json:"answer_seconds,omitempty"`
	Reason        string    `json:"reason,omitempty"` // why it has not passed
	// Said is the end of what a command has written to its standard error when it failed last.
	Said string `json:"said,omitempty" see:"operator"`
}

// Over says that the drill has its outcome.
func (r *Result) Over() bool { return r.State != Copying && r.State != Probing }

// Answered is how long after the fork's start the last probe has succeeded, in seconds; 0: none has.
func (r *Result) Answered() float64 {
	if len(r.AnswerSeconds) == 0 {
		return 0
	}
	return r.AnswerSeconds[len(r.AnswerSeconds)-1]
}

// Words say how the drill is, for people.
func (r *Result) Words() string {
	where := "on " + r.Host
	if r.Epoch != 0 {
		where = fmt.Sprintf("with epoch %d %s", r.Epoch, where)
	}
	switch r.State {
	case Copying:
		return fmt.Sprintf("under way %s: %d %% of the memory is copied", where, r.CopiedPercent)
	case Probing:
		return fmt.Sprintf("under way %s: %d of %d probes have succeeded", where, len(r.AnswerSeconds), len(r.Request.Probes))
	case Passed:
		return fmt.Sprintf("passed %s: the application answered %.3f s after the fork's start (copying its memory took %.3f s)", where, r.Answered(), r.CopySeconds)
	case Failed:
		return fmt.Sprintf("failed %s: %s", where, r.Reason)
	}
	return fmt.Sprintf("broken off %s: %s", where, r.Reason)
}
