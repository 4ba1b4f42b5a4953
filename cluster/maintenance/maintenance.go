// Package maintenance decides whether a host can be left by its guests for planned work, and what becomes of each of them. It is pure.
//
// A host is in maintenance as long as the document store has a document for it. So it stays that over restarts, and all members know it. Who acts on it:
//
//	package quarantine  no replica is placed there, and no guest is switched over to it
//	package monitor     guests that run there go to their replicas
//	package guests      replicas move on, where a guest has a third host
//
// The host keeps the copies that nobody else can hold until it is switched off. So guests are without protection only while that is so.
package maintenance

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Kind is that of the documents. Each has the name of its host.
const Kind = "maintenance"

// NoteMax bounds the operator's note, in bytes.
const NoteMax = 500

// Order is the body of a document.
type Order struct {
	Note string `json:"note,omitempty"` // what is done there, in the operator's words
	// Timed says that it ends with the host's window.
	Timed bool `json:"timed,omitempty"`
}

// Host is one that is in maintenance.
type Host struct {
	Name      string
	Note      string
	By        string
	SinceUnix int64
	Timed     bool
}

// Of reads a document. A body of a later version that can't be read is maintenance all the same.
func Of(d docstore.Document) (Host, bool) {
	if d.Version == 0 {
		return Host{}, false
	}
	var o Order
	_ = json.Unmarshal(d.Body, &o)
	return Host{Name: d.Name, Note: o.Note, By: d.By, SinceUnix: d.AtUnix, Timed: o.Timed}, true
}

// Text says that the host is in maintenance, and how that ends.
func (h Host) Text() string {
	text, remedy := h.Words()
	return text + "; " + remedy
}

// Words are the two halves of it: what is done there, and what to do afterwards.
func (h Host) Words() (text, remedy string) {
	text = h.Name + " is in maintenance"
	if h.By != "" {
		text += ", by " + h.By
	}
	if h.Note != "" {
		text += " (" + h.Note + ")"
	}
	return text, fmt.Sprintf("once it is done: `pollux host maintenance off %s`", textfmt.Shell(h.Name))
}

// Facts are what is known when a host is to be left.
type Facts struct {
	Host   string
	Guests []raftstate.Assignment
	// Spoilt says why a guest would not survive the loss of its primary now; "": it would.
	Spoilt func(raftstate.Assignment) string
	// Bars says why a host can't get a copy of a guest now; "": it can.
	Bars func(a raftstate.Assignment, host string) string
	// Closed says why no guest may go to a host whose copy it has there; "": it may.
	Closed func(host string) string
	// Answers reports whether a host's daemon answers.
	Answers func(host string) bool
	// Pooled says that the cluster would find another host for a guest's copy by itself; nil: for none.
	Pooled func(guest string) bool
}

// GuestOutcome is what becomes of one guest.
type GuestOutcome struct {
	Guest string `json:"guest"`
	Step  string `json:"step,omitempty"` // for people
	// Alone says that the guest has no protection while the host is off.
	Alone bool `json:"alone,omitempty"`
	// ReplicaMoves says that its replica moves to another host, and that its protection depends on this one until then.
	ReplicaMoves bool `json:"replica_moves,omitempty"`
	// Problem is why the host can't be left yet, and what to do.
	Problem string `json:"problem,omitempty"`
}

// Judge says what becomes of the guests that have something on the host.
func Judge(f Facts) []GuestOutcome {
	outcomes := []GuestOutcome{}
	for _, a := range f.Guests {
		if !slices.Contains(a.Spec.Hosts, f.Host) || a.IsTrial() {
			continue
		}
		if outcome := f.judge(a); outcome.Step != "" || outcome.Problem != "" {
			outcome.Guest = a.Guest
			outcomes = append(outcomes, outcome)
		}
	}
	return outcomes
}

func (f *Facts) judge(a raftstate.Assignment) GuestOutcome {
	runs := a.Runs() && !a.IsGone(a.Primary)
	mirrored := runs && a.Mode == raftstate.Protected && !a.IsGone(a.Replica)
	switch {
	case runs && a.Primary.Host == f.Host && len(a.Spec.Hosts) == 1:
		return GuestOutcome{Problem: fmt.Sprintf("%s is its only host: stop it, or give it another one (`pollux guest hosts %s %s,NEW`)", f.Host, textfmt.Shell(a.Guest), textfmt.Shell(f.Host))}
	case runs && a.Primary.Host == f.Host && !mirrored:
		return GuestOutcome{Problem: fmt.Sprintf("it runs on %s without a replica: `pollux guest protect %s` creates one, or shows why it can't", f.Host, textfmt.Shell(a.Guest))}
	case runs && a.Primary.Host == f.Host:
		if why := f.Spoilt(a); why != "" {
			return GuestOutcome{Problem: fmt.Sprintf("its replica on %s could not take over: %s", a.Replica.Host, why)}
		}
		if why := f.Closed(a.Replica.Host); why != "" {
			return GuestOutcome{Problem: why}
		}
		if a.Mirrored {
			return f.copied(a, a.Replica.Host, "moves to "+a.Replica.Host+" once its memory is copied")
		}
		return f.copied(a, a.Replica.Host, "moves to "+a.Replica.Host)
	case mirrored && a.Replica.Host == f.Host:
		return f.copied(a, a.Primary.Host, "stays on "+a.Primary.Host)
	case a.CurrentDisk.Host == f.Host && a.SecondDisk() != "" && f.Closed(a.SecondDisk()) == "" && f.Answers(a.SecondDisk()):
		return GuestOutcome{Step: "is stopped, and can start on " + a.SecondDisk()}
	case !runs && a.Desired == raftstate.DesiredRunning && a.CurrentDisk.Host == f.Host:
		return GuestOutcome{Problem: fmt.Sprintf("it is down, and its current disk is on %s: `pollux guest status %s` shows what to do", f.Host, textfmt.Shell(a.Guest))}
	case !a.Runs() && a.CurrentDisk.Host == f.Host:
		return GuestOutcome{Step: fmt.Sprintf("is stopped, and can start only once %s is back", f.Host)}
	}
	return GuestOutcome{}
}

// copied says where a guest that will run on a host has its copy then.
func (f *Facts) copied(a raftstate.Assignment, runsOn, step string) GuestOutcome {
	for _, h := range a.Spec.Hosts {
		if h != runsOn && h != f.Host && f.Bars(a, h) == "" {
			return GuestOutcome{Step: fmt.Sprintf("%s, and gets a replica on %s", step, h), ReplicaMoves: true}
		}
	}
	if f.Pooled != nil && f.Pooled(a.Guest) {
		return GuestOutcome{Step: step + ", and gets a replica on another host of the pool", ReplicaMoves: true}
	}
	return GuestOutcome{Step: fmt.Sprintf("%s, and is unprotected while %s is off", step, f.Host), Alone: true}
}
