package users

import (
	"errors"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// What began or ended while there was no majority is in the list of all members as soon as there is one, and ends like everything else there.
func TestSessionsOfATimeWithoutMajority(t *testing.T) {
	ctx := t.Context()
	n, id := consensustest.SingleNodeWithIdentity(t, "a")
	s := on(t, n)
	begins := func(user string) *sessions.Session { return consensustest.Session(t, n, id, user) }
	good := func(session *sessions.Session) bool {
		_, _, err := s.Session(session.String())
		if err != nil && !errors.Is(err, sessions.ErrEnded) {
			t.Error(err)
		}
		return err == nil
	}
	report := func() {
		t.Helper()
		if err := s.CommitPending(ctx); err != nil {
			t.Fatal(err)
		}
	}
	ada, bob := begins("ada"), begins("bob")
	if !good(ada) || !good(bob) || len(s.Sessions()) != 0 {
		t.Fatalf("they are good: %v, %v; listed: %v", good(ada), good(bob), s.Sessions())
	}
	fewer := n.PermissionsReduced()
	s.EndLocally(bob.Grant)
	<-fewer // open pages end
	if good(bob) {
		t.Error("bob has logged out, and goes on")
	}
	report()
	if all := s.Sessions(); len(all) != 1 || all[0].User != "ada" || len(s.pending.list()) != 0 {
		t.Errorf("listed: %+v, pending: %+v", all, s.pending.list())
	}
	if good(bob) || !good(ada) {
		t.Errorf("bob is in: %v, ada is in: %v", good(bob), good(ada))
	}
	eve := begins("eve")
	if _, err := s.EndSessions(ctx, "eve", "", "root"); !errors.Is(err, errdefs.ErrRefused) || good(eve) {
		t.Errorf("eve's were ended before anybody knew of them, and she is in: %v %v", good(eve), err)
	}
	if all, err := s.EndSessions(ctx, "ada", "", "root"); err != nil || len(all) != 1 || good(ada) {
		t.Errorf("ada's were ended: %+v %v", all, err)
	}
	report()
	if all := s.Sessions(); len(all) != 0 {
		t.Errorf("they are back: %+v", all)
	}
}
