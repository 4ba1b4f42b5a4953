package e2e

import (
	"bytes"
	"debug/elf"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
)

// kernelThatWrites returns the path of a kernel that writes a byte to an I/O port and halts.
func kernelThatWrites(t *testing.T, port uint16, value byte) string {
	t.Helper()
	image := ledger.Image()
	f, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_LOAD && f.Entry-p.Vaddr < p.Filesz {
			// mov edx, port; mov eax, value; out dx, al; hlt
			copy(image[p.Off+f.Entry-p.Vaddr:], []byte{0xba, byte(port), byte(port >> 8), 0, 0, 0xb8, value, 0, 0, 0, 0xee, 0xf4})
		}
	}
	return file(t, "kernel", image)
}

func TestCrashedGuestsAreDown(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second})
	panics, resets := kernelThatWrites(t, 0x505, 1), kernelThatWrites(t, 0xcf9, 6)
	s, w := &sleeper{t: t, stage: stage, name: demo.GuestName}, stage.Node("w")
	for _, c := range []struct{ mode, kernel, policy, code, text string }{
		{"checkpoints", panics, "keep", health.CrashPaused, "paused for a dump"},
		{"mirror", panics, "restart", health.CrashLoop, "crashes at every boot"},
		{"lockstep", resets, "restart", health.CrashLoop, "resets at every boot"},
	} {
		s.must("", "create", "--hosts", "a,b", "--kernel", c.kernel, "--memory", "32M", "--cpus", "1", "--disk", "size=16M", "--mode", c.mode, "--on-panic", c.policy, "--start")
		s.await("the replicated guest was crashed, and the report had its downtime", func(g *console.Guest) bool {
			month, _ := w.Client().Coverage(t.Context(), "")
			return g.State == health.Crashed && g.Replica != "" && len(month) == 1 && slices.ContainsFunc(month[0].Causes, func(x availability.Cause) bool {
				return x.Down && x.Code == c.code && strings.Contains(x.Text, c.text)
			})
		})
		if out, err := w.Command(t.Context(), "", "status", "--check"); err == nil {
			t.Errorf("%s: the check passes:\n%s", c.mode, out)
		}
		if out, _ := w.Command(t.Context(), "", "alarm", "list", "-o", "json"); !strings.Contains(out, `"guest-crashed"`) {
			t.Errorf("%s: no alarm:\n%s", c.mode, out)
		}
		s.await("its host could enter maintenance", func(g *console.Guest) bool {
			_, err := w.Command(t.Context(), "", "host", "maintenance", "on", g.Primary, "--dry-run")
			return err == nil
		})
		s.must("stopped", "stop", "--force", "--yes")
		s.must("", "delete", "--yes")
	}
}
