package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/host/qga"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/release"
)

func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"pollux": main})
}

func TestScripts(t *testing.T) {
	testscript.Run(t, testscript.Params{
		Dir: "testdata/script",
		Setup: func(e *testscript.Env) error {
			// A socket's path is limited to 107 bytes, and scripts may work in deep directories.
			dir, err := os.MkdirTemp("", "pollux")
			if err != nil {
				return err
			}
			e.Defer(func() { os.RemoveAll(dir) })
			e.Setenv(socketVariable, filepath.Join(dir, "s"))
			e.Setenv(noticeVariable, "off") // scripts expect an empty stderr, however slow the machine is
			e.Setenv("SUDO_USER", "alice")
			return nil
		},
		Cmds: map[string]func(ts *testscript.TestScript, neg bool, args []string){
			"daemon": serveDaemon,
			"exits":  checkExit,
			"log":    writeLog,
		},
	})
}

// checkExit is the command `exits CODE COMMAND...`: it runs the command, which must end with that code.
func checkExit(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND [ARG...]")
	}
	err := ts.Exec(args[1], args[2:]...)
	got := "exit status 0"
	if err != nil {
		got = err.Error()
	}
	if !strings.Contains(got, "exit status "+args[0]) {
		ts.Fatalf("%s: %s, wanted exit status %s", strings.Join(args[1:], " "), got, args[0])
	}
}

