package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/console"
)

// figures are what Nagios and its heirs read behind the first bar of the first line.
var figures = regexp.MustCompile(`^POLLUX [A-Z]+ - [^|\n]+ \|( [a-z_]+=\d+(;\d*){0,4})+\n`)

// Anything that needs attention is at least a warning, and anything that needs it now is critical.
func TestVerdictsForMonitoring(t *testing.T) {
	calm := &console.ClusterStatus{Sentence: "Any one machine may fail.", Quorum: console.Quorum{Healthy: true, Voters: 3, Reachable: 3, Needed: 2}}
	lost := &console.ClusterStatus{Quorum: console.Quorum{Voters: 3, Reachable: 1, Needed: 2}}
	can := alarms.New(alarms.Alarm{Code: alarms.VoterSilent, Host: "b", Text: "the voter b | does not\nanswer", Remedy: "start it"})
	must := alarms.New(alarms.Alarm{Code: alarms.GuestDown, Guest: "ehr", Text: "guest ehr is down"})
	must.Acknowledged = &alarms.Acknowledgement{By: "user:ann"}
	old := alarms.New(alarms.Alarm{Code: alarms.GuestSingleHost, Guest: "lab", Text: "guest lab has no second host"})
	old.Acknowledged = &alarms.Acknowledgement{By: "user:ann"}
	var many []console.Alarm
	for range 100 {
		many = append(many, can)
	}
	for _, c := range []struct {
		name     string
		s        *console.ClusterStatus
		all      []console.Alarm
		want     nagiosStatus
		wantText string
	}{
		{"calm", calm, nil, nagiosOK, "Any one machine may fail. | alarms_act=0;"},
		{"a host is dead, and no guest is meant to run", calm, []console.Alarm{can}, nagiosWarning, `the voter b / does not\nanswer | alarms_act=0;;0;0 alarms_careful=1;`},
		{"the worst comes first", calm, []console.Alarm{can, must, can}, nagiosCritical, "guest ehr is down (and 2 more) |"},
		{"acknowledged, and still active", calm, []console.Alarm{must}, nagiosCritical, "(acknowledged by ann)"},
		{"a new alarm comes before an acknowledged one", calm, []console.Alarm{old, can, old}, nagiosWarning, `the voter b / does not\nanswer (and 2 more) |`},
		{"and after what is urgent", calm, []console.Alarm{must, old, can}, nagiosCritical, "guest ehr is down (and 2 more) |"},
		{"no majority", lost, nil, nagiosCritical, "no quorum"},
		{"many", calm, many, nagiosWarning, "more: `pollux alarm list`"},
	} {
		v, text := nagiosReport(c.s, c.all)
		line := fmt.Sprintf("POLLUX %v - %s", v, text)
		if v != c.want || !strings.Contains(text, c.wantText) || !figures.MatchString(line) || strings.Count(line, "|") != 1 || len(line) > 4096 {
			t.Errorf("%s: %s", c.name, line)
		}
	}
	if v, text := nagiosReport(&console.ClusterStatus{Apart: "a was removed"}, nil); v != nagiosCritical || !strings.Contains(text, "removed") {
		t.Errorf("%v: %s", v, text)
	}
}

// The command and the plugin end with what monitoring systems know, also where nothing can be found out or the options are wrong.
func TestAnswersForMonitoring(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if strings.HasSuffix(r.URL.Path, "/alarms") {
			fmt.Fprint(w, `[{"id":"1","severity":"act","text":"guest ehr is down"}]`)
			return
		}
		fmt.Fprint(w, `{"quorum":{"healthy":true,"voters":3,"reachable":3}}`)
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	for _, c := range []struct {
		args     []string
		code     int
		wantText string
	}{
		{[]string{"--socket", socket}, 2, "POLLUX CRITICAL - guest ehr is down | "},
		{[]string{"--socket", socket, "--check"}, 2, "POLLUX CRITICAL - guest ehr is down | "},
		{[]string{"--socket", socket + "x"}, 3, "POLLUX UNKNOWN - "},
		{[]string{"--api", "a@127.0.0.1:1"}, 3, "POLLUX UNKNOWN - "},
		{[]string{"--socket", socket, "-o", "json"}, 3, "POLLUX UNKNOWN - "},
		{[]string{"--socket", socket, "--warning", "5"}, 3, "POLLUX UNKNOWN - unknown flag"},
		{[]string{"--socket", socket, "ehr"}, 3, "POLLUX UNKNOWN - "},
		{[]string{"--socket", socket, "--interval", "1ms"}, 3, "POLLUX UNKNOWN - --interval"},
	} {
		p := &app{}
		root := p.rootCommand()
		var out, other bytes.Buffer
		root.SetOut(&out)
		root.SetErr(&other)
		if code := p.execute(context.Background(), root, append([]string{"status", "--nagios"}, c.args...)); code != c.code || !strings.HasPrefix(out.String(), c.wantText) || other.Len() > 0 {
			t.Errorf("%q: exit code %d, %s%s", c.args, code, &out, &other)
		}
	}

	needSource(t)
	binary := filepath.Join(t.TempDir(), "pollux")
	for answer, want := range map[string]string{
		"echo 'POLLUX WARNING - x'; exit 1":                  "1 POLLUX WARNING - x\n",
		"echo 'pollux: unknown flag | --nagios' >&2; exit 2": "3 POLLUX UNKNOWN - pollux: unknown flag / --nagios\n",
		"exec sleep 60": "3 POLLUX UNKNOWN - no answer after 0.2 s\n",
	} {
		if err := os.WriteFile(binary, []byte("#!/bin/sh\n"+answer+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
		cmd := exec.Command("sh", root+"/contrib/monitoring/check_pollux")
		cmd.Env = append(os.Environ(), "POLLUX="+binary, "CHECK_TIMEOUT=0.2")
		if answer[:4] == "echo" {
			cmd.Env = append(os.Environ(), "POLLUX="+binary)
		}
		out, _ := cmd.Output()
		if got := fmt.Sprintf("%d %s", cmd.ProcessState.ExitCode(), out); got != want {
			t.Errorf("%s: %q, want %q", answer, got, want)
		}
	}
}
