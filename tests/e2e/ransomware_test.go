package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/demo"
)

// The commands come from the manual. Only the guest's name, the directory and the time are replaced.
func TestRansomwareProcedure(t *testing.T) {
	if !session(t) {
		return
	}
	s := &sleeper{t: t, stage: newStageWith(t, demo.Options{Dir: loopdev.Mount(t, "xfs", 8<<30), Silence: 2 * time.Second})}
	s.name = s.protected().Name
	w, dir := s.stage.Node("w"), filepath.Join(s.stage.Lab.Dir, "backups")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	r := &reader{large: &large{Stage: s.stage, t: t}, host: "w", examples: []string{"/backup/pollux", dir}}
	run := func(commands ...string) {
		t.Helper()
		for _, line := range commands {
			r.run("w", line)
		}
	}
	s.conn = connect(t, s.stage)
	s.learn("clean")
	r.follow(manualSteps(t, "ransomware.md", "Lock restore points")...)
	scheduled := s.await("it had a snapshot", func(g *console.Guest) bool { return !g.SnapshotSchedule.Last.IsZero() && len(g.Snapshots) > 0 }).Snapshots[0].Name
	run("pollux backup plan run ehr")
	r.examples = append(r.examples, "2026-12-24 18:30", time.Now().UTC().Format(time.RFC3339Nano))
	before, err := w.Client().RestorePoints(t.Context(), s.name)
	if err != nil {
		t.Fatal(err)
	}

	t.Log("an intruder with an administrator's account strikes")
	s.learn("encrypted")
	run("pollux guest snapshot schedule ehr --off", `pollux backup plan set ehr --to /backup/pollux --when "every 366d" --keep 1 --full-every 1 --reset --allow-deletion`,
		"pollux backup plan run ehr", "pollux guest snapshot create ehr evidence")
	s.snapshot(false, "is locked", "delete", scheduled, "--yes")

	for i, step := range manualSteps(t, "ransomware.md", "Recover from an attack") {
		if i > 0 {
			s.snapshot(false, "on hold", "delete", "evidence", "--yes")
		}
		r.follow(step)
	}
	s.protected()
	if got := (&sleeper{t: t, conn: connect(t, s.stage)}).ask("GET", "key").Text; got != "clean" {
		t.Errorf("the guest holds %q", got)
	}
	s.snapshot(true, "", "delete", "evidence", "--yes")
	for _, p := range before.Points {
		run("pollux disk check " + p.Directory)
	}
}