// serveDaemon is the command `daemon`: from then on a daemon answers as the real one would, from a small cluster that
// never changes. It logs the requests that it accepts to requests.txt.
func serveDaemon(ts *testscript.TestScript, _ bool, _ []string) {
	l, err := net.Listen("unix", ts.Getenv(socketVariable))
	ts.Check(err)
	log := ts.MkAbs("requests.txt")
	mux := http.NewServeMux()
	answer := func(w http.ResponseWriter, v any) {
		if e, ok := v.(*console.Error); ok {
			w.WriteHeader(e.Code.HTTPStatus())
		}
		json.NewEncoder(w).Encode(v)
	}
	guest := console.Guest{
		Name: "ledger", Desired: raftstate.DesiredRunning, Mode: raftstate.Protected, Term: 7, Primary: "a", Replica: "b", State: "protected",
		Spec: raftstate.Spec{Hosts: []string{"a", "b"}, Kernel: "builtin:ledger", MemoryBytes: 64 << 20, CPUs: 1},
	}
	solo := guest
	guest.Tags, guest.Note = []string{"books"}, "ask Ada\nor Ben"
	solo.Name, solo.State, solo.Mode, solo.Replica, solo.Detail = "lonely", "solo", raftstate.Solo, "", "waits for host b"
	find := func(r *http.Request) any {
		switch name := r.PathValue("name"); name {
		case "ledger":
			return guest
		case "lonely":
			return solo
		default:
			return &console.Error{Code: console.CodeNoSuchGuest, Message: errdefs.NoGuest(name).Error(), UnknownGuest: name}
		}
	}
	mux.HandleFunc("GET /api/v1/alarms/causes", func(w http.ResponseWriter, _ *http.Request) {
		silent := alarms.New(alarms.Alarm{Code: alarms.VoterSilent, Host: "b", Text: "b does not answer"})
		suffers := func(guest string) alarms.Alarm {
			return alarms.New(alarms.Alarm{Code: alarms.GuestNotProtected, Guest: guest, Because: silent.ID})
		}
		answer(w, alarms.ByCause([]alarms.Alarm{silent, suffers("ledger"), suffers("lonely")}))
	})
	mux.HandleFunc("GET /api/v1/status", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("If-None-Match") == `W/"0123"` {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		status := console.ClusterStatus{
			Host: "a", Role: "host", Cluster: "c1", Leader: "w", Quorum: console.Quorum{Voters: 3, Reachable: 3, Needed: 2, Tolerates: 1, Healthy: true},
			Level: 1, Behind: []string{"b", "w"},
			Members: []console.Member{
				{Name: "a", Role: "host", State: "alive", Voter: true, Address: "10.0.0.1:7700"},
				{Name: "b", Role: "host", State: "alive", Voter: true, Address: "10.0.0.2:7700"},
				{Name: "w", Role: "witness", State: "alive", Voter: true, Leader: true, Address: "10.0.0.3:7700"},
			},
			Guests: []console.Guest{guest, solo}, AtRisk: []string{"lonely"}, Alarms: []string{"lonely is not protected"},
		}
		q, err := console.ParseStatusQuery(r.URL.Query())
		if err == nil {
			err = q.Select(&status)
		}
		if err != nil {
			answer(w, err)
			return
		}
		answer(w, status)
	})
	mux.HandleFunc("GET /api/v1/guests", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, []console.Guest{guest, solo})
	})
	mux.HandleFunc("GET /api/v1/guests/{name}", func(w http.ResponseWriter, r *http.Request) { answer(w, find(r)) })
	mux.HandleFunc("GET /api/v1/history", func(w http.ResponseWriter, r *http.Request) {
		for _, e := range []console.Event{
			{Seq: 1, Time: time.Date(2025, 1, 2, 3, 4, 5, 0, time.UTC), Host: "a", Kind: "start", Guest: "ledger", Term: 1, Actor: "alice"},
			{Seq: 2, Time: time.Date(2025, 1, 2, 3, 4, 6, 0, time.UTC), Host: "a", Kind: "protect", Guest: "ledger", Term: 2, Detail: map[string]any{"replica": "b"}},
		} {
			if kind := r.URL.Query().Get("kind"); kind == "" || kind == e.Kind {
				json.NewEncoder(w).Encode(e)
			}
		}
		fmt.Fprintln(w, `{"end":{}}`)
	})
	mux.HandleFunc("POST /api/v1/members/nobody/maintenance", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, &console.Error{Code: console.CodeRefused, Message: errdefs.NoMember("nobody").Error(), UnknownMember: "nobody"})
	})
	note := func(w http.ResponseWriter, r *http.Request) {
		var body map[string]any
		json.NewDecoder(r.Body).Decode(&body)
		b, _ := json.Marshal(body)
		f, err := os.OpenFile(log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
		if err == nil {
			f.WriteString(r.Method + " " + strings.TrimPrefix(r.URL.Path, "/api/v1/") + " " + string(b) + "\n")
			f.Close()
		}
		switch {
		case r.URL.Path == "/api/v1/guests":
			answer(w, guest)
		case r.URL.Path == "/api/v1/guest-orders":
			out, codes := console.Several{}, map[any]console.Code{"lonely": console.CodeUnprotected, "nobody": console.CodeNoSuchGuest}
			names, _ := cmp.Or(body["guests"], body["confirm"]).([]any)
			for _, name := range names {
				o := console.GuestOutcome{Guest: name.(string), State: "protected", Primary: "b"}
				if code := codes[name]; code != "" {
					o = console.GuestOutcome{Guest: o.Guest, Error: console.Errorf(code, "it is %s", code)}
				}
				out.Guests = append(out.Guests, o)
			}
			answer(w, out)
		case strings.HasSuffix(r.URL.Path, "/maintenance-window"):
			answer(w, console.PlannedMaintenance{Host: "b"})
		case r.URL.Path == "/api/v1/qualifications":
			answer(w, struct{}{})
		case r.URL.Path == "/api/v1/users/nobody/renew":
			answer(w, console.Errorf(console.CodeNoSuchGuest, "there is no user nobody"))
		case r.URL.Path == "/api/v1/users" && body["password"] != nil:
			answer(w, console.NewUser{User: console.User{Name: "ada", Role: "administrator", Logins: []string{console.LoginPassword}}})
		case r.URL.Path == "/api/v1/users", r.URL.Path == "/api/v1/users/jane/renew":
			answer(w, console.NewUser{User: console.User{Name: "jane", Role: "operator"}, Token: "secret-token"})
		case r.URL.Path == "/api/v1/certificates/renew":
			answer(w, console.MemberCertificate{Name: "a", CertificateTimes: console.CertificateTimes{Serial: "47", NotAfter: time.Date(2035, 1, 2, 3, 4, 5, 0, time.UTC)}})
		case strings.HasSuffix(r.URL.Path, "/replace"):
			moves := []console.GuestMove{{Guest: "ledger", Hosts: []string{"a", "c"}, Step: "gets its copy on c", Done: true}, {Guest: "lonely", Step: "is mirrored to c", Problem: "only b has its current copy"}}
			if body["by"] == "c" {
				moves = moves[:1]
			}
			out := console.Replacement{Old: "b", New: "c", Guests: moves, Removed: body["dry_run"] != true && len(moves) == 1}
			if !out.Removed {
				out.Problem = "1 of its guests still need it"
			}
			answer(w, out)
		case strings.HasPrefix(r.URL.Path, "/api/v1/members/"):
			answer(w, console.Member{Name: "b", Role: "host"})
		case r.URL.Path == "/api/v1/users/ada/codes":
			answer(w, console.Codes{Name: "ada", URI: map[bool]string{true: "", false: "otpauth://totp/Pollux:ada?secret=GEZDGNBV"}[body["off"] == true]})
		case r.URL.Path == "/api/v1/users/ada/logout":
			answer(w, []console.UserSession{{ID: "s1", User: "ada"}})
		case r.URL.Path == "/api/v1/users/ada/password":
			answer(w, console.User{Name: "ada", Role: "administrator"})
		case r.URL.Path == "/api/v1/users/jane":
			answer(w, console.User{Name: "jane", Role: "operator"})
		case r.URL.Path == "/api/v1/tokens":
			answer(w, console.Token{Token: "secret-token", Name: "b", Role: "host"})
		case r.PathValue("verb") == "agent" && r.PathValue("name") == "lonely":
			answer(w, console.Errorf(console.CodeUnavailable, "%v", qga.ErrNoAgent))
		case r.PathValue("verb") == "agent":
			agentReply := map[any]string{"info": `{"id":"debian","pretty-name":"Debian GNU/Linux"}`, "freeze": "3"}[body["command"]]
			answer(w, console.AgentAnswer{Guest: r.PathValue("name"), Command: body["command"].(string), Answer: json.RawMessage(cmp.Or(agentReply, "{}"))})
		case r.PathValue("verb") == "switchover" && r.PathValue("name") == "lonely":
			answer(w, console.Errorf(console.CodeUnprotected, "guest lonely has no replica to switch over to"))
		default:
			answer(w, find(r))
		}
	}
	mux.HandleFunc("POST /api/v1/guests", note)
	mux.HandleFunc("POST /api/v1/tokens", note)
	mux.HandleFunc("POST /api/v1/guest-orders", note)
	mux.HandleFunc("POST /api/v1/members/{name}/maintenance-window", note)
	mux.HandleFunc("POST /api/v1/members/{name}/replace", note)
	mux.HandleFunc("POST /api/v1/qualifications", note)
	mux.HandleFunc("GET /api/v1/users", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, []console.User{{Name: "jane", Role: "operator", Created: time.Unix(0, 0)}, {Name: "vera", Role: "viewer", Created: time.Unix(0, 0)}})
	})
	mux.HandleFunc("POST /api/v1/users", note)
	mux.HandleFunc("POST /api/v1/users/{user}/{verb}", note)
	mux.HandleFunc("GET /api/v1/sessions", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, []console.UserSession{{ID: "s1", User: "ada", Way: "password", From: "10.0.0.9", At: "a"}})
	})
	mux.HandleFunc("GET /api/v1/certificates", func(w http.ResponseWriter, _ *http.Request) {
		until := time.Date(2035, 1, 2, 3, 4, 5, 0, time.UTC)
		answer(w, console.Certificates{CA: console.CertificateTimes{Serial: "1", NotAfter: until.AddDate(20, 0, 0)}, Members: []console.MemberCertificate{
			{Name: "a", CertificateTimes: console.CertificateTimes{Serial: "46", NotAfter: until}, Issuer: true},
		}})
	})
	mux.HandleFunc("POST /api/v1/certificates/renew", note)
	mux.HandleFunc("DELETE /api/v1/users/{user}", note)
	mux.HandleFunc("DELETE /api/v1/members/{member}", note)
	mux.HandleFunc("POST /api/v1/guests/{name}/{verb}", note)
	mux.HandleFunc("DELETE /api/v1/guests/{name}", note)
	server := &http.Server{Handler: mux}
	go server.Serve(l)
	ts.Defer(func() { server.Shutdown(context.Background()) })
}

func TestModuleVersion(t *testing.T) {
	dev := release.Latest().Number + "+0.dev"
	for version, want := range map[string]string{"v1.2.3": "v1.2.3", "v0.0.0-20261221070000-bb233d4aabbc": dev + ".20261221070000.gbb233d4aabbc", "(devel)": dev, "": dev} {
		if got := moduleVersion(&debug.BuildInfo{Main: debug.Module{Version: version}}, true); got != want {
			t.Errorf("%q: %q, want %q", version, got, want)
		}
	}
	if got := moduleVersion(nil, false); got != dev {
		t.Errorf("without build information: %q", got)
	}
}
