package web

import (
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/api/openapi"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// given are the API operations that pages issue: what has to be posted for each, and what offers it on which page.
var given = map[string]struct {
	post    string
	fields  url.Values
	on      string
	offered string
}{
	"POST /api/v1/alarms/{id}/acknowledge":       {"/alarms/card-a1/acknowledge", nil, "/alarms", `action="/alarms/card-a1/acknowledge"`},
	"POST /api/v1/incidents/{id}/acknowledge":    {"/incidents/7c1e40a9b3d2/acknowledge", nil, "/", `action="/incidents/7c1e40a9b3d2/acknowledge"`},
	"DELETE /api/v1/alarms/{id}/acknowledge":     {"/alarms/disk-b/release", nil, "/alarms", `action="/alarms/disk-b/release"`},
	"POST /api/v1/guests":                        {"/create", url.Values{"name": {"x"}, "memory": {"1"}, "cpus": {"1"}, "disk": {"1"}, "host": {"a"}, "copy": {"b"}}, "/guests", `href="/create"`},
	"DELETE /api/v1/guests/{name}":               doneTo("reports", "delete", url.Values{"name": {"reports"}}),
	"POST /api/v1/guests/{name}/start":           doneTo("reports", "start", nil),
	"POST /api/v1/guests/{name}/stop":            doneTo("ehr-web", "stop", url.Values{"name": {"ehr-web"}}),
	"POST /api/v1/guests/{name}/switchover":      doneTo("ehr-web", "switchover", nil),
	"POST /api/v1/guests/{name}/protect":         doneTo("alone", "protect", nil),
	"POST /api/v1/guests/{name}/renew":           doneTo("ehr-web", "renew", nil),
	"POST /api/v1/guests/{name}/suspend":         doneTo("ehr-web", "suspend", url.Values{"name": {"ehr-web"}}),
	"POST /api/v1/guests/{name}/resume":          doneTo("asleep", "resume", nil),
	"POST /api/v1/guests/{name}/discard-memory":  doneTo("asleep", "discard-memory", url.Values{"name": {"asleep"}}),
	"POST /api/v1/guests/{name}/reboot":          doneTo("ehr-web", "reboot", url.Values{"name": {"ehr-web"}}),
	"POST /api/v1/guests/{name}/rename":          doneTo("reports", "rename", url.Values{"new_name": {"statistics"}}),
	"POST /api/v1/guests/{name}/reset":           doneTo("ehr-web", "reset", url.Values{"name": {"ehr-web"}}),
	"POST /api/v1/guests/{name}/dump":            doneTo("crashed", "dump", url.Values{"path": {"/srv/dump"}}),
	"POST /api/v1/guests/{name}/fault":           doneTo("ehr-web", "fault", url.Values{"name": {"ehr-web"}}),
	"POST /api/v1/guests/{name}/console":         {"/guests/ehr-web/console/keys", nil, "/guests/ehr-web", `href="/guests/ehr-web/console"`},
	"POST /api/v1/guests/{name}/screen":          {"/guests/windows/screen/input", nil, "/guests/windows", `href="/guests/windows/console"`},
	"POST /api/v1/guests/{name}/agent":           doneTo("ehr-web", "agent", url.Values{"command": {"ping"}}),
	"POST /api/v1/guests/{name}/balloon":         doneTo("ehr-web", "balloon", url.Values{"memory": {"512"}}),
	"POST /api/v1/guests/{name}/drill":           doneTo("ehr-web", "drill", url.Values{"address": {"10.0.0.5/24"}, "probes": {"tcp:443"}}),
	"POST /api/v1/guests/{name}/stop-drill":      doneTo("ehr-db", "stop-drill", nil),
	"POST /api/v1/guests/{name}/drill-plan":      doneTo("ehr-web", "drill-plan", nil),
	"POST /api/v1/guests/{name}/backup":          doneTo("ehr-web", "backup", url.Values{"directory": {"/srv/backup"}}),
	"POST /api/v1/guests/{name}/backup-plan":     doneTo("ehr-web", "backup-plan", confirmed(setPlanAction, planForm)),
	"DELETE /api/v1/guests/{name}/backup-plan":   doneTo("ehr-web", "no-backup-plan", nil),
	"POST /api/v1/guests/{name}/backup-run":      doneTo("ehr-web", "backup-run", nil),
	"POST /api/v1/guests/{name}/export-stop":     doneTo("exported", "export-stop", nil),
	"POST /api/v1/guests/{name}/backup-stop":     doneTo("ehr-db", "backup-stop", nil),
	"POST /api/v1/guests/{name}/hardware":        doneTo("reports", "hardware", url.Values{"memory": {"4"}, "cpus": {"2"}, "opened": {""}}),
	"POST /api/v1/guests/{name}/move-disk":       doneTo("reports", "move-disk", url.Values{"disk": {"1"}, "storage": {"bulk"}}),
	"POST /api/v1/guests/{name}/cpu":             doneTo("reports", "cpu", url.Values{"policy": {"pair"}}),
	"POST /api/v1/guests/{name}/on-slow-replica": doneTo("ehr-web", "on-slow-replica", url.Values{"policy": {"mirror=10s"}}),
	"POST /api/v1/guests/{name}/mode":            doneTo("ehr-web", "mode", url.Values{"mode": {"lockstep"}}),
	"POST /api/v1/guests/{name}/on-panic":        doneTo("ehr-web", "on-panic", url.Values{"on_panic": {"stop"}}),
	"POST /api/v1/guests/{name}/on-poweroff":     doneTo("ehr-web", "on-poweroff", url.Values{"on_poweroff": {"stop"}}),
	"POST /api/v1/guests/{name}/restart-delay":   doneTo("ehr-web", "restart-delay", url.Values{"seconds": {"30"}}),
	"POST /api/v1/guests/{name}/stop-timeout":    doneTo("ehr-web", "stop-timeout", url.Values{"seconds": {"90"}}),
	"POST /api/v1/guests/{name}/start-after":     doneTo("ehr-web", "start-after", nil),
	"POST /api/v1/guests/{name}/hosts":           doneTo("ehr-web", "hosts", url.Values{"hosts": {"a, b"}, "warned": {"hosts=a%2C+b"}}),
	"POST /api/v1/guests/{name}/placement":       doneTo("ehr-web", "placement", nil),
	"POST /api/v1/placement":                     {"/placement", nil, "/placement", `action="/placement"`},
	"POST /api/v1/guests/{name}/switch-control":  doneTo("ehr-web", "switch-control", url.Values{"frames": {"are dropped"}}),
	"POST /api/v1/guests/{name}/objective":       doneTo("ehr-web", "objective", url.Values{"minutes": {"30"}}),
	"POST /api/v1/guests/{name}/labels":          {"/guests/ehr-web/labels", url.Values{"tags": {"db"}}, "/guests/ehr-web", `href="/guests/ehr-web/labels"`},
	"POST /api/v1/guests/{name}/cdrom":           doneTo("reports", "cdrom", nil),
	"POST /api/v1/guests/{name}/restore":         doneTo("reports", "restore", url.Values{"name": {"reports"}, "directory": {"/srv/backup"}, "backup": {"3"}}),
	"POST /api/v1/guests/{name}/clone":           doneTo("ehr-web", "clone", url.Values{"as": {"x"}}),
	"POST /api/v1/guests/{name}/snapshot":        doneTo("ehr-web", "snapshot", url.Values{"snapshot": {"x"}, "days": {"7"}}),
	"POST /api/v1/guests/{name}/revert":          doneTo("kept", "revert", url.Values{"name": {"kept"}, "snapshot": {"before"}}),
	"POST /api/v1/guests/{name}/delete-snapshot": doneTo("kept", "delete-snapshot", url.Values{"name": {"kept"}, "snapshot": {"before"}}),
	"POST /api/v1/guests/{name}/cancel":          doneTo("kept", "cancel", url.Values{"for": {"twin"}}),

	"POST /api/v1/guests/{name}/read-files":        {"/guests/reports/files/3f9a1c07b2e4", url.Values{"file": {"/disk0/x"}}, "/guests/reports/restore-points", `href="/guests/reports/files/3f9a1c07b2e4"`},
	"POST /api/v1/guests/{name}/scan-backups":      {"/guests/reports/scan-backups", url.Values{"directory": {"/b"}}, "/guests/reports/restore-points", `action="/guests/reports/scan-backups"`},
	"POST /api/v1/guests/{name}/snapshot-schedule": doneTo("ehr-web", "snapshot-schedule", url.Values{"when": {"daily 02:00"}, "days": {"7"}}),

	"POST /api/v1/members/{name}/maintenance-window":   {"/hosts/a/window", url.Values{"from": {"22:00"}, "until": {"23:00"}, "zone": {"UTC"}}, "/hosts/a", `href="/hosts/a/window"`},
	"DELETE /api/v1/members/{name}/maintenance-window": {"/hosts/a/window/cancel", nil, "/hosts/a", `action="/hosts/a/window/cancel"`},

	"POST /api/v1/guests/{name}/backup-adopt": doneTo("ehr-web", "backup-adopt", nil),
	"POST /api/v1/backup-policies":            {"/backup-policies/gold/do/edit", confirmed(policyActions.actions[1], planForm), "/backup-policies", `/gold/do/edit"`},
	"POST /api/v1/holds":                      {"/holds/_all/do/place", nil, "/backup-policies", `/holds/_all/do/place"`},
	"POST /api/v1/holds/release":              {"/holds/ehr-db/do/release", url.Values{"name": {"ehr-db"}}, "/guests/ehr-db/backups", `/holds/ehr-db/do/release"`},
	"DELETE /api/v1/backup-policies/{name}":   {"/backup-policies/gold/do/remove", url.Values{"name": {"gold"}}, "/backup-policies", `/gold/do/remove"`},

	"POST /api/v1/guest-orders":    {"/several", url.Values{"order": {"start"}, "guest": {"reports"}}, "/guests", `action="/several"`},
	"POST /api/v1/tasks/{id}/stop": {"/tasks/3f9c1a0b5d7e2468/stop", nil, "/tasks", `href="/tasks/3f9c1a0b5d7e2468/stop"`},

	"POST /api/v1/reviews":                       {"/events/reviewed", url.Values{"through": {"b:7"}, "days": {"7"}}, "/events?since_review=1", `action="/events/reviewed"`},
	"POST /api/v1/tokens":                        {"/join", url.Values{"name": {"c"}, "role": {"host"}}, "/", `href="/join"`},
	"DELETE /api/v1/members/{name}":              {"/hosts/a/do/remove", url.Values{"name": {"a"}}, "/hosts/a", `/do/remove"`},
	"POST /api/v1/members/{name}/replace":        {"/hosts/a/do/replace", url.Values{"name": {"a"}, "by": {"b"}, "warned": {"by=b"}}, "/hosts/a", `/do/replace"`},
	"POST /api/v1/members/{name}/purge-storage":  {"/hosts/a/do/purge-storage", url.Values{"name": {"a"}, "storage": {"bulk"}}, "/hosts/a", `/do/purge-storage"`},
	"POST /api/v1/members/{name}/purge-deleted":  {"/hosts/a/do/purge-deleted", url.Values{"name": {"a"}, "guest": {"old"}}, "/hosts/a", `/do/purge-deleted"`},
	"POST /api/v1/members/{name}/forget-storage": {"/hosts/b/do/forget-storage", url.Values{"name": {"b"}, "storage": {"bulk"}}, "/hosts/b", `/do/forget-storage"`},
	"POST /api/v1/members/{name}/reset":          {"/hosts/a/do/reset", nil, "/hosts/a", `/do/reset"`},
	"POST /api/v1/members/{name}/maintenance":    {"/hosts/a/maintenance", nil, "/hosts/a", `action="/hosts/a/maintenance"`},
	"POST /api/v1/fence/test":                    {"/hosts/a/do/power", nil, "/hosts/a", `/do/power"`},
	"POST /api/v1/session/password":              {"/account/password", nil, "/account", `action="/account/password"`},
	"POST /api/v1/session/codes":                 {"/account/codes/on", nil, "/account", `href="/account/codes"`},
	"POST /api/v1/session/logout":                {"/account/logout", url.Values{"session": {"s1"}}, "/account", `action="/account/logout"`},
	"POST /api/v1/users":                         {"/users/_all/do/new", url.Values{"user": {"x"}, "role": {"viewer"}, "password": {"p"}, "again": {"p"}}, "/users", `href="/users/_all/do/new"`},
	"POST /api/v1/login-policy":                  {"/users/_all/do/require-codes", nil, "/users", `href="/users/_all/do/require-codes"`},
	"POST /api/v1/users/{name}/role":             {"/users/ben/do/role", url.Values{"role": {"viewer"}}, "/users/ben", `/do/role"`},
	"POST /api/v1/users/{name}/password":         {"/users/ben/do/password", url.Values{"password": {"p"}, "again": {"p"}}, "/users/ben", `/do/password"`},
	"POST /api/v1/users/{name}/codes":            {"/users/ben/do/reset-codes", url.Values{"name": {"ben"}}, "/users/ben", `/do/reset-codes"`},
	"POST /api/v1/users/{name}/logout":           {"/users/ben/do/logout", nil, "/users/ben", `/do/logout"`},
	"POST /api/v1/users/{name}/renew":            {"/users/ben/do/renew", nil, "/users/ben", `/do/renew"`},
	"DELETE /api/v1/users/{name}":                {"/users/ben/do/remove", url.Values{"name": {"ben"}}, "/users/ben", `/do/remove"`},
	"POST /api/v1/receivers":                     {"/new-receiver/email", url.Values{"name": {"x"}}, "/receivers", `href="/new-receiver/email"`},
	"DELETE /api/v1/receivers/{name}":            {"/receivers/night/remove", url.Values{"name": {"night"}}, "/receivers", `href="/receivers/night"`},
	"POST /api/v1/receivers/{name}/test":         {"/receivers/night/test", nil, "/receivers", `action="/receivers/night/test"`},
	"POST /api/v1/seals/accept":                  {"/seals/accept", url.Values{"member": {"b"}, "reason": {"restored"}}, "/seals", `action="/seals/accept"`},
	"POST /api/v1/guests/{name}/support":         {"/support", url.Values{"guest-data": {"ehr-db"}}, "/support", `action="/support"`},
	"POST /api/v1/seals/archive":                 {"/seals/archive", url.Values{"for": {"visit"}}, "/seals", `action="/seals/archive"`},
	"POST /api/v1/encryption/enable":             {"/encryption/enable", url.Values{"secret": {"x"}}, "/encryption", `action="/encryption/enable"`},
	"POST /api/v1/encryption/rotate":             {"/encryption/rotate", url.Values{"secret": {"x"}}, "/encryption", `action="/encryption/rotate"`},
	"POST /api/v1/encryption/keys":               {"/encryption/keys", url.Values{"secret": {"x"}}, "/encryption", `action="/encryption/keys"`},
	"POST /api/v1/images/{name}/import":          {"/images/pacs.ova/import", url.Values{"name": {"x"}}, "/images", `href="/images/pacs.ova/import"`},
	"DELETE /api/v1/images/{name}":               {"/images/debian-12.iso/do/delete", nil, "/images", `href="/images/debian-12.iso/do/delete"`},
	"POST /api/v1/sites":                         {"/sites/new/do/new-send", url.Values{"site": {"x"}, "address": {"c:1"}}, "/sites", `href="/sites/new/do/new-send"`},
	"DELETE /api/v1/sites/{name}":                {"/sites/north/do/remove", url.Values{"name": {"north"}}, "/sites", `href="/sites/north/do/remove"`},
	"POST /api/v1/sites/{name}/test":             {"/sites/north/do/test", url.Values{"guests": {"lab"}}, "/sites", `href="/sites/north/do/test"`},
	"POST /api/v1/sites/{name}/move":             {"/sites/south/do/move", url.Values{"name": {"south"}}, "/sites", `href="/sites/south/do/move"`},
	"DELETE /api/v1/sites/{name}/move":           {"/sites/east/do/cancel-move", url.Values{}, "/sites", `href="/sites/east/do/cancel-move"`},
	"POST /api/v1/sites/{name}/revoke":           {"/sites/north/do/revoke", url.Values{"name": {"north"}}, "/sites", `href="/sites/north/do/revoke"`},
	"POST /api/v1/sites/{name}/takeover":         {"/sites/north/do/takeover", url.Values{"name": {"north"}}, "/sites", `href="/sites/north/do/takeover"`},
}

// leftOut are the others, and why no page gives them.
var leftOut = map[string]string{
	"DELETE /api/v1/session":                  "API clients log out with it; pages post to /leave",
	"PUT /api/v1/images/{name}":               "the script of /images streams the file to the API itself",
	"POST /api/v1/trials":                     "the guest of a trial is there for as long as the program that has asked: `pollux qualify`",
	"POST /api/v1/members/{name}/survey":      "a question: the form of a new guest asks it",
	"POST /api/v1/members/{name}/link":        "it loads a link to measure it, for `pollux qualify`",
	"POST /api/v1/guests/{name}/export-point": "`pollux guest export --point`",
	"POST /api/v1/guests/{name}/list-files":   "a question: the page of a folder asks it",
	"POST /api/v1/guests/{name}/export":       "its reader is a command on the host: `pollux guest export`",
	"POST /api/v1/qualifications":             "`pollux qualify` reports its result",
	"POST /api/v1/memory-errors":              "a machine's own tools report its errors",
	"POST /api/v1/host-shutdown":              "a machine asks it when it shuts down. Maintenance is for people",
	"POST /api/v1/certificates/copy":          "the copy of the key is a file of the user who confirms it",
	"POST /api/v1/certificates/renew":         "members renew theirs by themselves, and a key that was stolen is replaced on its host",
}

func doneTo(guest, operation string, fields url.Values) (g struct {
	post    string
	fields  url.Values
	on      string
	offered string
}) {
	g.on = "/guests/" + guest
	g.offered = g.on + "/do/" + operation
	g.post, g.fields, g.offered = g.offered, fields, `href="`+g.offered+`"`
	return g
}

// Every new API operation needs an entry here: which page issues it, or why none does. It is offered only to roles that
// may issue it.
func TestEveryOperationOfTheAPIIsOnAPage(t *testing.T) {
	all := slices.DeleteFunc(api.Routes(), func(o openapi.Operation) bool { return strings.HasPrefix(o.Pattern, "GET ") || len(o.Roles) == 0 })
	if len(all) < 40 {
		t.Fatalf("only %d operations are found", len(all))
	}
	known := []string{}
	for _, found := range all {
		pattern, may := found.Pattern, found.Roles
		known = append(known, pattern)
		g, is := given[pattern]
		if !is {
			if leftOut[pattern] == "" {
				t.Errorf("%s: which page issues this operation? Add it to given, or explain in leftOut why none does", pattern)
			}
			continue
		}
		site := invented.Night().WithPast(time.Now())
		site.Set("/guests/alone", invented.M{"name": "alone", "state": "solo", "primary": "a", "spec": invented.M{"hosts": []string{"a", "b"}}})
		site.WithSeals(time.Now())
		site.WithTasks(time.Now()).WithIncident(time.Now(), true)
		site.WithPool()
		site.WithRestorePoints("reports")
		site.Set("/encryption", invented.M{"enabled": g.post != "/encryption/enable"})
		site.Set("/guests/crashed", crashed)
		site.Set("/guests/exported", exported)
		site.Set("/guests/kept", withSnapshot)
		site.Set("/guests/asleep", asleep)
		site.Set("/guests/windows", invented.WithScreen("windows"))
		w := New(site, nil)
		answer := post(w, g.post, g.fields)
		meant := http.NewServeMux()
		hits := 0
		meant.HandleFunc(pattern, func(http.ResponseWriter, *http.Request) { hits++ })
		for _, o := range site.Operations() {
			meant.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(o.Method, "/api/v1"+o.Path, nil))
		}
		if hits != 1 {
			t.Errorf("%s: a post to %s has issued %v: %d", pattern, g.post, site.Operations(), answer.Code)
		}
		for _, role := range auth.Roles {
			site.Set("/session", invented.M{"name": "x", "role": role})
			if page := withTabs(t, New(site, nil), g.on); strings.Contains(page, g.offered) != slices.Contains(may, role) {
				t.Errorf("%s: %s offers it to a user with the role %s: %v", pattern, g.on, role, !slices.Contains(may, role))
			}
		}
	}
	for pattern := range given {
		if !slices.Contains(known, pattern) {
			t.Errorf("%s: there is no such operation", pattern)
		}
	}
	for pattern := range leftOut {
		if !slices.Contains(known, pattern) {
			t.Errorf("%s: there is no such operation", pattern)
		}
	}
}

func TestTemplatesNameKnownOperations(t *testing.T) {
	pages, _ := filepath.Glob("templates/*.html")
	common, _ := filepath.Glob("templates/common/*.html")
	unused := maps.Clone(templateOperations)
	for _, file := range append(pages, common...) {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\.Can "(\w+)"`).FindAllStringSubmatch(string(text), -1) {
			if delete(unused, m[1]); templateOperations[m[1]] == nil {
				t.Errorf("%s: add %s to templateOperations", file, m[1])
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("no template uses %v", slices.Sorted(maps.Keys(unused)))
	}
}
