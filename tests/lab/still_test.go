package lab

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/bench"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// stillMost is the longest time, in milliseconds, for which the guest of TestGuestAnswersWhileItBecomesProtected may
// give no answer. Work that grows with a guest's memory takes longer: with 1 GiB it stalled for 3,500 ms while its free
// pages were cleared, and for 500 ms when dirty page logging was enabled in one pause. An answer took 75 ms when output
// buffering began while megabytes were still in transit to the replica; the next longest silence of that run, 24 ms,
// was due to that machine's single CPU, which the guest shares with both hosts.
const stillMost = 100

// A stock guest does not stand still when its protection begins, however much memory it has. The time is that of an emulated
// machine whose clock counts instructions: how busy this machine is does not matter.
func TestGuestAnswersWhileItBecomesProtected(t *testing.T) {
	needTools(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	kernel, err := artifacts.Fetch(ctx, artifacts.Cloud)
	if err != nil {
		t.Fatal(err)
	}
	pollux, err := Binary(ctx)
	if err != nil {
		t.Fatal(err)
	}
	initrd := filepath.Join(t.TempDir(), "guest.cpio")
	if err := artifacts.WriteGuest(ctx, kernel, initrd, "./tests/lab/probe"); err != nil {
		t.Fatal(err)
	}
	var out, progress bytes.Buffer
	err = LoneBatch(ctx, map[string]string{"/bin/pollux": pollux, "/kernel": kernel.Image, "/guest.cpio": initrd}, t.Logf, func(m *emulator.Machine) error {
		return m.Run(ctx, emulator.Command{
			Argv: []string{"pollux", "bench", "--only", "P6/1G", "--quick", "-o", "json",
				"--kernel", "/kernel", "--initrd", "/guest.cpio", "--cmdline", artifacts.GuestCmdline + artifacts.QuickBoot},
			Stdin: strings.NewReader(""), Stdout: &out, Stderr: &progress,
		})
	})
	t.Logf("pollux bench:\n%s%s", progress.String(), out.String())
	if err != nil {
		t.Fatal(err)
	}
	var report bench.Report
	if err := json.Unmarshal(out.Bytes(), &report); err != nil {
		t.Fatal(err)
	}
	if len(report.Rows) != 1 || report.Rows[0].Samples == 0 || report.Rows[0].Value <= 0 {
		t.Fatalf("the report has %+v", report.Rows)
	}
	if still := report.Rows[0].Value; still > stillMost {
		t.Errorf("the guest gave no answer for %.0f ms while it became protected", still)
	}
}
