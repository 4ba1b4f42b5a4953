package main

import (
	"bytes"
	"context"
	"encoding/csv"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// forged stands at the begin of a line only where a text has broken out of its own.
const forged = "FORGED"

// untrustedTexts is what users, guests and VM descriptions may have written.
var untrustedTexts = []string{
	"x\n" + forged + " guest ehr: protected", "x\r\n" + forged + "\x1b[2J", "x\x1b]0;title\a", "\u009b2J\u202eabc\x7f", "x'; reboot # $(reboot) `reboot` \"\\ && " + forged,
	"=1+1|" + forged, "می\u200cخواهم 👩🏽\u200d⚕️ 山田　太郎", "שלום", "x\t\u2028" + forged, "%s%d%!(EXTRA " + forged + ")", "yes", "- x: [y] #" + forged, strings.Repeat("x\n"+forged, 1400),
}

// commandLines has the arguments of each command that calls the daemon. The user's input is harmless here; the answers
// are not.
var commandLines = map[string]string{
	"alarm acknowledge":     "ehr",
	"incident acknowledge":  "ehr",
	"incident list":         "",
	"incident show":         "ehr",
	"alarm list":            "",
	"alert add collector":   "ehr --server b",
	"alert add email":       "ehr --to a@b.example --server b",
	"alert add heartbeat":   "ehr --url https://b.example/x",
	"alert add snmp":        "ehr --server b --user u --password-file testdata/commands.txt",
	"alert add syslog":      "ehr --server b",
	"alert add webhook":     "ehr --url https://b.example/x",
	"alert list":            "",
	"alert remove":          "ehr",
	"alert test":            "ehr",
	"cert list":             "",
	"cert renew":            "",
	"cpu":                   "",
	"events":                "--limit 10 --details",
	"events reviewed":       "",
	"events accept":         "ehr --reason restored",
	"events seals":          "",
	"evidence":              "ehr",
	"fault inject disk":     "ehr --yes",
	"fault inject link":     "ehr --yes",
	"fault inject memory":   "ehr --yes",
	"fault inject process":  "ehr --yes",
	"fence status":          "",
	"fence test":            "ehr",
	"guest agent":           "ehr info",
	"backup list":           "",
	"backup restore":        "--all --from /srv",
	"backup hold":           "ehr",
	"backup holds":          "",
	"backup release":        "ehr",
	"backup plan adopt":     "ehr",
	"backup policy list":    "",
	"backup policy remove":  "gold",
	"backup policy set":     "gold --all --to /srv --when SCHEDULE --zone UTC",
	"backup plan remove":    "ehr",
	"backup plan run":       "ehr --dry-run",
	"backup plan set":       "ehr --to /srv --when SCHEDULE --zone UTC",
	"backup stop":           "ehr",
	"guest backup":          "ehr /srv --dry-run",
	"guest files list":      "ehr 3f9a1c07b2e4",
	"guest files copy":      "ehr 3f9a1c07b2e4 /disk0/etc . --dry-run",
	"guest export":          "ehr --stop",
	"guest drill":           "ehr --address 10.0.0.5/24 --probe tcp:443 --dry-run",
	"guest balloon":         "ehr 64M",
	"guest cdrom":           "ehr --eject",
	"guest cancel":          "ehr",
	"guest move-disk":       "ehr 0 bulk --no-wait",
	"storage":               "",
	"storage forget":        "b bulk --yes",
	"storage purge":         "b bulk --yes",
	"storage purge-deleted": "a ehr --yes",
	"guest clone":           "ehr twin --no-wait",
	"guest restore":         "ehr --from /srv --dry-run",
	"guest restore-points":  "ehr",
	"guest snapshot create": "ehr one --no-wait",
	"guest snapshot delete": "ehr one --yes",
	"guest snapshot list":   "ehr",
	"guest snapshot revert": "ehr one --yes --no-wait",

	"guest snapshot schedule": "ehr --off",

	"host maintenance plan":   "ehr --from 22:00 --for 2h --zone UTC",
	"host maintenance cancel": "ehr",
	"tasks":                   "",
	"tasks stop":              "ehr",

	"guest cpu":             "ehr --cpu host",
	"guest create":          "ehr --kernel builtin:ledger --hosts a,b",
	"guest rename":          "ehr records",
	"guest delete":          "ehr --yes",
	"guest dump":            "ehr /srv/dump --dry-run",
	"guest hosts":           "ehr a,b",
	"guest list":            "",
	"guest objective":       "ehr 30m/month",
	"guest on-panic":        "ehr stop",
	"guest on-poweroff":     "ehr stop",
	"guest restart-delay":   "ehr 30s",
	"guest mode":            "ehr lockstep",
	"guest on-slow-replica": "ehr throttle",
	"guest protect":         "ehr",
	"guest renew":           "ehr --wait 1s",
	"guest suspend":         "ehr",
	"guest resume":          "ehr",
	"guest discard-memory":  "ehr --yes",
	"guest reboot":          "ehr",
	"guest reset":           "ehr --yes",
	"guest set":             "ehr --cpus 2 --on-panic keep --os windows --cdrom none --unprotected-max 30m/month --note x --hosts a,b",
	"guest show":            "ehr",
	"guest start":           "ehr",
	"guest start-after":     "ehr pacs",
	"guest status":          "ehr",
	"guest stop":            "ehr",
	"guest stop-timeout":    "ehr 60s",
	"guest switch-control":  "ehr on",
	"guest switchover":      "ehr",
	"guest tag":             "ehr db",
	"guest untag":           "ehr db",
	"guest note":            "ehr text",
	"host maintenance off":  "ehr",
	"host maintenance on":   "ehr",
	"host list":             "",
	"list":                  "",
	"switchover":            "ehr b",
	"host show":             "ehr",
	"host-shutdown":         "--yes",
	"image delete":          "ehr --yes",
	"image list":            "",
	"image upload":          "testdata/commands.txt --name ehr.iso",
	"member remove":         "ehr --yes",
	"member replace":        "ehr new --yes",
	"member reset":          "ehr",
	"member revoke":         "ehr --yes",
	"load":                  "--host a --last 1h",
	"report":                "",
	"status":                "",
	"token":                 "ehr",
	"encryption add-key":    "--key-file testdata/recovery.txt",
	"encryption enable":     "--key-file testdata/recovery.txt --yes",
	"encryption rotate":     "--key-file testdata/recovery.txt --yes",
	"encryption status":     "",
	"site list":             "",
	"site move":             "ehr --no-wait --yes",
	"site test":             "ehr --no-wait",
	"site remove":           "ehr",
	"site revoke":           "ehr",
	"site send":             "ehr --address b:1",
	"site takeover":         "ehr --no-wait --yes",
	"placement plan":        "",
	"placement on":          "",
	"placement off":         "",
	"guest placement":       "ehr pool",
	"upgrade plan":          "",
	"upgrade run":           "--dry-run --state testdata/no-upgrade.json",
	"user add":              "ehr --role viewer",
	"user list":             "",
	"user logout":           "ehr",
	"user password":         "ehr --password-file testdata/password",
	"user sessions":         "",
	"user totp":             "ehr",
	"user role":             "ehr viewer",
	"user policy":           "",
	"user remove":           "ehr",
	"user renew":            "ehr",
	"why":                   "ehr",
}

// localCommands are the commands that show no answer of a daemon.
var localCommands = map[string]string{
	"bench": "measures", "demo": "has guests of its own", "demo keeper": "is a part of that", "demo agent": "is a part of that", "vm run": "shows the guest's own console",
	"guest console": "shows the guest's own console",
	"help":          "prints built-in text",
	"openapi":       "reports this version",
	"console":       "is guest console",
	"guest screen":  "shows the guest's own screen", "guest screenshot": "writes a file", "guest keys": "reports nothing",
	"events export": "writes files, and prints what it reads in them", "events keys": "prints a list of texts, as far as the answer has event logs",
	"support-bundle": "writes a file, and names the members that are missing from it",
	"site accept":    "writes a file, and shows what was typed",
	"config check":   "reads a file", "cert confirm": "needs a key that fits; its answer is two fingerprints", "events verify": "reads a file", "version": "describes itself",
	"disk check": "reads files", "disk create": "writes a file", "disk export": "writes a file", "disk import": "writes a file", "disk info": "reads a file", "disk resize": "writes a file",
	"init": "founds a cluster", "setup": "founds a cluster, or joins one", "join": "speaks to another machine", "recover": "reads this machine's log", "host": "is the daemon", "daemon": "is the daemon", "witness": "is the daemon",
	"serve-files": "is the daemon's", "import-image": "is the daemon's", "dataplane": "is the daemon's", "fork": "is the daemon's", "dataplane-events": "is the daemon's", "dataplane-tpm": "is the daemon's", "fault report": "reports nothing", "man-pages": "writes files", "encryption new-key": "writes a file", "guest import": "has its test below",
	"qualify": "has a report, whose texts are tried beside it", "qualify guest": "is a part of that",
}

// Whatever stands in an answer of the daemon, it stays a text: in tables, in JSON and YAML, and in messages of errors. The answers are made
// from their types, so that a new field is among them; a command without a line above fails.
func TestAnswersStayTexts(t *testing.T) {
	d := newLiar(t)
	seen := map[string]bool{}
	for _, c := range leaves((&app{}).rootCommand()) {
		path := commandKey(c)
		seen[path] = true
		line, asks := commandLines[path]
		if _, none := localCommands[path]; asks == none {
			t.Errorf("`pollux %s` is new: give it a line in commandLines, so that its output is tested, or explain in localCommands why it shows no answer", path)
			continue
		}
		if !asks {
			continue
		}
		formats := []string{"table"}
		if c.Flag("output") != nil {
			formats = append(formats, "json", "yaml")
		}
		if path == "events" {
			formats = append(formats, "csv")
		}
		for _, format := range formats {
			rounds := 2
			if format == "table" {
				rounds = 4
			}
			if strings.HasSuffix(line, "--yes") { // what is shown before a question
				d.turn(1, false)
				_, errs := d.command(t, strings.Fields(path+" "+strings.TrimSuffix(line, "--yes")))
				checkPage(t, path+" (question)", errs, false)
			}
			for round := range rounds {
				args := append(strings.Fields(path), strings.Fields(line)...)
				if i := slices.Index(args, "SCHEDULE"); i >= 0 {
					args[i] = "every 6h" // which is two words
				}
				if len(formats) > 1 {
					args = append(args, "-o", format)
				}
				d.turn(uint64(round), round == 3) // the last one of a table: errors
				out, errs := d.command(t, args)
				if path == "events" && format == "json" { // lines of the log as they are, unless it is a terminal that gets them
					out = textfmt.JSON(out)
				}
				checkOutput(t, strings.Join(args, " "), format, out)
				checkPage(t, strings.Join(args, " ")+" (errors)", errs, false)
			}
		}
	}
	for path := range commandLines {
		if !seen[path] {
			t.Errorf("there is no `pollux %s`", path)
		}
	}
}

func leaves(c *cobra.Command) (all []*cobra.Command) {
	if !c.HasSubCommands() || c.LocalFlags().Lookup("output") != nil {
		all = append(all, c)
	}
	for _, s := range c.Commands() {
		all = append(all, leaves(s)...)
	}
	return all
}

func checkOutput(t *testing.T, what, format, out string) {
	t.Helper()
	var texts []string
	switch format {
	case "json":
		for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
			var v any
			if err := d.Decode(&v); err != nil {
				t.Errorf("%s: %v: %.300q", what, err, out)
				return
			}
			texts = append(texts, textsOf(v)...)
		}
	case "yaml":
		for l := range strings.SplitSeq(out, "\n") {
			if i := strings.Index(l, `"`); i >= 0 {
				for rest := l[i:]; strings.HasPrefix(rest, `"`); {
					quoted, err := strconv.QuotedPrefix(rest)
					if err != nil {
						t.Errorf("%s: %v: %.300q", what, err, l)
						return
					}
					text, _ := strconv.Unquote(quoted)
					texts = append(texts, text)
					rest = strings.TrimPrefix(rest[len(quoted):], ": ")
				}
			}
		}
	}
	if format == "csv" {
		rows, err := csv.NewReader(strings.NewReader(out)).ReadAll()
		if err != nil {
			t.Errorf("%s: %v: %.300q", what, err, out)
		}
		for _, cell := range slices.Concat(rows...) {
			if strings.HasPrefix(cell, "=") {
				t.Errorf("%s: a spreadsheet calculates %.300q", what, cell)
			}
		}
	}
	checkPage(t, what, out, true)
	for _, text := range texts {
		if strings.Contains(text, forged) && !truth(text) {
			t.Errorf("%s: the true text has become %.300q", what, text)
		}
	}
}

