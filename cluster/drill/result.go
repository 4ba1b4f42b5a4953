package drill

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// State is the phase of a drill.
type State string

// The states of a drill. The last three are its outcomes.
const (
	Copying   State = "copying"    // the fork's memory is being copied
	Probing   State = "probing"    // the fork runs
	Comparing State = "comparing"  // the probes have succeeded, and a second fork receives the guest's frames
	Passed    State = "passed"     // every probe has succeeded
	Failed    State = "failed"     // a probe has not succeeded in time, or the guest has stopped in the fork
	Aborted   State = "broken-off" // it has ended for a reason unrelated to the guest
)

// Result describes one drill, finished or running.
type Result struct {
	ID      string          `json:"id"`
	Host    string          `json:"host"`
	Request Request         `json:"request"`
	Began   time.Time       `json:"began"`
	State   State           `json:"state"`
	Epoch   raftstate.Epoch `json:"epoch,omitempty"` // from which the fork was made
	// Attempt counts the tries of a scheduled drill from 1. A drill with 0 is never retried. PrimaryTerm is the guest's
	// when the drill began.
	Attempt     int            `json:"attempt,omitempty"`
	PrimaryTerm raftstate.Term `json:"tenure,omitempty"`
	// Booted is true if the guest was mirrored: the fork boots from its disks, and no responses are compared.
	Booted bool `json:"booted,omitempty"`
	// CopiedPercent is how much of the fork's memory has been copied.
	CopiedPercent int `json:"copied_percent"`
	// CopySeconds is the time until the fork ran. A failover does not need that time.
	CopySeconds float64 `json:"copy_seconds,omitempty"`
	// AnswerSeconds has, for each probe that has succeeded, the time from the fork's start until then.
	AnswerSeconds []float64 `json:"answer_seconds,omitempty"`
	Reason        string    `json:"reason,omitempty"` // why it has not passed
	// Said is the end of a command's standard error from its last failure.
	Said string `json:"said,omitempty" see:"operator"`
	// Comparison is set once the comparison has begun. The drill passes whatever its result.
	Comparison *ipc.Comparison `json:"comparison,omitempty"`
}

// Over reports whether the drill has finished.
func (r *Result) Over() bool { return r.State != Copying && r.State != Probing && r.State != Comparing }

// Answered returns the seconds from the fork's start until the last probe succeeded, or 0 if none has.
func (r *Result) Answered() float64 {
	if len(r.AnswerSeconds) == 0 {
		return 0
	}
	return r.AnswerSeconds[len(r.AnswerSeconds)-1]
}

// Compared returns the result of the comparison, or nil if there was none or it has not ended.
func (r *Result) Compared() *ipc.Comparison {
	if r.Comparison == nil || r.Comparison.Outcome == "" {
		return nil
	}
	return r.Comparison
}

// ComparedPercent returns how much of the comparison's time has elapsed.
func (r *Result) ComparedPercent() int {
	if r.Comparison == nil || r.Request.CompareSeconds == 0 {
		return 0
	}
	return int(100 * r.Comparison.Seconds / float64(r.Request.CompareSeconds))
}

// BootDescription describes a drill that is Booted.
func (r *Result) BootDescription() string {
	const booted = "the fork booted from the mirrored disks"
	if r.Request.CompareSeconds > 0 {
		return booted + ", so responses were not compared"
	}
	return booted
}

// Description describes the drill's state for users.
func (r *Result) Description() string {
	where := "on " + r.Host
	if r.Epoch != 0 {
		where = fmt.Sprintf("with epoch %d %s", r.Epoch, where)
	}
	switch {
	case r.Booted && r.State == Copying:
		return fmt.Sprintf("running %s: the fork is about to boot", where)
	case r.Booted && r.State == Passed:
		return fmt.Sprintf("passed %s: the application responded after %.3f s; %s", where, r.Answered(), r.BootDescription())
	}
	switch r.State {
	case Copying:
		return fmt.Sprintf("running %s: %d %% of the memory is copied", where, r.CopiedPercent)
	case Probing:
		return fmt.Sprintf("running %s: %d of %d probes have succeeded", where, len(r.AnswerSeconds), len(r.Request.Probes))
	case Comparing:
		return fmt.Sprintf("running %s: the probes have succeeded, and responses are compared for %v", where, r.Request.Compare())
	case Passed:
		return fmt.Sprintf("passed %s: the application responded %.3f s after the fork's start (copying its memory took %.3f s)", where, r.Answered(), r.CopySeconds)
	case Failed:
		return fmt.Sprintf("failed %s: %s", where, r.Reason)
	}
	return fmt.Sprintf("aborted %s: %s", where, r.Reason)
}
