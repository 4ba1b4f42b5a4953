package member

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// dryRuns sends each request twice, first as a dry run.
type dryRuns struct {
	outsider
	refused map[string]bool // by route
}

// compare fails the test unless the dry run and the operation are both accepted, or both refused with the same error.
func (d *dryRuns) compare(route, target, body string) (refusal string) {
	d.t.Helper()
	run := func(fields string) string {
		resp, text := d.send("", route, target, "{"+strings.TrimSuffix(fields+","+body, ",")+"}")
		var e console.Error
		if resp.StatusCode == http.StatusOK {
			return ""
		} else if err := json.Unmarshal(text, &e); err != nil || strings.Contains(e.Message, "the request can't be read") {
			d.t.Fatalf("%s %s: %s", route, body, text)
		}
		return string(e.Code) + ": " + e.Message
	}
	dry, real := run(`"operator":"dry","dry_run":true`), run(`"operator":"real"`)
	if dry != real {
		d.t.Errorf("%s for %s with {%s}:\n  dry run: %q\noperation: %q", route, target, body, dry, real)
	}
	d.refused[route] = d.refused[route] || real != ""
	return real
}

// route expands "start" to a guest's route, and "DELETE /users/{name}" or "/users" to any other.
func (*dryRuns) route(short string) string {
	method, path, has := strings.Cut(short, " ")
	if !has {
		method, path = http.MethodPost, short
	}
	if !strings.HasPrefix(path, "/") {
		path = "/guests/{name}/" + path
	}
	return method + " /api/v1" + path
}

// accepts also tries the request on a target that does not exist.
func (d *dryRuns) accepts(route, target, body string) {
	d.t.Helper()
	if target != "" {
		d.compare(d.route(route), "nobody", body)
	}
	if refusal := d.compare(d.route(route), target, body); refusal != "" {
		d.t.Errorf("%s for %s with {%s}: %s", route, target, body, refusal)
	}
}

func (d *dryRuns) refuses(route, target, body string) {
	d.t.Helper()
	if d.compare(d.route(route), target, body) == "" {
		d.t.Errorf("%s for %s with {%s} is accepted", route, target, body)
	}
}

// once is for a request that is refused when it is repeated.
func (d *dryRuns) once(route, target, body string) {
	d.t.Helper()
	d.accepts(route, target, body)
	d.refuses(route, target, body)
}

func TestDryRunsRefuseWhatOperationsRefuse(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	d := &dryRuns{outsider{t: t, socket: a.rawClient()}, map[string]bool{}}
	dir, err := os.MkdirTemp("/var/tmp", "pollux-dry-run") // where hosts let people write
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	var operations []string
	for _, r := range api.Routes() {
		if len(r.Roles) > 0 && r.Request.Type != nil {
			operations = append(operations, r.Pattern)
			if !strings.HasSuffix(r.Pattern, "/host-shutdown") {
				d.compare(r.Pattern, "nobody", "")
			}
		}
	}
	d.guests(a, dir)
	d.members(a, b)
	d.access(a, dir)
	d.socket = w.rawClient()
	d.refuses("/host-shutdown", "", `"confirm":"w"`)

	for _, route := range operations {
		if !d.refused[route] && route != api.RenewCertificate.Route { // which nothing refuses
			t.Errorf("%s was never refused: add a case", route)
		}
	}
	for _, m := range []*machine{a, b, w} {
		_, err := m.client.EventLog(t.Context(), console.EventQuery{Actor: "dry", Kinds: []string{string(audit.Operator)}}, func(line []byte) error {
			return fmt.Errorf("a dry run has acted: %s", line)
		}, func(string) {})
		if err != nil {
			t.Errorf("%s: %v", m.cfg.Name, err)
		}
	}
}

const dryRunSpec = `"spec":{"hosts":["a","b"],"kernel":"builtin:ledger","cmdline":"agent up","memory_bytes":1048576,"cpus":1,"disks":[{"size_bytes":4096}]}`