// truth reports whether a text contains one of the texts that were sent, unchanged.
func truth(text string) bool {
	for _, s := range untrustedTexts {
		if strings.Contains(text, s) {
			return true
		}
	}
	return false
}

func textsOf(v any) (all []string) {
	switch v := v.(type) {
	case string:
		return []string{v}
	case []any:
		for _, e := range v {
			all = append(all, textsOf(e)...)
		}
	case map[string]any:
		for k, e := range v {
			all = append(append(all, k), textsOf(e)...)
		}
	}
	return all
}

// checkPage looks for terminal control sequences and for forged lines. With strict, an indented one counts as forged
// too.
func checkPage(t *testing.T, what, page string, strict bool) {
	t.Helper()
	for l := range strings.SplitSeq(page, "\n") {
		begin := l
		if strict {
			begin = strings.TrimSpace(l)
		}
		if textfmt.Text(l) != l || strings.HasPrefix(begin, forged) {
			t.Errorf("%s shows the line %.300q", what, l)
			return
		}
	}
}

// liar is a daemon whose answers are well-formed but contain hostile text.
type liar struct {
	socket  string
	answers map[string]reflect.Type // by method and path

	mu      sync.Mutex
	chance  *rand.Rand
	refuses bool
	asked   string
	changes []string // the requests for operations that were no dry runs
}

