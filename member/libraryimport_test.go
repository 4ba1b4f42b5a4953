package member

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
)

// hangingImporter plans a guest, and never finishes its disk.
func hangingImporter() {
	var job images.ImportJob
	json.NewDecoder(os.Stdin).Decode(&job)
	report := images.ImportReport{Plan: &images.ImportPlan{Spec: spec()}}
	if strings.Contains(job.File, "huge") {
		report.Plan.SourceDisks = []images.SourceDisk{{Name: "huge", DataBytes: 1 << 50}}
	}
	if job.Target != "" {
		os.MkdirAll(job.Target, 0o700)
		os.WriteFile(filepath.Join(job.Target, "disk0.raw"), []byte("half"), 0o600)
		report = images.ImportReport{Done: 1, Total: 2}
		defer time.Sleep(limit)
	}
	json.NewEncoder(os.Stdout).Encode(report)
}

func TestAnImportThatCannotFitIsRefused(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t)
	a.upload("huge.raw", make([]byte, 4096))
	for _, review := range []bool{true, false} {
		_, err := a.client.ImportImage(t.Context(), "huge.raw", console.ImportImageRequest{Guest: "g", Replica: "b", DryRun: review})
		if err == nil || !strings.Contains(err.Error(), "disk 0 does not fit") {
			t.Errorf("as a review (%t): %v", review, err)
		}
	}
}

func TestACancelledImportLeavesNothing(t *testing.T) {
	t.Parallel()
	a, _, w := trio(t)
	ctx, q := t.Context(), console.ImportImageRequest{Guest: "g", Replica: "b"}
	a.upload("x.raw", make([]byte, 4096))
	cd := console.CreateRequest{Name: "g", Spec: libraryGuest("x.raw"), DryRun: true}
	if _, err := a.client.Create(ctx, cd); err == nil || !strings.Contains(err.Error(), "not an ISO image") {
		t.Errorf("a disk image in a drive: %v", err)
	}
	if _, err := a.client.ImportImage(ctx, "x.raw", q); err != nil {
		t.Fatal(err)
	}
	var task console.Task
	awaitTask := func(what string, ok func() bool) {
		w.eventually(what, func() bool {
			all, err := w.client.Tasks(ctx, console.TasksQuery{})
			return err == nil && slices.ContainsFunc(all.Tasks, func(t console.Task) bool { task = t; return t.What == "import-image" && ok() })
		})
	}
	awaitTask("it is half done", func() bool { return task.Percent != nil && *task.Percent == 50 })
	if _, err := a.client.ImportImage(ctx, "x.raw", q); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("a second import: %v", err)
	}
	if _, err := w.client.StopTask(ctx, task.ID, console.StopTaskRequest{}); err != nil {
		t.Fatal(err)
	}
	awaitTask("it has stopped", func() bool { return task.State == tasks.Stopped })
	if left, _ := os.ReadDir(a.cfg.GuestsDir()); len(left) > 0 || len(a.imageFiles()) != 1 {
		t.Errorf("left behind: %v, %v", left, a.imageFiles())
	}

	// As after a crash.
	a.stop()
	abandoned := filepath.Join(a.cfg.GuestsDir(), ".import-g")
	if err := os.MkdirAll(filepath.Join(abandoned, "disks"), 0o700); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.eventually("the next daemon cleans up", func() bool { _, err := os.Stat(abandoned); return err != nil })
}
