package member

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/net/rpc"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
)

// decidedThrough has users made through a member that does not lead: by root there, and by ada. The leader's event log knows both.
func decidedThrough(t *testing.T, a, b *machine, ada func(*machine) *console.Client) {
	t.Helper()
	ctx, n := t.Context(), 0
	a.eventually("the leader's event log has the operations of the other member", func() bool {
		s, err := a.client.Status(ctx)
		if err != nil {
			return false
		}
		leader, other := a, b
		if s.Leader == "b" {
			leader, other = b, a
		}
		n++
		logged := func(name, actor string, claim any) bool {
			events, err := leader.client.Events(ctx, 1000, "")
			return err == nil && slices.ContainsFunc(events, func(e console.Event) bool {
				return e.Kind == "operator-order" && e.Actor == actor && e.Detail["what"] == "add a user" && e.Detail["name"] == name &&
					e.Detail["role"] == "administrator" && e.Detail["member"] == other.cfg.Name && e.Detail["operator"] == claim
			})
		}
		byRoot, byAda := fmt.Sprint("root", n), fmt.Sprint("ada", n)
		if _, err := other.client.AddUser(ctx, console.AddUserRequest{Name: byRoot, Role: auth.Administrator, Operator: "eve"}); err != nil {
			t.Fatal(err)
		}
		if _, err := ada(other).AddUser(ctx, console.AddUserRequest{Name: byAda, Role: auth.Administrator}); err != nil {
			t.Fatal(err)
		}
		for range 100 { // they are written beside the answers, if the leader is still the same
			if logged(byRoot, "member:"+other.cfg.Name, "eve") && logged(byAda, "user:ada", nil) {
				return true
			}
			time.Sleep(20 * time.Millisecond)
		}
		return false
	})
}

// passedOn sends b operations that a has to carry out. A user's name counts in a's event log only if that user's token
// was shown to b.
func passedOn(t *testing.T, a, b *machine, ada, vera *console.Client, viewer string) {
	t.Helper()
	ctx := t.Context()
	s := spec()
	s.Cmdline = "db_password=hunter2"
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "h", Spec: s, Start: true, Operator: "root"}); err != nil {
		t.Fatal(err)
	}
	b.eventually("h runs on a", func() bool {
		g, err := b.client.Guest(ctx, "h")
		return err == nil && g.Primary == "a" && len(g.Processes) > 0
	})
	for c, sees := range map[*console.Client]bool{b.client: true, ada: true, vera: false} {
		status, err := c.Status(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if text := fmt.Sprintf("%+v", status); strings.Contains(text, "hunter2") != sees || !strings.Contains(text, "Cmdline:") {
			t.Errorf("the password is visible: %v, wanted %v", !sees, sees)
		}
	}
	logged := func(operationKind, actor, claim string) bool {
		events, err := a.client.Events(ctx, 1000, "h")
		return err == nil && slices.ContainsFunc(events, func(e console.Event) bool {
			claimedOperator, _ := e.Detail["operator"].(string)
			return e.Kind == "operator-order" && e.Detail["what"] == operationKind && e.Actor == actor && e.Detail["member"] == "b" && claimedOperator == claim
		})
	}
	// Whether the guest can follow is not the question.
	_, _ = ada.Reset(ctx, "h", console.ResetRequest{})
	_, _ = b.client.Reset(ctx, "h", console.ResetRequest{Operator: "root"})
	if !logged("reset", "user:ada", "") || !logged("reset", "member:b", "root") {
		t.Error("a's event log does not record who requested a reset")
	}
	// Her operation can be traced from b's log into a's, and both record where it came from.
	ofAda := func(m *machine, kind string) map[string]any {
		events, _ := m.client.Events(ctx, 1000, "h")
		for _, e := range events {
			if e.Kind == kind && e.Actor == "user:ada" && e.Detail["what"] == "reset" {
				return e.Detail
			}
		}
		return nil
	}
	b.eventually("her operation has an outcome", func() bool { return ofAda(b, "order-outcome") != nil })
	given := ofAda(b, "operator-order")
	for _, d := range []map[string]any{ofAda(a, "operator-order"), ofAda(b, "order-outcome")} {
		if address, _ := d["address"].(string); given["order_id"] == nil || d["order_id"] != given["order_id"] || !strings.HasPrefix(address, "127.") {
			t.Errorf("the operation is %v, and another of its records %v", given, d)
		}
	}
	// A caller that has b's key and claims to be ada.
	id, err := pki.Load(b.cfg.PKIDir())
	if err != nil {
		t.Fatal(err)
	}
	thief := rpc.NewClient(id)
	defer thief.Close()
	sendOperation := func(operationKind map[string]any) error {
		var nothing struct{}
		return thief.Call(ctx, rpc.At("a", a.cfg.ClusterAddress), "order", operationKind, &nothing)
	}
	if err := sendOperation(map[string]any{"kind": "start", "guest": "h", "loss": "none", "operator": "user:ada", "signed": map[string]any{"user": "ada", "body": "e30=", "signature": "e30="}}); err != nil {
		t.Error(err)
	}
	if !logged("start", "member:b", "user:ada") || logged("start", "user:ada", "") {
		t.Error("a's event log accepts b's claim to act for ada")
	}
	// A caller that also has the token of vera, a viewer, can't accept a loss in her name.
	token, err := auth.ParseToken(viewer)
	if err != nil {
		t.Fatal(err)
	}
	by := func(to string) map[string]any {
		body := `{"from":"b","to":"` + to + `","call":"order","order":{"kind":"start","guest":"h","loss":"all","operator":"user:vera"}}`
		return map[string]any{"kind": "start", "guest": "h", "loss": "all", "operator": "user:vera", "signed": token.Sign("pollux order 1", []byte(body))}
	}
	if err := sendOperation(by("a")); err == nil || !strings.Contains(err.Error(), "the role of vera is viewer") {
		t.Errorf("an operation of a viewer: %v", err)
	}
	if err := sendOperation(by("c")); err != nil || !logged("start", "member:b", "user:vera") || logged("start", "user:vera", "") {
		t.Errorf("an operation that was signed for another host: %v", err)
	}
	for name, operationKind := range map[string]map[string]any{
		"an unknown operation": {"kind": "fly", "guest": "h"}, "no guest": {"kind": "stop", "guest": "../x"}, "nothing": {},
	} {
		if err := sendOperation(operationKind); err == nil {
			t.Errorf("%s is carried out", name)
		}
	}
}