// known is what the liar's guests, hosts and users are called by who asks.
const known = "ehr"

func newLiar(t *testing.T) *liar {
	dir, err := os.MkdirTemp("", "pollux") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	d := &liar{socket: filepath.Join(dir, "s"), answers: map[string]reflect.Type{}}
	d.turn(1, false) // some questions share a path: the second one has an answer already
	l, err := net.Listen("unix", d.socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: d}
	go server.Serve(l)
	t.Cleanup(func() { server.Close() })
	t.Setenv(socketVariable, d.socket)
	// The client's methods determine the answer type of each request.
	c := reflect.ValueOf(console.NewClient(d.socket))
	for i := range c.NumMethod() {
		m := c.Method(i).Type()
		args := []reflect.Value{reflect.ValueOf(t.Context())}
		for a := 1; a < m.NumIn(); a++ {
			arg := reflect.New(m.In(a)).Elem() // a pointer to an earlier answer may be nil
			if arg.Kind() == reflect.String {
				arg.SetString(known)
			}
			args = append(args, arg)
		}
		c.Method(i).Call(args)
		d.mu.Lock()
		if d.asked == "" {
			t.Errorf("Client.%s asks nothing", c.Type().Method(i).Name)
		}
		d.answers[d.asked], d.asked = m.Out(0), ""
		d.mu.Unlock()
	}
	return d
}