func (d *dryRuns) guests(a *machine, dir string) {
	d.once("/guests", "", `"name":"off",`+dryRunSpec)
	d.once("/guests", "", `"name":"g","start":true,`+dryRunSpec)
	a.sees("protected", protectedBy("a", "b"))
	for route, body := range map[string]string{
		"switchover": "", "renew": "", "reset": "", "reboot": "", "suspend": "", "resume": "", "screen": "", "export": "", "export-stop": "",
		"stop-drill": "", "backup-stop": "", "backup-run": "", "cancel": "", "discard-memory": `"confirm":"off"`, "dump": `"path":"/var/tmp/core"`,
		"balloon": `"memory_bytes":1048576`, "agent": `"command":"ping"`, "console": `"text":"x"`, "drill": `"address":"10.0.0.2/24","probes":["tcp:80"]`,
		"fault": `"fault":"process","process":{"kind":"kill"},"confirm":"off"`, "drill-plan": `"schedule":"never"`, "backup": `"directory":"relative"`,
		"switch-control": `"switch_control":true`, "start": `"host":"b"`, "scan-backups": `"directory":"` + dir + `/missing"`,
		"list-files": `"point":"none"`, "read-files": `"point":"none","path":"C:"`, "export-point": "",
		"revert": `"snapshot":"none","confirm":"off"`, "clone": `"as":"g"`, "restore": `"directory":"` + dir + `","confirm":"off"`,
	} {
		d.refuses(route, "off", body)
	}
	d.refuses("protect", "nobody", "")
	for _, c := range []struct{ route, good, bad string }{
		{"on-slow-replica", `"drop_replica_ms":5000`, `"drop_replica_ms":5`},
		{"mode", `"mode":"lockstep"`, `"mode":"fast"`},
		{"on-panic", `"on_panic":"stop"`, `"on_panic":"cry"`},
		{"on-poweroff", `"on_poweroff":"restart"`, `"on_poweroff":"cry"`},
		{"restart-delay", `"restart_delay_ms":30000`, `"restart_delay_ms":999`},
		{"stop-timeout", `"stop_ms":5000`, `"stop_ms":5`},
		{"start-after", `"start_after":["g"]`, `"start_after":["off"]`},
		{"hosts", `"hosts":["b","a"]`, `"hosts":["a","w"]`},
		{"hardware", `"cpus":2`, `"disk_bytes":[512]`},
		{"cdrom", `"medium":""`, `"drive":7`},
		{"cpu", `"policy":"pair"`, `"policy":"z80"`},
		{"labels", `"tags":["ward"]`, `"tags":["no tag"]`},
		{"objective", `"unprotected_max_seconds":1800`, `"unprotected_max_seconds":-1`},
		{"placement", `"pool":{}`, `"pool":{"hosts":["a","x"]}`},
		{"snapshot-schedule", "", `"when":"never"`},
		{"backup-plan", `"when":"daily 02:00","directory":"` + dir + `"`, `"when":"daily 02:00","directory":"` + dir + `/missing"`},
	} {
		d.refuses(c.route, "off", c.bad)
		d.accepts(c.route, "off", c.good)
	}
	d.accepts("backup-adopt", "off", "")
	d.once("DELETE backup-plan", "off", "")
	d.refuses("backup-adopt", "off", "")
	d.refuses("/holds", "", `"guest":"nobody"`)
	d.accepts("/holds", "", `"all":true`)
	d.once("/holds/release", "", `"all":true`)
	d.refuses("/backup-policies", "", `"name":"gold","tag":"gold","plan":{"when":"daily 02:00","directory":"`+dir+`/missing"}`)
	d.accepts("/backup-policies", "", `"name":"gold","tag":"gold","plan":{"when":"daily 02:00","directory":"`+dir+`"}`)
	d.once("DELETE /backup-policies/{name}", "gold", "")
	d.refuses("start-after", "g", `"start_after":["off"]`) // a cycle
	d.refuses("cpu", "g", `"policy":"pair"`)
	d.refuses("DELETE /guests/{name}", "g", `"confirm":"g"`)
	d.refuses("/placement", "", `"patience_seconds":-1`)
	d.accepts("agent", "g", `"command":"ping"`)
	d.accepts("/guest-orders", "", `"order":"protect","guests":["g"]`)
	d.accepts("snapshot", "g", `"snapshot":"one"`)
	a.task("create a snapshot one of g", tasks.Done)
	d.refuses("snapshot", "g", `"snapshot":"one"`)
	d.refuses("revert", "g", `"snapshot":"one","confirm":"g"`)
	d.once("delete-snapshot", "g", `"snapshot":"one"`)
	d.refuses("move-disk", "off", `"disk":0,"storage":"missing"`)
	d.refuses("rename", "g", `"new_name":"h"`)
	d.once("rename", "off", `"new_name":"renamed"`)
	d.once("DELETE /guests/{name}", "renamed", `"confirm":"renamed"`)
}

