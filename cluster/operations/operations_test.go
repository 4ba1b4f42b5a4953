package operations

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// An operation that waits for the event log is rejected while the log can't be written. One that does not wait is
// recorded once the log is available.
func TestOperationsAreRecorded(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "later")
	path := filepath.Join(dir, "events.jsonl")
	events := audit.OpenPatient(path, "a", audit.Limits{})
	defer events.Close()
	r := eventqueue.New(zap.NewNop())
	l := NewLog("a", events, r, zap.NewNop())

	if err := l.Record(t.Context(), "ann", "g", "reset", nil); err == nil {
		t.Error("an operation that is not recorded may be carried out")
	}
	l.RecordAnyway(t.Context(), "", "g", "stop", map[string]any{"force": true})
	thief := Requester{member: "b", claimedOperator: "user:ada"}
	if err := l.RecordFor(t.Context(), thief, "g", "switchover", map[string]any{}, true); err == nil {
		t.Error("another member's operation that is not recorded may be carried out")
	}
	if err := l.RecordFor(t.Context(), thief, "g", "protect", map[string]any{}, false); err != nil {
		t.Errorf("an operation that does not wait: %v", err)
	}

	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := l.RecordFor(t.Context(), Requester{member: "b", user: "ada", claimedOperator: "eve"}, "g", "reset", map[string]any{}, true); err != nil {
		t.Error(err)
	}
	ended, end := context.WithCancel(t.Context())
	end()
	r.Run(ended, events, nil) // writes what waits, and returns

	want := []struct{ what, actor, member, operator string }{
		{"reset", "user:ada", "b", ""}, {"stop", "operator", "", ""}, {"protect", "member:b", "b", "user:ada"},
	}
	i := 0
	for e, err := range audit.Read(path, audit.Filter{}) {
		if err != nil || i == len(want) {
			t.Fatalf("event %d: %+v, %v", i, e, err)
		}
		member, _ := e.Detail["member"].(string)
		operator, _ := e.Detail["operator"].(string)
		if w := want[i]; e.Kind != audit.Operator || e.Guest != "g" || e.Detail["what"] != w.what || e.Actor != w.actor || member != w.member || operator != w.operator {
			t.Errorf("event %d is %+v, want %+v", i, e, w)
		}
		i++
	}
	if i != len(want) {
		t.Errorf("%d events, want %d", i, len(want))
	}
}

// A signature is valid for one operation, on one route, by a user who may request it.
func TestWhoHasSignedAnOperation(t *testing.T) {
	type operation struct{ Kind, Operator string }
	type signedOperation struct { // as 0.3.0 declares its calls
		operation
		Signed *auth.Signed `json:"signed,omitempty"`
	}
	token, ada := auth.NewToken("", "ada", auth.Operator, 1)
	users := auth.Table{Users: map[string]auth.User{"ada": ada}}
	signedBy := func(purpose string, s auth.Signed) (auth.User, error) { return users.Open(purpose, s, time.Now()) }
	of := func(member string) *Signatures {
		return NewSignatures(member, signedBy, eventqueue.New(zap.NewNop()), zap.NewNop())
	}
	sign := func(ctx context.Context, to, call string, o operation) *auth.Signed {
		var sent signedOperation
		err := Call[operation]{Name: call}.Send(ctx, of("b"), func(_ context.Context, _, _ string, request, reply any) error {
			body, _ := json.Marshal(request)
			return json.Unmarshal(body, reply)
		}, to, o, &sent)
		if err != nil || sent.operation != o {
			t.Fatalf("sent %+v: %v", sent, err)
		}
		return sent.Signed
	}
	if sign(t.Context(), "a", "order", operation{}) != nil {
		t.Error("an operation that no user has requested is signed")
	}
	request := auth.WithSigner(t.Context(), token)
	reset := operation{"reset", "user:ada"}
	good := sign(request, "a", "order", reset)
	if want := `{"from":"b","to":"a","call":"order","order":{"Kind":"reset","Operator":"user:ada"}}`; string(good.Body) != want {
		t.Errorf("signed %s, want %s", good.Body, want)
	}
	forged := *good
	forged.Body = append([]byte(" "), forged.Body...)
	for _, c := range []struct {
		what      string
		from      string
		signature *auth.Signed
		may       auth.Role
		actor     string
		refused   bool
	}{
		{"signed", "b", good, auth.Operator, "user:ada", false},
		{"not signed", "b", nil, auth.Operator, "member:b", false},
		{"signed for another host", "b", sign(request, "c", "order", reset), auth.Operator, "member:b", false},
		{"signed for another call", "b", sign(request, "a", "agent", reset), auth.Operator, "member:b", false},
		{"passed on by another member", "w", good, auth.Operator, "member:w", false},
		{"changed after it was signed", "b", &forged, auth.Operator, "member:b", false},
		{"signed by who may not", "b", good, auth.Administrator, "", true},
	} {
		body, _ := json.Marshal(signedOperation{operation{"start", "user:ada"}, c.signature})
		came, g, err := Call[operation]{"order", func(operation) []auth.Role { return []auth.Role{c.may} }}.Receive(of("a"), pki.Peer{Name: c.from}, body)
		switch {
		case c.refused:
			if !errors.Is(err, errdefs.ErrRefused) {
				t.Errorf("%s: %v", c.what, err)
			}
		case err != nil || g.Actor() != c.actor:
			t.Errorf("%s: given by %s, want %s (%v)", c.what, g.Actor(), c.actor, err)
		case came.Kind != map[bool]string{true: "reset", false: "start"}[g.user != ""]:
			t.Errorf("%s: %s is carried out", c.what, came.Kind)
		}
	}
}

// A leader that is deposed while it submits a planned operation does not report it as failed, because the next leader
// may commit it.
func TestOutcomesOfPlannedOperations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	events := audit.OpenPatient(path, "a", audit.Limits{})
	defer events.Close()
	r := eventqueue.New(zap.NewNop())
	l := NewLog("a", events, r, zap.NewNop())
	for _, end := range []error{nil, consensus.ErrNoQuorum, fmt.Errorf("%w: leadership lost", consensus.ErrUnknown), errdefs.ErrTimeout} {
		if err := l.RunPlanned(t.Context(), "ada", "maintenance of a host begins", map[string]any{}, Begun, func(context.Context) error { return end }); !errors.Is(err, end) {
			t.Errorf("%v, want %v", err, end)
		}
	}
	ended, end := context.WithCancel(t.Context())
	end()
	r.Run(ended, events, nil) // writes what waits, and returns

	var got []any
	for e, err := range audit.Read(path, audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		if e.Kind == audit.OrderOutcome {
			got = append(got, e.Detail["outcome"])
		}
	}
	if want := []any{Begun, Failed, Unknown, Unknown}; !slices.Equal(got, want) {
		t.Errorf("the outcomes are %v, want %v", got, want)
	}
}