// turn begins a round: other texts in other fields, or nothing but errors.
func (d *liar) turn(seed uint64, refuses bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.chance, d.refuses = rand.New(rand.NewPCG(seed, 7)), refuses
}

func (d *liar) command(t *testing.T, args []string) (out, errs string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var o, e bytes.Buffer
	p := &app{}
	root := p.rootCommand()
	root.SetOut(&o)
	root.SetErr(&e)
	root.SetIn(strings.NewReader(""))
	if code := p.execute(ctx, root, args); code == exitUsage && strings.Contains(e.String(), "Run `pollux help`") && !d.refuses {
		t.Errorf("pollux %s: %s", strings.Join(args, " "), e.String())
	}
	return o.String(), e.String()
}

func (d *liar) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	path := strings.TrimSuffix(r.URL.Path, ".iso")
	for _, s := range untrustedTexts { // names from an answer before
		path = strings.ReplaceAll(path, s, known)
	}
	d.asked = r.Method + " " + path
	var body struct {
		DryRun bool `json:"dry_run"`
	}
	if json.NewDecoder(r.Body).Decode(&body); r.Method != http.MethodGet && !body.DryRun && r.URL.Query().Get("dry_run") != "true" {
		d.changes = append(d.changes, d.asked)
	}
	answer, ok := d.answers[d.asked]
	switch {
	case ok && path == "/api/v1/history" && !d.refuses: // a stream of lines
		for seq := range uint64(2) {
			var e console.Event
			d.fill(reflect.ValueOf(&e).Elem(), 0)
			e.Seq = seq + 1
			json.NewEncoder(w).Encode(e)
		}
		fmt.Fprintln(w, `{"end":{"events":2}}`)
	case !ok || d.refuses:
		w.WriteHeader(http.StatusConflict)
		e := &console.Error{Code: console.CodeRefused, Message: "there is no " + d.asked}
		if d.refuses {
			e.Message = untrustedTexts[d.chance.IntN(len(untrustedTexts))]
		}
		json.NewEncoder(w).Encode(e)
	default:
		v := reflect.New(answer).Elem()
		d.fill(v, 0)
		json.NewEncoder(w).Encode(v.Interface())
	}
}

