package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/console"
)

func TestSetAcceptsTheFlagsOfCreate(t *testing.T) {
	const boot = "no Raft command changes what a guest boots from"
	reasons := map[string]string{
		"kernel": boot, "initrd": boot, "cmdline": boot, "test": "fixed at creation: it waives the confirmation of faults",
		"disk": "--add-disk, --remove-disk, --disk-size and --disk-bus", "net": "--add-net, --remove-net, --bridge and --cable", "start": "an action: guest start",
	}
	p := &app{}
	set := p.guestSetCommand()
	p.guestCreateCommand().Flags().VisitAll(func(f *pflag.Flag) {
		if accepted := set.Flag(f.Name) != nil; accepted == (reasons[f.Name] != "") {
			t.Errorf("--%s: accepted by guest set: %t; reason why not: %q", f.Name, accepted, reasons[f.Name])
		}
		delete(reasons, f.Name)
	})
	if len(reasons) > 0 {
		t.Errorf("guest create has no such flags: %v", reasons)
	}
}

func TestSettingRequests(t *testing.T) {
	const three = "set ehr --hosts a,c --on-panic keep --cpus 2"
	const create = "create ehr --hosts a,b --kernel builtin:ledger "
	for _, c := range []struct {
		line, refused string
		code          int
		requests      string // ? marks a dry run
		want          string // in the bodies or the output
	}{
		{three, "", 0, "hardware? on-panic? hosts? hardware on-panic hosts", "warning: about hardware\n"},
		{three + " --dry-run", "", 0, "hardware? on-panic? hosts?", "dry run"},
		{three, "hosts?", exitRefused, "hardware? on-panic? hosts?", "--hosts: no (nothing was changed)"},
		{three, "on-panic", exitRefused, "hardware? on-panic? hosts? hardware on-panic", "--on-panic: no (already applied: hardware; not attempted: --hosts)"},
		{three + " --stop-timeout 1ms", "", exitUsage, "", "between 1s and 24h"},
		{"set ehr", "", exitUsage, "", "nothing to change"},
		{"set ehr --on-panic=", "", exitUsage, "", "restart, stop or keep"},
		{"set ehr --remove-net 0 --switch-control on", "", exitUsage, "", "separate command"},
		{"set ehr --cdrom-bus sata", "", exitUsage, "", "requires --cdrom"},
		{"set ehr --hosts a --pool", "", exitUsage, "", "pin the guest's hosts"},
		{"set ehr --cpus 2 --tpm", "ehr", exitRefused, "", "pollux: no"},
		{"set ehr --start-after a --start-after b,c", "", 0, "start-after", `["a","b","c"]`},
		{"set ehr --unprotected-max 1m/month", "", 0, "objective", `"unprotected_max_seconds":60,"count_maintenance":true`},
		{"set ehr --rooms 2", "", 0, "placement", `"apart":["db"]`},
		{"set ehr --os linux", "", 0, "cpu", `"hyperv":false`},
		{"set ehr --note= --add-tag db", "", 0, "labels", `"add_tags":["db"],"note":""`},
		{"set ehr --cdrom none --cdrom /b.iso", "", 0, "cdrom? cdrom? cdrom cdrom", `"drive":1`},
		{"stop-timeout ehr 1ms", "", exitUsage, "", "pollux: 1ms: specify default, or a time between 1s and 24h, like 5m\n"},
		{"start-after ehr none", "", 0, "start-after", `"start_after":[]`},
		{create + "--mode checkpoints --on-poweroff stop --start-after none --stop-timeout 2s", "", 0, "guests", `"on_panic":"restart","stop_ms":2000,"cpu"`},
		{create + "--switch-control on --net lan", "", 0, "guests", `"switch_control":true`},
		{create + "--switch-control on", "", exitUsage, "", "no network card"},
	} {
		var requests []string
		var bodies, out bytes.Buffer
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			name := filepath.Base(r.URL.Path)
			if bodies.Write(body); bytes.Contains(body, []byte(`"dry_run":true`)) {
				name += "?"
			}
			if r.Method != http.MethodGet {
				requests = append(requests, name)
			}
			var response any = console.Guest{Name: "ehr", Warnings: []string{"about " + name},
				Pool: &console.Rule{Apart: []string{"db"}}, Objective: &console.Objective{CountMaintenance: true}}
			if name == c.refused {
				w.WriteHeader(http.StatusConflict)
				response = console.Errorf(console.CodeRefused, "no")
			}
			_ = json.NewEncoder(w).Encode(response)
		}))
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		server.Listener.Close()
		server.Listener = l
		server.Start()
		p := &app{}
		root := p.rootCommand()
		root.SetOut(&out)
		root.SetErr(&out)
		root.SetIn(strings.NewReader(""))
		code := p.execute(t.Context(), root, append(strings.Fields("guest "+c.line), "--socket", socket))
		server.Close()
		if code != c.code || strings.Join(requests, " ") != c.requests || !strings.Contains(bodies.String()+out.String(), c.want) {
			t.Errorf("%s, with %q refused: exit code %d after %q\n%s\n%s", c.line, c.refused, code, requests, &bodies, &out)
		}
	}
}
