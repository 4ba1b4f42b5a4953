package api

import (
	"context"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// allowed lists the roles that may call each route. Every new endpoint needs an entry here.
var allowed = map[string]string{
	"GET /api/v1/status":                               "viewer auditor operator administrator",
	"GET /api/v1/alarms":                               "viewer auditor operator administrator",
	"GET /api/v1/alarms/causes":                        "viewer auditor operator administrator",
	"POST /api/v1/alarms/{id}/acknowledge":             "operator administrator",
	"DELETE /api/v1/alarms/{id}/acknowledge":           "operator administrator",
	"GET /api/v1/readiness":                            "viewer auditor operator administrator",
	"GET /api/v1/placement":                            "viewer auditor operator administrator",
	"GET /api/v1/guests":                               "viewer auditor operator administrator",
	"POST /api/v1/guests":                              "administrator",
	"GET /api/v1/guests/{name}":                        "viewer auditor operator administrator",
	"GET /api/v1/guests/{name}/series":                 "viewer auditor operator administrator",
	"GET /api/v1/members/{name}/series":                "viewer auditor operator administrator",
	"GET /api/v1/load":                                 "viewer auditor operator administrator",
	"GET /api/v1/guests/{name}/timeline":               "viewer auditor operator administrator",
	"GET /api/v1/guests/{name}/evidence":               "auditor operator administrator",
	"GET /api/v1/guests/{name}/story":                  "auditor operator administrator",
	"GET /api/v1/coverage":                             "viewer auditor operator administrator",
	"DELETE /api/v1/guests/{name}":                     "administrator",
	"POST /api/v1/guests/{name}/start":                 "operator administrator",
	"POST /api/v1/guests/{name}/stop":                  "operator administrator",
	"POST /api/v1/guests/{name}/switchover":            "operator administrator",
	"POST /api/v1/guests/{name}/protect":               "operator administrator",
	"POST /api/v1/guests/{name}/renew":                 "operator administrator",
	"POST /api/v1/guests/{name}/suspend":               "operator administrator",
	"POST /api/v1/guests/{name}/resume":                "operator administrator",
	"POST /api/v1/guests/{name}/discard-memory":        "operator administrator",
	"POST /api/v1/guests/{name}/rename":                "administrator",
	"POST /api/v1/guests/{name}/reboot":                "operator administrator",
	"GET /api/v1/networks":                             "viewer auditor operator administrator",
	"POST /api/v1/guests/{name}/reset":                 "operator administrator",
	"POST /api/v1/guests/{name}/dump":                  "administrator",
	"POST /api/v1/guests/{name}/backup":                "administrator",
	"POST /api/v1/guests/{name}/backup-stop":           "operator administrator",
	"POST /api/v1/guests/{name}/list-files":            "administrator",
	"POST /api/v1/guests/{name}/read-files":            "administrator",
	"POST /api/v1/guests/{name}/export-point":          "administrator",
	"POST /api/v1/guests/{name}/export":                "administrator",
	"POST /api/v1/guests/{name}/export-stop":           "operator administrator",
	"POST /api/v1/guests/{name}/backup-plan":           "administrator",
	"DELETE /api/v1/guests/{name}/backup-plan":         "administrator",
	"POST /api/v1/guests/{name}/backup-run":            "administrator",
	"POST /api/v1/guests/{name}/restore":               "administrator",
	"POST /api/v1/guests/{name}/revert":                "administrator",
	"POST /api/v1/guests/{name}/clone":                 "administrator",
	"POST /api/v1/guests/{name}/snapshot":              "administrator",
	"POST /api/v1/guests/{name}/snapshot-schedule":     "administrator",
	"POST /api/v1/guests/{name}/delete-snapshot":       "administrator",
	"POST /api/v1/guests/{name}/cancel":                "administrator",
	"POST /api/v1/guests/{name}/scan-backups":          "administrator",
	"GET /api/v1/storage":                              "viewer auditor operator administrator",
	"POST /api/v1/guests/{name}/move-disk":             "administrator",
	"GET /api/v1/images":                               "viewer auditor operator administrator",
	"POST /api/v1/images/{name}/import":                "administrator",
	"PUT /api/v1/images/{name}":                        "administrator",
	"DELETE /api/v1/images/{name}":                     "administrator",
	"GET /api/v1/holds":                                "viewer auditor operator administrator",
	"POST /api/v1/holds":                               "operator administrator",
	"POST /api/v1/holds/release":                       "administrator",
	"GET /api/v1/backup-policies":                      "viewer auditor operator administrator",
	"POST /api/v1/backup-policies":                     "administrator",
	"DELETE /api/v1/backup-policies/{name}":            "administrator",
	"POST /api/v1/guests/{name}/backup-adopt":          "administrator",
	"GET /api/v1/guests/{name}/restore-points":         "viewer auditor operator administrator",
	"GET /api/v1/guests/{name}/snapshots":              "viewer auditor operator administrator",
	"GET /api/v1/stored-guests":                        "administrator",
	"GET /api/v1/disk-jobs":                            "viewer auditor operator administrator",
	"POST /api/v1/guests/{name}/fault":                 "administrator",
	"GET /api/v1/guests/{name}/console":                "operator administrator",
	"POST /api/v1/guests/{name}/console":               "operator administrator",
	"GET /api/v1/guests/{name}/screen":                 "operator administrator",
	"POST /api/v1/guests/{name}/screen":                "operator administrator",
	"GET /api/v1/guests/{name}/screenshot":             "operator administrator",
	"POST /api/v1/guests/{name}/agent":                 "operator administrator",
	"POST /api/v1/guests/{name}/balloon":               "operator administrator",
	"POST /api/v1/guests/{name}/drill":                 "operator administrator",
	"POST /api/v1/guests/{name}/stop-drill":            "operator administrator",
	"POST /api/v1/guests/{name}/drill-plan":            "administrator",
	"POST /api/v1/guests/{name}/cpu":                   "administrator",
	"POST /api/v1/guests/{name}/mode":                  "administrator",
	"POST /api/v1/guests/{name}/on-slow-replica":       "administrator",
	"POST /api/v1/guests/{name}/on-panic":              "administrator",
	"POST /api/v1/guests/{name}/on-poweroff":           "administrator",
	"POST /api/v1/guests/{name}/restart-delay":         "administrator",
	"POST /api/v1/placement":                           "administrator",
	"POST /api/v1/guests/{name}/placement":             "administrator",
	"POST /api/v1/guests/{name}/hosts":                 "administrator",
	"POST /api/v1/members/{name}/purge-storage":        "administrator",
	"POST /api/v1/members/{name}/forget-storage":       "administrator",
	"POST /api/v1/members/{name}/replace":              "administrator",
	"POST /api/v1/trials":                              "administrator",
	"POST /api/v1/tokens":                              "administrator",
	"DELETE /api/v1/members/{name}":                    "administrator",
	"POST /api/v1/members/{name}/reset":                "operator administrator",
	"POST /api/v1/members/{name}/maintenance":          "operator administrator",
	"POST /api/v1/members/{name}/survey":               "administrator",
	"POST /api/v1/members/{name}/link":                 "administrator",
	"POST /api/v1/guests/{name}/stop-timeout":          "administrator",
	"POST /api/v1/guests/{name}/start-after":           "administrator",
	"POST /api/v1/guests/{name}/switch-control":        "administrator",
	"POST /api/v1/guests/{name}/objective":             "administrator",
	"POST /api/v1/guests/{name}/labels":                "operator administrator",
	"POST /api/v1/guests/{name}/cdrom":                 "administrator",
	"POST /api/v1/guests/{name}/hardware":              "administrator",
	"POST /api/v1/host-shutdown":                       "administrator",
	"POST /api/v1/memory-errors":                       "operator administrator",
	"POST /api/v1/qualifications":                      "operator administrator",
	"GET /api/v1/fence":                                "viewer auditor operator administrator",
	"POST /api/v1/fence/test":                          "administrator",
	"GET /api/v1/history":                              "auditor operator administrator",
	"POST /api/v1/reviews":                             "auditor administrator",
	"GET /api/v1/events":                               "auditor operator administrator",
	"GET /api/v1/events/log":                           "auditor operator administrator",
	"GET /api/v1/seals":                                "auditor operator administrator",
	"POST /api/v1/seals/archive":                       "auditor operator administrator",
	"POST /api/v1/seals/accept":                        "administrator",
	"GET /api/v1/certificates":                         "viewer auditor operator administrator",
	"POST /api/v1/guests/{name}/support":               "administrator",
	"GET /api/v1/members/{name}/support":               "administrator",
	"POST /api/v1/certificates/copy":                   "administrator",
	"POST /api/v1/certificates/renew":                  "administrator",
	"GET /api/v1/users":                                "auditor administrator",
	"POST /api/v1/users":                               "administrator",
	"POST /api/v1/users/{name}/renew":                  "administrator",
	"DELETE /api/v1/users/{name}":                      "administrator",
	"POST /api/v1/users/{name}/password":               "administrator",
	"POST /api/v1/users/{name}/codes":                  "administrator",
	"POST /api/v1/users/{name}/logout":                 "administrator",
	"POST /api/v1/users/{name}/role":                   "administrator",
	"GET /api/v1/login-policy":                         "viewer auditor operator administrator",
	"GET /api/v1/deleted-guests":                       "viewer auditor operator administrator",
	"POST /api/v1/members/{name}/purge-deleted":        "administrator",
	"POST /api/v1/login-policy":                        "administrator",
	"GET /api/v1/sessions":                             "auditor administrator",
	"POST /api/v1/session/password":                    "viewer auditor operator administrator",
	"GET /login":                                       "anybody",
	"POST /login":                                      "anybody",
	"POST /login/provider":                             "anybody",
	"GET /login/provider/back":                         "anybody",
	"POST /leave":                                      "viewer auditor operator administrator",
	"GET /api/v1/session/account":                      "viewer auditor operator administrator",
	"POST /api/v1/session/codes":                       "viewer auditor operator administrator",
	"POST /api/v1/session/logout":                      "viewer auditor operator administrator",
	"GET /api/v1/session":                              "viewer auditor operator administrator",
	"POST /api/v1/session":                             "anybody",
	"GET /api/v1/session/handover":                     "viewer auditor operator administrator",
	"POST /api/v1/session/continue":                    "anybody",
	"DELETE /api/v1/session":                           "viewer auditor operator administrator",
	"GET /assets/":                                     "anybody",
	"GET /api/v1/receivers":                            "auditor operator administrator",
	"POST /api/v1/receivers":                           "administrator",
	"DELETE /api/v1/receivers/{name}":                  "administrator",
	"POST /api/v1/receivers/{name}/test":               "operator administrator",
	"GET /api/v1/encryption":                           "viewer auditor operator administrator",
	"POST /api/v1/encryption/enable":                   "administrator",
	"POST /api/v1/encryption/rotate":                   "administrator",
	"POST /api/v1/encryption/keys":                     "administrator",
	"GET /api/v1/sites":                                "viewer auditor operator administrator",
	"POST /api/v1/sites":                               "administrator",
	"DELETE /api/v1/sites/{name}":                      "administrator",
	"POST /api/v1/sites/{name}/revoke":                 "administrator",
	"POST /api/v1/sites/{name}/takeover":               "administrator",
	"GET /api/v1/openapi.json":                         "viewer auditor operator administrator",
	"POST /api/v1/sites/{name}/move":                   "administrator",
	"DELETE /api/v1/sites/{name}/move":                 "administrator",
	"POST /api/v1/sites/{name}/test":                   "operator administrator",
	"POST /api/v1/deposit/standby/begin":               "anybody",
	"POST /api/v1/deposit/standby/sums":                "anybody",
	"POST /api/v1/deposit/standby/blocks/{guest}/{id}": "anybody",
	"POST /api/v1/deposit/standby/commit":              "anybody",
	"POST /api/v1/deposit/move":                        "anybody",
	"POST /api/v1/deposit/greet":                       "anybody",
	"POST /api/v1/deposit/offer":                       "anybody",
	"POST /api/v1/deposit/bytes/{guest}/{sum}/{at}":    "anybody",
	"POST /api/v1/deposit/sums/{guest}/{sum}/{at}":     "anybody",
	"GET /livez":   "anybody",
	"GET /metrics": "viewer auditor operator administrator",
	"GET /readyz":  "viewer auditor operator administrator",
	"/":            "viewer auditor operator administrator",

	"POST /api/v1/members/{name}/maintenance-window":   "operator administrator",
	"DELETE /api/v1/members/{name}/maintenance-window": "operator administrator",
	"POST /api/v1/guest-orders":                        "operator administrator",
	"GET /api/v1/incidents":                            "viewer auditor operator administrator",
	"GET /api/v1/incidents/{id}":                       "viewer auditor operator administrator",
	"POST /api/v1/incidents/{id}/acknowledge":          "operator administrator",
	"GET /api/v1/tasks":                                "auditor operator administrator",
	"POST /api/v1/tasks/{id}/stop":                     "operator administrator",
}

// answers to those who may not ask, by caller. Every caller has a row: what he gets where he is not let in.
var turnedAway = []struct {
	caller   string
	status   int
	code     console.Code
	wantText string
}{
	{"nobody", http.StatusUnauthorized, console.CodeUnauthorized, "authentication required: send a user token"},
	{"a wrong token", http.StatusUnauthorized, console.CodeUnauthorized, "invalid token"},
	{"a removed user", http.StatusUnauthorized, console.CodeUnauthorized, "invalid token"},
	{"an ended token", http.StatusUnauthorized, console.CodeUnauthorized, "the token of user late expired on 2001-09-09 01:46 UTC"},
	{"viewer", http.StatusForbidden, console.CodeForbidden, "the role of viewer is viewer; this requires: "},
	{"auditor", http.StatusForbidden, console.CodeForbidden, "the role of auditor is auditor; this requires: "},
	{"operator", http.StatusForbidden, console.CodeForbidden, "the role of operator is operator; this requires: "},
	{"administrator", http.StatusForbidden, console.CodeForbidden, "the role of administrator is administrator; this requires: "},
	{"the Unix socket", 0, "", ""}, // is never turned away
}

// Every route, requested over TLS and at the Unix socket by every kind of caller. An admitted caller is known by its
// own name, whatever it claims.
func TestRoutes(t *testing.T) {
	b := openBooth(t)
	wrong, _ := auth.NewToken(b.id.CAFingerprint(), "viewer", auth.Administrator, 0)
	tokens := map[string]string{
		"nobody": "", "a wrong token": wrong.String(),
		"a removed user": b.user("gone", auth.Administrator),
		"an ended token": b.userUntil("late", auth.Administrator, b.clock),
	}
	for _, r := range auth.Roles {
		tokens[string(r)] = b.user(string(r), r)
	}
	b.mu.Lock()
	gone := b.table.Users["gone"]
	b.table.Apply(auth.Change{Remove: &gone})
	b.mu.Unlock()
	clients := map[string]*http.Client{"the Unix socket": {Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", b.socket)
	}}}}
	defer clients["the Unix socket"].CloseIdleConnections()
	for caller := range tokens {
		clients[caller] = b.client()
	}
	if len(clients) != len(turnedAway) {
		t.Fatalf("%d kinds of callers, %d in the table", len(clients), len(turnedAway))
	}
	ask := func(caller, method, path string) (int, string) {
		if caller != "the Unix socket" {
			return b.ask(clients[caller], tokens[caller], method, path, `{"operator":"somebody else"}`)
		}
		r, err := http.NewRequestWithContext(t.Context(), method, "http://pollux"+path, strings.NewReader(`{"operator":"root"}`))
		if err != nil {
			t.Fatal(err)
		}
		resp, err := clients[caller].Do(r)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		text, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(text)
	}
	for _, e := range b.server.endpoints() {
		want, decided := allowed[e.pattern]
		if !decided {
			t.Errorf("%s is new: decide in the table who may ask it", e.pattern)
			continue
		}
		method, path, ok := strings.Cut(strings.ReplaceAll(e.pattern, "{name}", "x"), " ")
		if !ok {
			method, path = "PUT", "/whatever"
		}
		for _, row := range turnedAway {
			b.later(time.Minute)
			before := len(b.asked())
			status, text := ask(row.caller, method, path)
			asked := b.asked()[before:]
			if row.status != 0 && want != "anybody" && !slices.Contains(strings.Fields(want), row.caller) {
				var got console.Error
				if err := json.Unmarshal([]byte(text), &got); err != nil || status != row.status || got.Code != row.code || !strings.Contains(got.Message, row.wantText) || len(asked) != 0 {
					t.Errorf("%s by %s: %d %s, and was answered: %v", e.pattern, row.caller, status, text, asked)
				}
				continue
			}
			known := map[bool]string{true: "user:" + row.caller, false: "root"}[row.status != 0]
			if status != http.StatusOK || len(asked) != 1 || !strings.HasSuffix(asked[0], " "+e.pattern) || want != "anybody" && asked[0] != known+" "+e.pattern {
				t.Errorf("%s by %s: %d %s, known as %v", e.pattern, row.caller, status, text, asked)
			}
		}
	}
}

