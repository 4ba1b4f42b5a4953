package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Monitoring is notified of unprotected guests, but not of one that exists to be failed over.
func TestCheckStatus(t *testing.T) {
	guest := func(name, state string) console.Guest {
		spec := raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", Test: true}
		return console.Guest{Name: name, Desired: raftstate.DesiredRunning, State: state, Spec: spec, Assignment: raftstate.Assignment{Guest: name, Desired: raftstate.DesiredRunning, Spec: spec}}
	}
	s := &console.ClusterStatus{Quorum: console.Quorum{Healthy: true}, Guests: []console.Guest{guest("ehr", "protected"), guest(console.NewTrialName(), "solo")}}
	if err := checkStatus(s); err != nil {
		t.Error(err)
	}
	s.Troubles = []string{"the clock of b is 1h0m0s behind that of a"}
	var exit *exitError
	if err := checkStatus(s); !errors.As(err, &exit) || exit.code != exitMemberProblem || exit.err.Error() != s.Troubles[0] {
		t.Errorf("with a wrong clock: %v", err)
	}
	pacs := guest("pacs", "solo")
	pacs.Detail = "b: no kernel; the daemon of c does not answer"
	pacs.Reasons = []console.Reason{{Text: "b: no kernel"}, {Text: "the daemon of c does not answer", Remedy: "start it on c"}, {Remedy: "start it on c"}}
	s.Guests, s.AtRisk = append(s.Guests, pacs), []string{"pacs"}
	err := checkStatus(s)
	if !errors.Is(err, &console.Error{Code: console.CodeUnprotected}) {
		t.Errorf("with a guest that is not protected: %v", err)
	}
	if want := "guest pacs: solo, term 0 (b: no kernel; the daemon of c does not answer)\nto do: start it on c"; err == nil || err.Error() != want {
		t.Errorf("%v, want %q", err, want)
	}
	// The daemon's assessment counts: here the loss of a replica's host would leave no majority for a protected guest.
	s.Guests, s.AtRisk, s.Troubles = s.Guests[:1], []string{"ehr"}, nil
	if err := checkStatus(s); !errors.Is(err, &console.Error{Code: console.CodeUnprotected}) || !strings.Contains(err.Error(), "guest ehr") {
		t.Errorf("with a guest that the daemon names: %v", err)
	}
	s.Guests, s.AtRisk = append(s.Guests, pacs), []string{}
	if err := checkStatus(s); err != nil {
		t.Errorf("with no guest at risk: %v", err)
	}
	var out strings.Builder
	if guestDetails(&out, &pacs); strings.Count(out.String(), "\n  to do: start it on c\n") != 1 {
		t.Errorf("the remedy is missing, or shown twice: %s", out.String())
	}
}