// pairWithAPI are two hosts that users reach from outside.
func pairWithAPI(t *testing.T) (a, b *machine) {
	t.Helper()
	a = newMachine(t, "a")
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.cfg.APIAddress = freeAddress(t)
	a.start()
	b = joinAs(t, a, "b", "host", func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	b.eventually("b has caught up", func() bool {
		s, err := b.client.Status(t.Context())
		return err == nil && s.Leader != "" && len(s.Members) == 2
	})
	return a, b
}

// A user is made at one member and known at all, over restarts; what he does is in the event log under his name,
// and his secret is nowhere.
func TestUsers(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b := pairWithAPI(t)

	for name, bad := range map[string]console.AddUserRequest{
		"no role": {Name: "x"}, "a role that is none": {Name: "x", Role: "root"}, "no name": {Role: auth.Viewer}, "a path": {Name: "../x", Role: auth.Viewer},
	} {
		if _, err := a.client.AddUser(ctx, bad); !isCode(err, console.CodeInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	made := func(name string, role auth.Role) string {
		t.Helper()
		u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: name, Role: role, Operator: "root"})
		if err != nil || u.Token == "" {
			t.Fatalf("%+v %v", u, err)
		}
		return u.Token
	}
	if u, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Viewer, DryRun: true}); err != nil || u.Token != "" {
		t.Errorf("dry run: %+v %v", u, err)
	}
	admin, viewer := made("ada", auth.Administrator), made("vera", auth.Viewer)
	if _, err := a.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Viewer}); !isCode(err, console.CodeRefused) {
		t.Errorf("twice: %v", err)
	}

	as := func(m *machine, token string) *console.Client {
		t.Helper()
		c, err := console.NewUserClient(m.cfg.Name+"@"+m.cfg.APIAddress, token)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	b.eventually("b has caught up and knows both", func() bool {
		_, err := as(b, viewer).Status(ctx)
		return err == nil
	})
	ada := as(b, admin)
	if users, err := ada.Users(ctx); err != nil || len(users) != 2 || users[0].Name != "ada" || users[1].Role != auth.Viewer {
		t.Errorf("%+v %v", users, err)
	}
	if _, err := as(a, viewer).Create(ctx, console.CreateRequest{Name: "g", Spec: spec()}); !isCode(err, console.CodeForbidden) {
		t.Errorf("a viewer makes a guest: %v", err)
	}

	// Every kind of change, by a user who claims to be another. Whether it succeeds does not matter here: the request
	// is in the log.
	did := map[string]func() error{
		"create": func() error {
			_, err := ada.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Operator: "mallory"})
			return err
		},
		"start": func() error {
			_, err := ada.Start(ctx, "g", console.StartRequest{Operator: "mallory", Wait: console.Wait{WaitSeconds: limit.Seconds()}})
			return err
		},
		"stop": func() error {
			_, err := ada.Stop(ctx, "g", console.StopRequest{Force: true, Operator: "mallory", Wait: console.Wait{WaitSeconds: limit.Seconds()}})
			return err
		},
		"set-cpu": func() error {
			_, err := ada.SetCPU(ctx, "g", console.SetCPURequest{Operator: "mallory"})
			return err
		},
		"delete": func() error {
			_, err := ada.Delete(ctx, "g", console.DeleteRequest{Confirm: "g", Operator: "mallory"})
			return err
		},
		"add a user": func() error {
			_, err := ada.AddUser(ctx, console.AddUserRequest{Name: "bob", Role: auth.Operator, Operator: "mallory"})
			return err
		},
		"remove a user": func() error {
			_, err := ada.RemoveUser(ctx, "bob", console.RemoveUserRequest{Operator: "mallory"})
			return err
		},
	}
	for _, what := range []string{"create", "start", "stop", "set-cpu", "delete", "add a user", "remove a user"} {
		if err := did[what](); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
	events, err := as(b, admin).Events(ctx, 1000, "")
	if err != nil {
		t.Fatal(err)
	}
	for what := range did {
		if !slices.ContainsFunc(events, func(e console.Event) bool {
			return e.Kind == "operator-order" && e.Actor == "user:ada" && e.Detail["what"] == what
		}) {
			t.Errorf("%s is not in the event log under ada's name", what)
		}
	}
	for _, e := range events {
		if e.Actor == "mallory" {
			t.Errorf("the event log believes in mallory: %+v", e)
		}
	}
	passedOn(t, a, b, ada, as(b, viewer), viewer)
	decidedThrough(t, a, b, func(m *machine) *console.Client { return as(m, admin) })
	// A token that is renewed is good until the new one has arrived everywhere, and longer.
	if _, err := a.client.RenewUser(ctx, "nobody", console.RenewUserRequest{}); !isCode(err, console.CodeRefused) {
		t.Errorf("a new token for an unknown user: %v", err)
	}
	renewed, err := as(b, admin).RenewUser(ctx, "ada", console.RenewUserRequest{Expires: time.Now().Add(time.Hour)})
	if err != nil || renewed.Token == admin || renewed.Expires.IsZero() || time.Until(renewed.FormerUntil) < 6*24*time.Hour {
		t.Fatalf("%+v %v", renewed, err)
	}
	for _, token := range []string{admin, renewed.Token} {
		if _, err := as(b, token).Users(ctx); err != nil {
			t.Error(err)
		}
	}
	if s, err := b.client.Status(ctx); err != nil || slices.ContainsFunc(s.Alarms, func(a string) bool { return strings.Contains(a, "user ada") }) {
		t.Errorf("%+v %v", s, err)
	}
	// One that has ended is refused, with the reason, also in the log.
	brief, err := b.client.AddUser(ctx, console.AddUserRequest{Name: "brief", Role: auth.Administrator, Expires: time.Now().Add(2 * time.Second)})
	if err != nil {
		t.Fatal(err)
	}
	b.eventually("the token has ended", func() bool {
		_, err := as(b, brief.Token).Status(ctx)
		return isCode(err, console.CodeUnauthorized) && strings.Contains(err.Error(), "the token of user brief expired on")
	})
	if s, err := b.client.Status(ctx); err != nil || !slices.ContainsFunc(s.Alarms, func(a string) bool { return strings.Contains(a, "the token of user brief expired") }) {
		t.Errorf("%+v %v", s, err)
	}
	a.eventually("the rejection of vera is in a's event log", func() bool {
		events, err := a.client.Events(ctx, 1000, "")
		return err == nil && slices.ContainsFunc(events, func(e console.Event) bool {
			return e.Kind == "access" && e.Actor == "user:vera" && strings.Contains(e.Detail["reason"].(string), "viewer")
		})
	})

	// A restart loses no user, and a removed user stays removed.
	if _, err := b.client.RemoveUser(ctx, "vera", console.RemoveUserRequest{Operator: "root"}); err != nil {
		t.Fatal(err)
	}
	a.stop()
	a.start()
	a.eventually("a knows ada again", func() bool {
		_, err := as(a, admin).Status(ctx)
		return err == nil
	})
	if _, err := as(a, viewer).Status(ctx); !isCode(err, console.CodeUnauthorized) {
		t.Errorf("a removed user: %v", err)
	}
	for _, m := range []*machine{a, b} {
		if err := filepath.WalkDir(m.cfg.StateDir, func(path string, e os.DirEntry, err error) error {
			if err == nil && !e.Type().IsRegular() {
				return nil
			}
			var content []byte
			if err == nil {
				content, err = os.ReadFile(path)
			}
			if errors.Is(err, fs.ErrNotExist) {
				return nil // files come and go
			}
			if err != nil {
				return err
			}
			if strings.Contains(string(content), admin[len(admin)-40:]) {
				t.Errorf("%s holds a token", path)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	}
}