// ownSession are the changes that every user may make: to what is his own.
var ownSession = map[string]bool{"DELETE /api/v1/session": true, "POST /api/v1/session/password": true, "POST /api/v1/session/codes": true, "POST /api/v1/session/logout": true, "POST /leave": true}

func TestTheTableFitsTheRoutes(t *testing.T) {
	seen := map[string]bool{}
	for _, e := range (&Server{}).endpoints() {
		if e.answer == nil || seen[e.pattern] {
			t.Errorf("%s is there twice, or has no answer", e.pattern)
		}
		seen[e.pattern] = true
		if !e.open && len(e.allow) == 0 || e.open && len(e.allow) > 0 {
			t.Errorf("%s is for %v, and open: %v", e.pattern, e.allow, e.open)
		}
		for _, r := range e.allow {
			if !r.Valid() {
				t.Errorf("%s: there is no role %q", e.pattern, r)
			}
		}
		// Read-only roles may change nothing. An auditor may record a review, and the download of an archive.
		auditor := slices.Contains(e.allow, auth.Auditor) && e.pattern != "POST /api/v1/reviews" && e.pattern != "POST /api/v1/seals/archive"
		if !strings.HasPrefix(e.pattern, "GET ") && e.pattern != "/" && !ownSession[e.pattern] && (slices.Contains(e.allow, auth.Viewer) || auditor) {
			t.Errorf("%s changes something, and is for %v", e.pattern, e.allow)
		}
	}
	for pattern := range allowed {
		if !seen[pattern] {
			t.Errorf("%s is not there any more", pattern)
		}
	}
}

// ways counts the entry points in each file: the table, and what a machine that is not a cluster member serves at its
// Unix socket.
var ways = map[string]int{"routes.go": 1, "../../console/inactive.go": 3}

// There is no way into this package's answers but through the table.
func TestTheTableIsTheOnlyWayIn(t *testing.T) {
	files, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	more, err := filepath.Glob("../../console/*.go")
	if err != nil {
		t.Fatal(err)
	}
	files = append(files, more...)
	found := map[string]int{}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		f, err := parser.ParseFile(token.NewFileSet(), name, b, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(f, func(n ast.Node) bool {
			s, ok := n.(*ast.SelectorExpr)
			if !ok || !slices.Contains([]string{"HandleFunc", "Handle", "DefaultServeMux", "ListenAndServe", "ListenAndServeTLS"}, s.Sel.Name) {
				return true
			}
			if found[name]++; found[name] > ways[name] {
				t.Errorf("%s uses %s beside the table in routes.go", name, s.Sel.Name)
			}
			return true
		})
	}
	if !maps.Equal(found, ways) {
		t.Errorf("the ways in are %v, decided was %v", found, ways)
	}
}