func (d *dryRuns) members(a, b *machine) {
	const member = "/members/{name}"
	inHours := func(n int) string { return time.Now().Add(time.Duration(n) * time.Hour).Format(time.RFC3339) }
	d.refuses(member+"/purge-storage", "b", `"storage":"missing","confirm":"b"`)
	d.refuses(member+"/forget-storage", "b", `"storage":"missing","confirm":"b"`)
	d.accepts(member+"/maintenance-window", "b", `"from":"`+inHours(24)+`","until":"`+inHours(26)+`"`)
	d.refuses(member+"/maintenance", "b", `"on":true,"until":"`+inHours(1)+`"`)
	d.once("DELETE "+member+"/maintenance-window", "b", "")
	d.refuses(member+"/maintenance", "w", `"on":true`)
	d.refuses(member+"/replace", "b", `"by":"w","confirm":"b"`)
	d.refuses("DELETE "+member, "b", `"confirm":"b"`)
	d.refuses(member+"/reset", "b", "")
	d.refuses(member+"/link", "b", `"link":9`)
	d.accepts(member+"/survey", "b", `"brief":true`)
	d.accepts("/tokens", "", `"name":"c","role":"host"`)
	d.refuses("/tokens", "", `"name":"b","role":"host"`)
	d.refuses("/fence/test", "", `"host":"b","off":true,"confirm":"b"`)

	b.sees("protected", protectedBy("a", "b"))
	d.accepts(member+"/maintenance", "a", `"on":true`)
	d.refuses("/guests", "", `"name":"late","start":true,`+dryRunSpec)
	d.accepts(member+"/maintenance", "a", "")
	a.sees("protected again", protectedBy("b", "a"))
	d.accepts("stop", "g", "")
}

func (d *dryRuns) access(a *machine, dir string) {
	d.once("/users", "", `"name":"otto","role":"operator"`)
	d.accepts("/users/{name}/renew", "otto", "")
	d.refuses("/users/{name}/codes", "otto", "")
	d.accepts("/users/{name}/role", "otto", `"role":"auditor"`)
	d.refuses("/users/{name}/role", "otto", `"role":"king"`)
	d.accepts("/login-policy", "", `"require_codes":false`)
	d.refuses("/login-policy", "", "")
	d.refuses("/members/{name}/purge-deleted", "a", `"guest":"nobody","confirm":"a"`)
	d.refuses("/users/{name}/password", "otto", `"password":"short"`)
	d.refuses("/users/{name}/logout", "otto", `"session":"none"`)
	d.once("DELETE /users/{name}", "otto", "")
	d.once("/receivers", "", `"name":"siem","kind":"syslog","server":"`+freeAddress(a.t)+`","security":"udp"`)
	d.once("DELETE /receivers/{name}", "siem", "")
	d.refuses("/sites", "", `"name":"north","from":{"quota_bytes":1073741824,"directory":"`+dir+`/missing"}`)
	d.accepts("/sites", "", `"name":"north","from":{"quota_bytes":1073741824,"directory":"`+dir+`"}`)
	d.accepts("/sites", "", `"name":"north","from":{"keep_yearly":2,"quota_bytes":1073741824,"directory":"`+dir+`"}`)
	d.refuses("/sites", "", `"name":"north","from":{"keep_yearly":1,"quota_bytes":1073741824,"directory":"`+dir+`"}`)
	d.refuses("/sites/{name}/takeover", "north", `"confirm":"north"`)
	d.accepts("/sites/{name}/revoke", "north", "")
	d.once("DELETE /sites/{name}", "north", "")
	d.refuses("/seals/accept", "", `"name":"a","reason":"its own log"`)
	d.refuses("/seals/accept", "", `"name":"b","reason":"nothing was found"`)
	d.refuses("/reviews", "", `"note":"`+strings.Repeat("x", 1<<16)+`"`)
}

// A host accepts a forwarded step from every role that may run the operation.
func TestOperatorRenewsThroughAnotherMember(t *testing.T) {
	t.Parallel()
	_, _, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	otto := w.user("otto", auth.Operator)
	w.make("g", spec(), protectedBy("a", "b"))
	before := w.sees("protected", protectedBy("a", "b"))
	if g, err := otto.RenewGuest(t.Context(), "g", console.RenewGuestRequest{}); err != nil || g.Term <= before.Term {
		t.Errorf("%+v, %v", g, err)
	}
}
