package e2e

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// qualifyPair has host a qualify itself with b, and returns the report and the exit code.
func qualifyPair(t *testing.T, stage *demo.Stage, args ...string) (r qualify.Report, code int) {
	t.Helper()
	a := stage.Node("a")
	out, err := a.Exec(t.Context(), "", testbed.Binary, append(qualifyArgs(a), args...)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		code = exit.ExitCode()
	} else if err != nil {
		t.Fatal(err)
	}
	if e := json.Unmarshal([]byte(out), &r); e != nil {
		t.Fatalf("no report (%v): %v", err, e)
	}
	for _, c := range r.Checks {
		t.Logf("%-8s %s %s: %s", c.Result, c.ID, c.Machine, c.Seen)
	}
	return r, code
}

func qualifyArgs(a *demo.Node) []string {
	return []string{"--socket", a.Config.Socket(), "qualify", "--config", a.ConfigFile, "--with", "b", "-o", "json"}
}

func find(t *testing.T, r qualify.Report, id string) (found []qualify.Check) {
	t.Helper()
	for _, c := range r.Checks {
		if c.ID == id {
			found = append(found, c)
		}
	}
	if found == nil {
		t.Errorf("the report has no %s", id)
		return make([]qualify.Check, 1)
	}
	return found
}

// Two hosts are qualified as a pair, beside a guest that notices nothing. What is wrong is named, and nothing is left.
func TestQualifyPair(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{SpareLink: true, MinTimeout: 4 * time.Minute})
	conn := connect(t, stage)
	if r, err := conn.Do("SET", "key", "value"); err != nil {
		t.Fatal(r, err)
	}

	abandoned(t, stage)

	// What is wrong with a pair: nothing passes on a link, on another one no full packets; guests would have no bridge.
	a := stage.Node("a")
	if err := errors.Join(a.Cut(testbed.Silent, testbed.Spare), a.LimitMTU(testbed.Replication, 1300)); err != nil {
		t.Fatal(err)
	}
	r, code := qualifyPair(t, stage, "--bridge", "dmz")
	if r.Verdict != qualify.Unfit || code != 12 {
		t.Errorf("a pair with faults is %s, exit code %d", r.Verdict, code)
	}
	links := find(t, r, "pair.link")
	if len(links) != 2 || links[0].Result != qualify.Passed || links[1].Result != qualify.Failed {
		t.Errorf("the first link works, the second does not: %+v", links)
	}
	// A bridge lets four bytes more pass, for a VLAN's tag.
	if c := find(t, r, "pair.link.mtu")[0]; c.Result != qualify.Failed || !strings.Contains(c.Seen, "larger than 130") && !strings.Contains(c.Seen, "larger than 129") {
		t.Errorf("packets of 1300 bytes pass: %+v", c)
	}
	if c := find(t, r, "pair.bridge")[0]; c.Result != qualify.Failed || !strings.Contains(c.Seen, "a has no bridge dmz") {
		t.Errorf("there is no dmz: %+v", c)
	}
	if c := find(t, r, "takeover.guest")[0]; !c.Open {
		t.Errorf("a guest without a bridge: %+v", c)
	}
	if err := errors.Join(a.Reconnect(testbed.Spare), a.LimitMTU(testbed.Replication, 0)); err != nil {
		t.Fatal(err)
	}

	// A fit one.
	r, code = qualifyPair(t, stage, "--rounds", "1")
	if r.Verdict != qualify.Fit || code != 0 || len(r.Machines) != 2 {
		t.Errorf("%s, exit code %d: %s", r.Verdict, code, r.Summary)
	}
	for _, way := range []string{"switchover", "killed", "silent", "link", "memory", "reset"} {
		if c := find(t, r, "takeover."+way)[0]; c.Result == qualify.Skipped && way != "memory" || c.Result != qualify.Skipped && (len(c.Figures) != 1 || c.Figures[0].Value <= 0) {
			t.Errorf("%s: %+v", way, c)
		}
	}
	nothingLeft(t, stage)
	for _, host := range []string{"a", "b"} {
		f, err := stage.Node(host).Client().Fencing(t.Context())
		if err != nil || len(f.KeptOut)+len(f.Reports) > 0 {
			t.Errorf("%s: kept out or fenced: %+v, %v", host, f, err)
		}
	}
	events, err := a.Client().Events(t.Context(), 50, "")
	if err != nil || !slices.ContainsFunc(events, func(e console.Event) bool { return e.Kind == "qualification" && e.Detail["verdict"] == "fit" }) {
		t.Errorf("the event log knows of no qualification: %v", err)
	}
	if r, err := conn.Do("GET", "key"); err != nil || r.Text != "value" {
		t.Errorf("the guest that was there: %+v, %v", r, err)
	}
}

// abandoned kills the command while its guest is there.
func abandoned(t *testing.T, stage *demo.Stage) {
	t.Helper()
	a := stage.Node("a")
	task, err := a.Run("qualify.log", append([]string{testbed.Binary}, qualifyArgs(a)...)...)
	if err != nil {
		t.Fatal(err)
	}
	for limit := time.After(waitLimit); len(trials(t, stage, "protected")) == 0; {
		select {
		case <-task.Done():
			log, _ := os.ReadFile(filepath.Join(a.Dir, "qualify.log"))
			t.Fatalf("it has ended (%s): %s", task.ExitStatus(), log)
		case <-limit:
			t.Fatal("timed out waiting for a protected guest")
		case <-time.After(50 * time.Millisecond):
		}
	}
	processes, err := a.Processes()
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(processes, func(p testbed.Process) bool { return slices.Contains(p.Argv, "qualify") })
	if err := a.Signal(processes[i].NSPID, unix.SIGKILL); err != nil {
		t.Fatal(err)
	}
	nothingLeft(t, stage)
}

// trials are the guests of qualifications that are there, in a state or in any.
func trials(t *testing.T, stage *demo.Stage, state string) (names []string) {
	t.Helper()
	guests, err := stage.Node("a").Client().Guests(t.Context())
	if err != nil {
		t.Log(err)
		return []string{"unknown"}
	}
	for _, g := range guests {
		if strings.HasPrefix(g.Name, "qualify-") && (state == "" || g.State == state) {
			names = append(names, g.Name)
		}
	}
	return names
}

// nothingLeft waits until all that a qualification has made is gone.
func nothingLeft(t *testing.T, stage *demo.Stage) {
	t.Helper()
	left := func() (all []string) {
		all = trials(t, stage, "")
		for _, host := range []string{"a", "b"} {
			for _, pattern := range []string{"guests/qualify-*", "deleted/*"} {
				found, _ := filepath.Glob(filepath.Join(stage.Node(host).Config.StateDir, pattern)) // the pattern is good
				all = append(all, found...)
			}
		}
		return all
	}
	for deadline := time.Now().Add(2 * time.Minute); len(left()) > 0; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("left are %v", left())
		}
	}
}
