package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/testbed"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// Two hosts that have no bridge for a guest, and perhaps no KVM, are qualified: what can be checked is. An interruption
// at any time is reported, and leaves nothing behind.
func TestQualifyPairWithoutGuests(t *testing.T) {
	if !sessionOfMachines(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, SpareLink: true, MinTimeout: 4 * time.Minute})
	r, code := qualifyPair(t, stage, "--bridge", "dmz")
	if r.Verdict != qualify.Unfit || code != 12 {
		t.Errorf("%s, exit code %d", r.Summary, code)
	}
	if find(t, r, "pair.link.rate")[0].Result == qualify.Skipped || !find(t, r, "takeover.guest")[0].Open {
		t.Errorf("links were not measured, or a guest was made")
	}
	want := []string{"pair.bridge"}
	if kvm.Check() != nil {
		want = []string{"pair.kvm a", "pair.kvm b", "pair.bridge"}
	}
	var failed []string
	for _, c := range r.Checks {
		if c.Result == qualify.Failed && c.ID != "pair.disk" { // this machine's may be busy
			failed = append(failed, strings.TrimSpace(c.ID+" "+c.Machine))
		}
	}
	if !slices.Equal(failed, want) {
		t.Errorf("failed have %v, want %v", failed, want)
	}

	a := stage.Node("a")
	for interruptAfter := 10 * time.Millisecond; interruptAfter < 5*time.Second; interruptAfter *= 4 {
		log := fmt.Sprintf("qualify-%v.log", interruptAfter)
		task, err := a.Run(log, append([]string{testbed.Binary}, append(qualifyArgs(a), "--bridge", "dmz")...)...)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(interruptAfter)
		processes, err := a.Processes()
		if err != nil {
			t.Fatal(err)
		}
		if i := slices.IndexFunc(processes, func(p testbed.Process) bool { return slices.Contains(p.Argv, "qualify") }); i >= 0 {
			if err := a.Signal(processes[i].NSPID, unix.SIGINT); err != nil {
				t.Logf("it has ended by itself: %v", err)
			}
		}
		select {
		case <-task.Done():
		case <-time.After(waitTimeout):
			t.Fatalf("it goes on %v after it was interrupted", waitTimeout)
		}
		logged, err := os.ReadFile(filepath.Join(a.Dir, log))
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("after %v: %s; %.200s", interruptAfter, task.ExitStatus(), logged)
		for _, host := range []string{"a", "b"} {
			for begun := time.Now(); ; time.Sleep(20 * time.Millisecond) { // the other host's daemon may still be measuring its disk
				left, _ := filepath.Glob(filepath.Join(stage.Node(host).Config.StateDir, ".survey-*")) // the pattern is good
				if len(left) == 0 {
					break
				}
				if time.Since(begun) > waitTimeout {
					t.Fatalf("%s: left are %v", host, left)
				}
			}
		}
	}
	nothingLeft(t, stage)
}