// fill puts something into each field that can be sent.
func (d *liar) fill(v reflect.Value, depth int) {
	if !v.CanSet() || depth > 12 {
		return
	}
	text := untrustedTexts[d.chance.IntN(len(untrustedTexts))]
	switch v.Interface().(type) {
	case time.Time:
		v.Set(reflect.ValueOf(time.Unix(1_800_000_000, 0)))
		return
	case json.RawMessage:
		b, _ := json.Marshal(map[string]string{text: text})
		v.SetBytes(b)
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Bool:
		v.SetBool(d.chance.IntN(2) == 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(d.chance.Int64N(3))
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(d.chance.Uint64N(3))
	case reflect.Float32, reflect.Float64:
		v.SetFloat(float64(d.chance.IntN(3)))
	case reflect.Interface:
		if v.NumMethod() == 0 {
			v.Set(reflect.ValueOf(text))
		}
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.fill(v.Elem(), depth+1)
	case reflect.Struct:
		for i := range v.NumField() {
			d.fill(v.Field(i), depth+1)
		}
	case reflect.Array:
		for i := range v.Len() {
			d.fill(v.Index(i), depth+1)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 2, 2))
		for i := range v.Len() {
			d.fill(v.Index(i), depth+1)
		}
	case reflect.Map:
		key, value := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		d.fill(key, depth+1)
		d.fill(value, depth+1)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	}
}

// foreignMachine is a description in which each § is untrusted text.
const foreignMachine = `<domain type="§kvm"><name>§</name><title>§</title><memory unit="MiB">512</memory><vcpu current="§1">1</vcpu><cpu mode="§host-model"><model>§</model><feature name="§"/></cpu>
<os firmware="efi"><type arch="x86_64" machine="§">hvm</type><nvram>§</nvram><boot dev="§hd"/></os><features><hyperv mode="§"/></features><on_reboot>§restart</on_reboot><clock offset="§utc"/><devices>
<disk type="file" device="disk"><driver name="§qemu" type="raw" cache="§"/><source file="disk.raw"/><target dev="§vda" bus="§virtio"/><serial>§</serial></disk>
<interface type="bridge"><source bridge="§lan"/><model type="§virtio"/><mac address="52:54:00:00:00:01"/><alias name="§"/></interface>
<video><model type="§"/></video><hostdev mode="§"/><channel type="unix"><target name="§"/></channel></devices><other what="§">§</other></domain>`

// A machine's description shows nothing but its texts, wherever in it they stand: in the table, in errors, in what is advised.
func TestMachinesStayTexts(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(socketVariable, "nobody")
	if err := os.WriteFile("disk.raw", make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	d := liar{}
	parts := strings.Split(foreignMachine, "§")
	for i := range len(parts) - 1 {
		for j := i % 4; j < len(untrustedTexts); j += 4 {
			var text bytes.Buffer
			if err := xml.EscapeText(&text, []byte(untrustedTexts[j])); err != nil {
				t.Fatal(err)
			}
			machine := strings.Join(parts[:i+1], "") + text.String() + strings.Join(parts[i+1:], "")
			if err := os.WriteFile("machine.xml", []byte(machine), 0o600); err != nil {
				t.Fatal(err)
			}
			out, errs := d.command(t, []string{"guest", "import", known, "machine.xml", "--dry-run"})
			what := "import with " + parts[i][max(0, len(parts[i])-20):] + "§"
			checkPage(t, what, out, true)
			checkPage(t, what+" (errors)", errs, false)
		}
	}
}
