package member

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// outsider is a client that knows the API only from its description, and checks each response against it.
type outsider struct {
	t           *testing.T
	description *openapi3.T
	socket, tls *http.Client
	address     string
	done        map[string]bool // routes that have answered with 200
}

// rawClient speaks HTTP at the Unix socket.
func (m *machine) rawClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", m.cfg.Socket())
	}}}
}

var pathParameter = regexp.MustCompile(`{\w+}`)

// send asks a route about a name: with a token at api_address, without one at the Unix socket.
func (o *outsider) send(token, pattern, name, body string) (*http.Response, []byte) {
	o.t.Helper()
	method, path, _ := strings.Cut(pattern, " ")
	c, base := o.socket, "http://pollux"
	if token != "" {
		c, base = o.tls, "https://"+o.address
	}
	r, err := http.NewRequestWithContext(o.t.Context(), method, base+pathParameter.ReplaceAllString(path, name), strings.NewReader(body))
	if err != nil {
		o.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.Do(r)
	if err != nil {
		o.t.Fatalf("%s: %v", pattern, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		o.t.Fatalf("%s: %v", pattern, err)
	}
	return resp, text
}

// checkResponse reports how a response differs from the description of its route.
func (o *outsider) checkResponse(pattern string, resp *http.Response, text []byte) error {
	method, path, _ := strings.Cut(pattern, " ")
	item := o.description.Paths.Value(path)
	route := &routers.Route{Spec: o.description, Path: path, PathItem: item, Method: method, Operation: item.GetOperation(method)}
	return openapi3filter.ValidateResponse(o.t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: &openapi3filter.RequestValidationInput{Request: resp.Request, Route: route},
		Status:                 resp.StatusCode, Header: resp.Header, Body: io.NopCloser(bytes.NewReader(text)),
		Options: &openapi3filter.Options{IncludeResponseStatus: true},
	})
}

// ask sends a request that fits the description, and wants an answer that does, with that status. 0: with any.
func (o *outsider) ask(status int, token, pattern, name, body string) []byte {
	o.t.Helper()
	method, path, _ := strings.Cut(pattern, " ")
	if takes := o.description.Paths.Value(path).GetOperation(method).RequestBody; takes != nil && body != "" {
		r, _ := http.NewRequestWithContext(o.t.Context(), method, "/", strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		if err := openapi3filter.ValidateRequestBody(o.t.Context(), &openapi3filter.RequestValidationInput{Request: r, Route: &routers.Route{Spec: o.description}}, takes.Value); err != nil {
			o.t.Errorf("%s: %s: %.600v", pattern, body, err)
		}
	}
	resp, text := o.send(token, pattern, name, body)
	if resp.StatusCode != cmp.Or(status, resp.StatusCode) || bytes.Contains(text, []byte("json: unknown field")) {
		o.t.Errorf("%s: status %d, not %d: %.300s", pattern, resp.StatusCode, status, text)
	}
	if err := o.checkResponse(pattern, resp, text); err != nil {
		o.t.Errorf("%s: the response differs from its declaration: %.600v", pattern, err)
	}
	o.done[pattern] = o.done[pattern] || resp.StatusCode == http.StatusOK
	return text
}

// strictly makes a description allow only the keys that it names. The published one allows others, for later versions.
func strictly(part any) {
	if o, is := part.(map[string]any); is {
		if o["type"] == "object" && o["properties"] != nil {
			o["additionalProperties"] = false
		}
		for _, inner := range o {
			strictly(inner)
		}
	}
}

// A cluster with a guest is asked every route of the description that one of its daemons gives. Requests, answers and errors are as described.
func TestAnswersAreAsDescribed(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	user := func(name string, role auth.Role) string {
		u, err := a.client.AddUser(t.Context(), console.AddUserRequest{Name: name, Role: role})
		if err != nil {
			t.Fatal(err)
		}
		return u.Token
	}
	admin, viewer := user("ada", auth.Administrator), user("vera", auth.Viewer)
	parsed, err := auth.ParseToken(viewer)
	if err != nil {
		t.Fatal(err)
	}
	o := &outsider{
		t: t, address: a.cfg.APIAddress, done: map[string]bool{},
		tls:    &http.Client{Transport: &http.Transport{TLSClientConfig: pki.APIClientConfig(parsed.CAFingerprint, "a"), DisableKeepAlives: true}},
		socket: a.rawClient(),
	}
	var served any
	_, text := o.send(viewer, "GET /api/v1/openapi.json", "", "")
	if err := json.Unmarshal(text, &served); err != nil {
		t.Fatal(err)
	}
	strictly(served)
	text, _ = json.Marshal(served)
	if o.description, err = openapi3.NewLoader().LoadFromData(text); err != nil {
		t.Fatal(err)
	}

	const ok, v1, g = http.StatusOK, " /api/v1", " /api/v1/guests/{name}"
	const machine = `"hosts":["a","b"],"kernel":"builtin:ledger","cmdline":"agent up","memory_bytes":1048576,"cpus":1,"disks":[{"size_bytes":4096}]`
	o.ask(ok, admin, "GET"+v1+"/guests", "", "") // while lists are empty
	o.ask(ok, admin, "POST"+v1+"/guests", "", `{"name":"g","start":true,"spec":{`+machine+`}}`)
	o.ask(ok, admin, "POST"+v1+"/guests", "", `{"name":"off","spec":{`+machine+`}}`)
	a.sees("protected", protectedBy("a", "b"))
	var alarms []console.Alarm
	a.eventually("there is an alarm: the CA's key has no copy", func() bool {
		alarms, _ = a.client.Alarms(t.Context())
		return len(alarms) > 0
	})
	dir, err := os.MkdirTemp("/var/tmp", "pollux-backup") // where hosts let people write
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	inHours := func(n int) string { return time.Now().Add(time.Duration(n) * time.Hour).Format(time.RFC3339) }
	for _, s := range [][3]string{
		{"POST" + v1 + "/alarms/{id}/acknowledge", alarms[len(alarms)-1].ID, `{"note":"on it"}`},
		{"POST" + g + "/switchover", "g", `{"drill":"quarterly"}`},
		{"POST" + g + "/hardware", "g", `{"cpus":2}`},
		{"POST" + g + "/cdrom", "off", `{"medium":""}`},
		{"POST" + g + "/labels", "g", `{"tags":["ward"],"note":"the record"}`},
		{"POST" + v1 + "/receivers", "", `{"name":"siem","kind":"syslog","server":"127.0.0.1:514","security":"udp","dry_run":true}`},
		{"POST" + v1 + "/sites", "", `{"name":"north","from":{"directory":"` + dir + `","quota_bytes":1073741824}}`},
		{"POST" + v1 + "/sites/{name}/revoke", "north", `{}`},
		{"POST" + g + "/objective", "g", `{"unprotected_max_seconds":1800}`},
		{"POST" + g + "/on-panic", "g", `{"on_panic":"stop"}`},
		{"POST" + g + "/on-poweroff", "g", `{"on_poweroff":"stop"}`},
		{"POST" + g + "/restart-delay", "g", `{"restart_delay_ms":30000}`},
		{"POST" + g + "/hosts", "off", `{"hosts":["b","a"],"dry_run":true}`},
		{"POST" + g + "/agent", "g", `{"command":"ping"}`},
		{"POST" + g + "/console", "g", `{"text":"ls\r"}`},
		{"POST" + g + "/backup", "g", `{"directory":"` + dir + `","dry_run":true}`},
		{"POST" + g + "/snapshot", "g", `{"snapshot":"before","dry_run":true}`},
		{"POST" + g + "/clone", "g", `{"as":"twin","dry_run":true}`},
		{"DELETE" + g, "off", `{"confirm":"off","dry_run":true}`},
		{"POST" + v1 + "/members/{name}/maintenance", "b", `{"on":true,"dry_run":true}`},
		{"POST" + v1 + "/members/{name}/maintenance-window", "b", `{"from":"` + inHours(24) + `","until":"` + inHours(26) + `"}`},
		{"GET" + v1 + "/tasks", "", ""}, // with one that is planned
		{"DELETE" + v1 + "/members/{name}/maintenance-window", "b", `{}`},
		{"POST" + v1 + "/guest-orders", "", `{"order":"protect","guests":["g","off"],"dry_run":true}`},
		{"GET" + v1 + "/members/{name}/series", "a", ""},
		{"POST" + g + "/placement", "off", `{"pool":{"rooms":2,"apart":["g"]}}`},
		{"POST" + v1 + "/members/{name}/survey", "b", `{"brief":true}`},
		{"POST" + v1 + "/tokens", "", `{"name":"c","role":"host"}`},
		{"POST" + v1 + "/users", "", `{"name":"otto","role":"operator","expires":"2100-01-01T00:00:00Z"}`},
		{"POST" + v1 + "/users/{name}/renew", "otto", `{}`},
		{"POST" + v1 + "/users/{name}/password", "otto", `{"password":"a long way from any list"}`},
		{"POST" + v1 + "/users/{name}/codes", "otto", `{}`},
		{"POST" + v1 + "/users/{name}/role", "otto", `{"role":"auditor"}`},
		{"POST" + v1 + "/login-policy", "", `{"require_codes":false}`},

		{"DELETE" + v1 + "/users/{name}", "otto", `{}`},
		{"POST" + g + "/support", "g", `{}`},
		{"POST" + v1 + "/seals/archive", "", `{"for":"a visit"}`},
		// These come last: a plan's first job begins at once, and other operations on the guest are refused while it
		// runs.
		{"POST" + g + "/backup-plan", "g", `{"directory":"` + dir + `","when":"daily 02:00"}`},
		{"POST" + g + "/snapshot-schedule", "g", `{"when":"daily 03:00","keep_seconds":86400}`},
		{"POST" + g + "/backup-adopt", "g", `{}`},
		{"POST" + v1 + "/holds", "", `{"all":true}`},
		{"POST" + v1 + "/holds/release", "", `{"all":true}`},
		{"POST" + v1 + "/backup-policies", "", `{"name":"g","plan":{"directory":"` + dir + `","when":"daily 02:00","keep_yearly":10}}`},
	} {
		o.ask(ok, "", s[0], s[1], s[2])
	}
	var session console.LoggedIn
	if err := json.Unmarshal(o.ask(ok, admin, "POST"+v1+"/session", "", `{"token":"`+admin+`"}`), &session); err != nil {
		t.Fatal(err)
	}
	o.ask(ok, "", "POST"+v1+"/users/{name}/logout", "ada", `{"dry_run":true}`)
	for _, route := range []string{"GET" + v1 + "/session", "GET" + v1 + "/session/account", "GET" + v1 + "/session/handover", "GET" + v1 + "/sessions", "DELETE" + v1 + "/session"} {
		o.ask(ok, session.Token, route, "", "")
	}

	o.ask(http.StatusBadRequest, admin, "POST"+g+"/hardware", "g", `{}`)
	o.ask(http.StatusUnauthorized, session.Token, "GET"+v1+"/status", "", "")
	o.ask(http.StatusForbidden, viewer, "POST"+g+"/stop", "g", `{}`)
	o.ask(http.StatusNotFound, viewer, "GET"+g, "nobody", "")
	o.ask(http.StatusConflict, admin, "DELETE"+g, "g", `{"confirm":"g"}`)
	o.ask(http.StatusPreconditionRequired, admin, "DELETE"+g, "off", `{}`)

	// All routes, including those added later: queries and dry runs target the guest, other operations target nothing
	// that exists.
	var never []string
	for _, operation := range api.Routes() {
		switch {
		case o.done[operation.Pattern] && !strings.HasPrefix(operation.Pattern, "GET"):
		case strings.HasPrefix(operation.Pattern, "GET"):
			o.ask(0, "", operation.Pattern, "g", "")
		case operation.Request.Has("DryRun"):
			o.ask(0, "", operation.Pattern, "g", `{"dry_run":true}`)
		default:
			o.ask(0, "", operation.Pattern, "nobody", "")
		}
		if !o.done[operation.Pattern] {
			never = append(never, operation.Pattern)
		}
	}
	t.Logf("of %d routes these %d have answered with errors alone: %s", len(api.Routes()), len(never), strings.Join(never, ", "))

	// What the description does not allow is found.
	resp, text := o.send("", "GET"+g, "g", "")
	for _, wrong := range [][2]string{{`"cpus":1`, `"cpus":"1"`}, {`"cpus":1`, `"cpus":1,"sockets":1`}, {`"name":"g",`, ``}, {`"name":"g"`, `"name":null`}} {
		if o.checkResponse("GET"+g, resp, bytes.Replace(text, []byte(wrong[0]), []byte(wrong[1]), 1)) == nil {
			t.Errorf("%s in the place of %s is not found", wrong[1], wrong[0])
		}
	}
}
