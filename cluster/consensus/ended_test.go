package consensus_test

import (
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A session can be ended regardless of when it began, and stays ended even once the list has no trace of it.
func TestEndedSessionsStayEnded(t *testing.T) {
	ctx := t.Context()
	n, id := consensustest.SingleNodeWithIdentity(t, "a")
	good := func(what string, s *sessions.Session, want bool) {
		t.Helper()
		if _, _, err := n.Session(s.String()); (err == nil) != want || err != nil && !errors.Is(err, sessions.ErrEnded) {
			t.Errorf("%s: %v", what, err)
		}
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	listed, late, lost := consensustest.Session(t, n, id, "ada"), consensustest.Session(t, n, id, "bob"), consensustest.Session(t, n, id, "eve")
	check(n.ReplicateSession(ctx, listed.Grant))
	for what, s := range map[string]*sessions.Session{"listed": listed, "not listed yet": late, "not listed either": lost} {
		good(what, s, true)
	}
	check(n.ReplicateLateSession(ctx, late.Grant))
	if all := n.Sessions(); len(all) != 2 {
		t.Errorf("listed are %+v", all)
	}
	check(n.EndSession(ctx, listed.Grant, "root"))
	good("ended", listed, false)
	good("another one", late, true)
	check(n.Post(ctx, n.Document("session", listed.ID), nil, "")) // as a member does whose clock is ahead
	good("ended and forgotten", listed, false)
	good("another one, once that is forgotten", late, true)
	good("never listed, and something was ended since", lost, false)
	if err := n.ReplicateLateSession(ctx, lost.Grant); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("it is listed after all: %v", err)
	}
	unknown := consensustest.Session(t, n, id, "ada")
	good("it began after that", unknown, true)
	check(n.EndUnreplicatedSessions(ctx, "root"))
	good("all unknown sessions were ended", unknown, false)
	good("a listed one", late, true)
	if left := n.Documents("session"); len(left) != 1 {
		t.Errorf("the list has %d documents", len(left))
	}
}

// However often a user logs in, he fills his own part of the list alone.
func TestManyLoginsOfOneUser(t *testing.T) {
	ctx := t.Context()
	n, id := consensustest.SingleNodeWithIdentity(t, "a")
	other := consensustest.Session(t, n, id, "ada")
	if err := n.ReplicateSession(ctx, other.Grant); err != nil {
		t.Fatal(err)
	}
	const most = 3
	var last *sessions.Session
	for range 50 {
		last = consensustest.Session(t, n, id, "eve")
		if err := n.ReplicateSession(ctx, last.Grant); err != nil {
			t.Fatal(err)
		}
		if err := n.LimitSessions(ctx, "eve", most); err != nil {
			t.Fatal(err)
		}
	}
	if all := n.Sessions(); len(all) != most+1 {
		t.Errorf("%d sessions go on", len(all))
	}
	if all := n.Documents("session"); len(all) > 40 {
		t.Errorf("the list has %d documents", len(all))
	}
	for _, s := range []*sessions.Session{other, last} {
		if _, _, err := n.Session(s.String()); err != nil {
			t.Errorf("%s: %v", s.User, err)
		}
	}
}
