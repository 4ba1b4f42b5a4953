package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// requests are all that can be asked with a body.
func requests() map[string]func(*http.Request) (any, error) {
	return map[string]func(*http.Request) (any, error){
		"create": decode[console.CreateRequest], "start": decode[console.StartRequest], "stop": decode[console.StopRequest], "delete": decode[console.DeleteRequest],
		"switchover": decode[console.SwitchoverRequest], "protect": decode[console.ProtectRequest], "reset": decode[console.ResetRequest], "fault": decode[console.FaultRequest], "dump": decode[console.DumpRequest],
		"agent": decode[console.AgentRequest], "balloon": decode[console.BalloonRequest], "cpu": decode[console.SetCPURequest], "slow": decode[console.SetSlowRequest], "mode": decode[console.SetModeRequest], "panic": decode[console.SetPanicRequest], "switch": decode[console.SetSwitchControlRequest], "cdrom": decode[console.SetCDROMRequest], "host-shutdown": decode[console.HostShutdownRequest], "stop-timeout": decode[console.SetStopRequest], "start-after": decode[console.SetStartAfterRequest], "hosts": decode[console.SetHostsRequest], "replace": decode[console.ReplaceMemberRequest], "token": decode[console.TokenRequest],
		"remove": decode[console.RemoveMemberRequest], "user": decode[console.AddUserRequest], "remove user": decode[console.RemoveUserRequest], "password": decode[console.SetPasswordRequest], "own password": decode[console.ChangePasswordRequest], "codes": decode[console.SetCodesRequest], "log out": decode[console.EndSessionsRequest], "log in": decode[console.LoginRequest], "renew": decode[console.RenewRequest], "copy": decode[console.ConfirmCopyRequest],
	}
}

func decode[T any](r *http.Request) (any, error) { return read[T](r) }

// A user's request is attributed to that user, whatever it claims. An unparsable request is refused as such, and a
// parsable one survives a round trip unchanged.
func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"name":"g","spec":{"hosts":["a","b"],"kernel":"k","memory_bytes":4096,"cpus":1,"disks":[{"size_bytes":512}],"nets":[{"mac":"52:54:00:12:34:56","bridge":"lan"}]},"start":true}`))
	f.Add([]byte(`{"host":"b","accept_loss":"all","hosts_off":["a"],"confirm":"g","operator":"root","wait_seconds":-1}`))
	f.Add([]byte(`{"force":true,"timeout_seconds":1e300,"wait_seconds":0.5,"dry_run":true}`))
	f.Add([]byte(`{"name":"jane","role":"operator","operator":"user:joe"}`))
	f.Add([]byte(`{"OPERATOR":"x","Operator":"y","operator":null}`))
	f.Add([]byte(`{"memory_bytes":18446744073709551616}`))
	f.Add([]byte(`[]`))
	f.Add([]byte(nil))
	f.Fuzz(func(t *testing.T, body []byte) {
		for name, decode := range requests() {
			ask := func(caller any, body []byte) (any, error) {
				ctx := t.Context()
				if caller != nil {
					ctx = context.WithValue(ctx, callerKey{}, caller)
				}
				r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://x/", bytes.NewReader(body))
				if err != nil {
					t.Fatal(err)
				}
				return decode(r)
			}
			v, err := ask(auth.User{Name: "jane", Role: auth.Operator}, body)
			if err != nil {
				if !errors.Is(err, &console.Error{Code: console.CodeInvalid}) {
					t.Fatalf("%s: %v", name, err)
				}
				continue
			}
			if got := reflect.ValueOf(v).FieldByName("Operator").String(); got != "user:jane" {
				t.Fatalf("%s by %q", name, got)
			}
			if local, err := ask(nil, body); err == nil && strings.HasPrefix(reflect.ValueOf(local).FieldByName("Operator").String(), userPrefix) {
				t.Fatalf("%s: a local caller impersonates a user: %+v", name, local)
			}
			again, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			w, err := ask(auth.User{Name: "jane"}, again)
			if err != nil {
				t.Fatalf("%s: %s: %v", name, again, err)
			}
			if twice, _ := json.Marshal(w); !bytes.Equal(again, twice) {
				t.Fatalf("%s: %s, then %s", name, again, twice)
			}
			// The validation that precedes any action must not itself fail.
			switch q := v.(type) {
			case console.CreateRequest:
				_, _ = q.Spec.Validate(), raftstate.ValidGuestName(q.Name)
			case console.StopRequest:
				if d := seconds(q.TimeoutSeconds); (d < 0) != (q.TimeoutSeconds <= -1e-9) {
					t.Fatalf("%v seconds are %v", q.TimeoutSeconds, d)
				}
			}
		}
	})
}

// from is a connection from somewhere.
type from struct{ net.Conn }

func (from) RemoteAddr() net.Addr    { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 7} }
func (from) Admit(string, bool) bool { return false }

// FuzzUnauthenticated checks that whatever a client without a token sends, it learns only that the daemon is alive, and
// nothing is done.
func FuzzUnauthenticated(f *testing.F) {
	token, _ := auth.NewToken(strings.Repeat("ab", 32), "jane", auth.Administrator, 0)
	for _, s := range []string{
		"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n",
		"GET /api/v1/status HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + token.String() + "\r\n\r\n",
		"POST /api/v1/guests/../users HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\n\r\n{}",
		"DELETE //api/v1/guests/%2e%2e HTTP/1.0\r\nAuthorization: Bearer\r\nAuthorization: Bearer x\r\n\r\n",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "OPTIONS * HTTP/1.1\r\nHost: a\r\n\r\n", "CONNECT a:1 HTTP/1.1\r\nHost: a\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(raw)))
		if err != nil {
			return
		}
		s := &Server{log: zap.NewNop(), guard: newGuard(
			func(string) (auth.User, error) { return auth.User{}, auth.ErrToken }, func(string, map[string]any) {})}
		endpoints := s.endpoints()
		for i, e := range endpoints {
			if !e.open {
				endpoints[i].answer = func(*http.Request) (any, error) {
					t.Fatalf("%s was called by an unauthenticated client: %q", e.pattern, raw)
					return nil, nil
				}
			}
		}
		w := httptest.NewRecorder()
		s.handler(endpoints).ServeHTTP(w, r.WithContext(console.WithOrigin(t.Context(), from{})))
		if w.Code == http.StatusOK && strings.TrimSpace(w.Body.String()) != `{"live":true}` {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
	})
}
