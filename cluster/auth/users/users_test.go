package users

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A user is known by each of his tokens for as long as it is good, and each step is in the event log with no secret.
func TestUsersComeAndGo(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	events := audit.OpenPatient(path, "a", audit.Limits{})
	defer events.Close()
	s := New(consensustest.SingleNode(t, "a"), strings.Repeat("ab", 32), operations.NewLog("a", events, eventqueue.New(zap.NewNop()), zap.NewNop()))
	ctx, never := t.Context(), time.Time{}

	first, u, err := s.Add(ctx, "ada", auth.Operator, never, "ann")
	if err != nil || u.Name != "ada" || u.Role != auth.Operator {
		t.Fatalf("%+v, %v", u, err)
	}
	second, _, err := s.Renew(ctx, "ada", time.Now().Add(time.Hour), time.Hour, "")
	if err != nil {
		t.Fatal(err)
	}
	for name, token := range map[string]auth.Token{"the first": first, "the second": second} {
		if u, err := s.Who(token.String()); err != nil || u.Name != "ada" {
			t.Errorf("%s token: %+v, %v", name, u, err)
		}
	}

	for what, err := range map[string]error{
		"a user twice":               s.CheckAdd("ada", auth.Viewer, never),
		"a bad name":                 s.CheckAdd("a b", auth.Viewer, never),
		"unknown role":               s.CheckAdd("bob", "king", never),
		"a token that has ended":     s.CheckAdd("bob", auth.Viewer, time.Now().Add(-time.Hour)),
		"a token for ages":           s.CheckAdd("bob", auth.Viewer, time.Now().Add(2*maxTokenLifetime)),
		"renewal of an unknown user": errorOf(s.CheckRenew("bob", never, 0)),
		"a long overlap":             errorOf(s.CheckRenew("ada", never, MaxOverlap+1)),
		"removal of an unknown user": s.Remove(ctx, "bob", "ann"),
	} {
		if !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: %v", what, err)
		}
	}

	if err := s.Remove(ctx, "ada", "ann"); err != nil || len(s.List()) != 0 {
		t.Errorf("%v are left (%v)", s.List(), err)
	}
	if _, err := s.Who(second.String()); !errors.Is(err, auth.ErrToken) {
		t.Errorf("the token of a removed user: %v", err)
	}

	var operations []string
	for e, err := range audit.Read(path, audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		what, _ := e.Detail["what"].(string)
		operations = append(operations, e.Actor+": "+what)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range []auth.Token{first, second} {
		if secret := strings.TrimPrefix(token.String(), "pollux-api1."); strings.Contains(string(text), secret) {
			t.Error("the event log has a token")
		}
	}
	if got, want := strings.Join(operations, ", "), "ann: add a user, operator: renew a user's token, ann: remove a user"; got != want {
		t.Errorf("the event log has %q, want %q", got, want)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestAnExternalAdministratorKeepsTheRole(t *testing.T) {
	s := alone(t)
	ctx := context.WithValue(t.Context(), auth.CallerKey{}, auth.User{Name: "ada", Role: auth.Administrator})
	if err := s.CheckShadow(ctx, "ada", auth.Viewer); !errors.Is(err, errdefs.ErrRefused) {
		t.Errorf("a local viewer hides the only administrator: %v", err)
	}
	if _, _, err := s.Add(t.Context(), "bob", auth.Administrator, time.Time{}, ""); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.CheckShadow(ctx, "ada", auth.Viewer), s.Remove(ctx, "bob", "")); err != nil {
		t.Errorf("another administrator remains: %v", err)
	}
}
