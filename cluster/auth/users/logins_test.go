package users

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func alone(t *testing.T) *Users {
	t.Helper()
	return on(t, consensustest.SingleNode(t, "a"))
}

func on(t *testing.T, n *consensus.Node) *Users {
	t.Helper()
	events := audit.OpenPatient(filepath.Join(t.TempDir(), "events.jsonl"), "a", audit.Limits{})
	t.Cleanup(func() { events.Close() })
	return New(n, strings.Repeat("ab", 32), operations.NewLog("a", events, eventqueue.New(zap.NewNop()), zap.NewNop()))
}

// A level 1 token has no key. It is valid for requests, and a user who logs in with it gets instructions.
func TestTokensThatBeginNoSession(t *testing.T) {
	s := alone(t)
	old, u := auth.NewToken(s.caFingerprint, "ada", auth.Operator, time.Now().Unix())
	u.Key = ""
	if err := s.change(t.Context(), auth.Change{Add: &u}); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Who(old.String()); err != nil {
		t.Errorf("a request: %v", err)
	}
	if _, own, err := s.ProveToken(old.String()); own != nil || !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "`pollux user renew ada`") {
		t.Errorf("a login: %v", err)
	}
	renewed, _, err := s.Renew(t.Context(), "ada", time.Time{}, time.Hour, "")
	if err != nil {
		t.Fatal(err)
	}
	if u, own, err := s.ProveToken(renewed.String()); err != nil || u.Name != "ada" || own == nil {
		t.Errorf("a login once it was renewed: %+v %v", u, err)
	}
	if _, _, err := s.ProveToken(old.String() + "x"); !errors.Is(err, auth.ErrToken) {
		t.Errorf("a token that is none: %v", err)
	}
}
