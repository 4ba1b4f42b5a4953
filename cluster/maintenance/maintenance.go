// Package maintenance decides whether a host can be evacuated for planned work, and what happens to each of its guests.
// It does no I/O.
//
// A host is in maintenance as long as the document store has a document for it, so the state survives restarts and all
// members know it. These packages act on it:
//
//	quarantine  a replica is placed there only if no other host can hold it, and no guest is switched over to it
//	monitor     guests that run there are switched over to their replicas
//	guests      replicas move away, if a guest has a third host
//
// Whenever it is on, the host has the replicas that no other host can hold. So guests are unprotected only while it is
// off.
package maintenance

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Kind is the kind of the documents, which are named after their host.
const Kind = "maintenance"

// MaxNoteBytes limits the operator's note.
const MaxNoteBytes = 500

// Body is the body of a document.
type Body struct {
	Note string `json:"note,omitempty"` // the operator's description of the work
	// Timed is true if the maintenance ends with the host's window.
	Timed bool `json:"timed,omitempty"`
}

// Host is a host in maintenance.
type Host struct {
	Name      string
	Note      string
	By        string
	SinceUnix int64
	Timed     bool
}

// Of reads a document. An unreadable body from a later version still means maintenance.
func Of(d docstore.Document) (Host, bool) {
	if d.Version == 0 {
		return Host{}, false
	}
	var o Body
	_ = json.Unmarshal(d.Body, &o)
	return Host{Name: d.Name, Note: o.Note, By: d.By, SinceUnix: d.AtUnix, Timed: o.Timed}, true
}

// Text states that the host is in maintenance, and how to end that.
func (h Host) Text() string {
	text, remedy := h.TextAndRemedy()
	return text + "; " + remedy
}

// TextAndRemedy returns the two parts of Text: the description and the remedy.
func (h Host) TextAndRemedy() (text, remedy string) {
	text = h.Name + " is in maintenance"
	if h.By != "" {
		text += ", by " + h.By
	}
	if h.Note != "" {
		text += " (" + h.Note + ")"
	}
	return text, fmt.Sprintf("once it is done: `pollux host maintenance off %s`", textfmt.Shell(h.Name))
}

// Facts are the inputs for evacuating a host.
type Facts struct {
	Host   string
	Guests []raftstate.Assignment
	// FailoverProblem returns why a guest would not survive the loss of its primary now, or "".
	FailoverProblem func(raftstate.Assignment) string
	// Ineligible returns why a host can't get a copy of a guest now, or "".
	Ineligible func(a raftstate.Assignment, host string) string
	// Closed returns why no guest may move to a host that has its copy, or "".
	Closed func(host string) string
	// Responds reports whether a host's daemon responds.
	Responds func(host string) bool
	// Pooled reports whether the cluster would find another host for a guest's replica by itself. It may be nil.
	Pooled func(guest string) bool
}

// GuestOutcome is what happens to one guest.
type GuestOutcome struct {
	Guest string `json:"guest"`
	Step  string `json:"step,omitempty"` // for users
	// Alone is true if the guest is unprotected while the host is off.
	Alone bool `json:"alone,omitempty"`
	// ReplicaMoves is true if its replica moves to another host. Its protection depends on this host until then.
	ReplicaMoves bool `json:"replica_moves,omitempty"`
	// Problem is why the host can't be evacuated yet, and what to do.
	Problem string `json:"problem,omitempty"`
}

// Evaluate returns the outcomes for the guests that the host's maintenance affects.
func Evaluate(f Facts) []GuestOutcome {
	outcomes := []GuestOutcome{}
	for _, a := range f.Guests {
		if !slices.Contains(a.Spec.Hosts, f.Host) || a.IsTrial() {
			continue
		}
		if outcome := f.evaluate(a); outcome.Step != "" || outcome.Problem != "" {
			outcome.Guest = a.Guest
			outcomes = append(outcomes, outcome)
		}
	}
	return outcomes
}

func (f *Facts) evaluate(a raftstate.Assignment) GuestOutcome {
	runs := a.Runs() && !a.IsGone(a.Primary)
	mirrored := runs && a.Mode == raftstate.Protected && !a.IsGone(a.Replica)
	switch {
	case runs && a.Primary.Host == f.Host && len(a.Spec.Hosts) == 1:
		return GuestOutcome{Problem: fmt.Sprintf("%s is its only host: stop it, or give it another one (`pollux guest hosts %s %s,NEW`)", f.Host, textfmt.Shell(a.Guest), textfmt.Shell(f.Host))}
	case runs && a.Primary.Host == f.Host && !mirrored:
		return GuestOutcome{Problem: fmt.Sprintf("it runs on %s without a replica: `pollux guest protect %s` creates one, or shows why it can't", f.Host, textfmt.Shell(a.Guest))}
	case runs && a.Primary.Host == f.Host:
		if why := f.FailoverProblem(a); why != "" {
			return GuestOutcome{Problem: fmt.Sprintf("its replica on %s could not take over: %s", a.Replica.Host, why)}
		}
		if why := f.Closed(a.Replica.Host); why != "" {
			return GuestOutcome{Problem: why}
		}
		if a.Mirrored {
			return f.replicaOutcome(a, a.Replica.Host, "moves to "+a.Replica.Host+" once its memory is copied")
		}
		return f.replicaOutcome(a, a.Replica.Host, "moves to "+a.Replica.Host)
	case mirrored && a.Replica.Host == f.Host:
		return f.replicaOutcome(a, a.Primary.Host, "stays on "+a.Primary.Host)
	case a.CurrentDisk.Host == f.Host && a.SecondDisk() != "" && f.Closed(a.SecondDisk()) == "" && f.Responds(a.SecondDisk()):
		return GuestOutcome{Step: "is stopped, and can start on " + a.SecondDisk()}
	case !runs && a.Desired == raftstate.DesiredRunning && a.CurrentDisk.Host == f.Host:
		return GuestOutcome{Problem: fmt.Sprintf("it is down, and its current disk is on %s: `pollux guest status %s` shows what to do", f.Host, textfmt.Shell(a.Guest))}
	case !a.Runs() && a.CurrentDisk.Host == f.Host:
		return GuestOutcome{Step: fmt.Sprintf("is stopped, and can start only once %s is back", f.Host)}
	}
	return GuestOutcome{}
}

// replicaOutcome describes where a guest that will run on runsOn has its replica then.
func (f *Facts) replicaOutcome(a raftstate.Assignment, runsOn, step string) GuestOutcome {
	for _, h := range a.Spec.Hosts {
		if h != runsOn && h != f.Host && f.Ineligible(a, h) == "" {
			return GuestOutcome{Step: fmt.Sprintf("%s, and gets a replica on %s", step, h), ReplicaMoves: true}
		}
	}
	if f.Pooled != nil && f.Pooled(a.Guest) {
		return GuestOutcome{Step: step + ", and gets a replica on another host of the pool", ReplicaMoves: true}
	}
	return GuestOutcome{Step: fmt.Sprintf("%s, and is unprotected while %s is off", step, f.Host), Alone: true}
}
