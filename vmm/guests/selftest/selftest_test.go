package selftest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/kvmtest"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/memory"
)

// stallTimeout is how long a vCPU may stall on a busy emulated host.
const stallTimeout = 5 * time.Minute

func TestGuestPasses(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	for _, cpus := range []int{1, 2, 4} {
		t.Run(fmt.Sprintf("%d vCPUs", cpus), func(t *testing.T) {
			r, err := Run(t.Context(), Options{CPUs: cpus, Moves: 8, Timeout: stallTimeout})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("%d rounds, %d pauses and %d moves in %.1f s", r.Rounds, r.Pauses, r.Moves, r.Elapsed.Seconds())
			for _, c := range r.Checks {
				t.Logf("%-15s %9d %s", c.Name, c.Count, c.Skipped)
				for _, f := range c.Failures {
					t.Errorf("%s: %s", c.Title, f)
				}
				if c.Count == 0 && c.Skipped == "" {
					t.Errorf("%s: never checked", c.Name)
				}
			}
			if !r.Passed() {
				t.Error("not passed")
			}
		})
	}
}

// A host is blamed only for damage that the run has not caused: several vCPUs may hit a damaged page, and the last of
// them may report it after it has been replaced.
func TestDamageIsDistinguishedFromTheHosts(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	if err := memory.CanPoison(); err != nil {
		t.Skipf("needs userfaultfd: %v", err)
	}
	r := newRun(t.Context(), Options{CPUs: 2, MemoryBytes: DefaultMemory, Timeout: stallTimeout, New: vmm.New})
	defer func() {
		if err := r.close(); err != nil {
			t.Error(err)
		}
	}()
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v, %v", what, err, r.failures)
		}
	}
	healed := func(n uint64) func() bool {
		return func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.damage.healed >= n
		}
	}
	must("the guest starts", r.boot())
	for !healed(1)() {
		must("a capture", r.pause(false)) // a page that has been written is not damaged
		must("a page is damaged", r.injectDamage())
		must("it is replaced", r.until("it is replaced", r.damage.repaired(r)))
	}
	page := r.damage.page
	r.heal(r.m, vmm.MemoryFault{Page: page})
	must("a late report", r.until("the guest works", func() bool { return true }))
	must("the page is damaged again", r.m.InjectDamage(page, vmm.Injection{Quiet: true}))
	must("it is replaced again", r.until("it is replaced", healed(2)))

	first := int(r.report.fixedAt / memory.PageSize)
	other := first
	if other == page {
		other++
	}
	must("another page is damaged", r.m.InjectDamage(other, vmm.Injection{Quiet: true}))
	err := r.until("the guest meets it", func() bool { return false })
	if want := fmt.Sprintf("page %d ", other); !errors.Is(err, errFailed) || len(r.failures[checkMemory]) == 0 || !strings.HasPrefix(r.failures[checkMemory][0], want) {
		t.Errorf("%v; for a host whose memory is damaged it reports: %v", err, r.failures)
	}
}

func firstLine(t *testing.T, name string) string {
	t.Helper()
	out, err := exec.Command(name, "--version").Output()
	if err != nil {
		t.Skipf("needs %s: %v", name, err)
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}

// The image that is committed is the one that the sources make.
func TestImageIsReproducible(t *testing.T) {
	made, err := os.ReadFile("toolchain.txt")
	if err != nil {
		t.Fatal(err)
	}
	if here := firstLine(t, "gcc") + "\n" + firstLine(t, "ld") + "\n"; here != string(made) {
		t.Skipf("needs the toolchain that made the image:\n%sthis is\n%s", made, here)
	}
	dir := t.TempDir()
	if out, err := exec.Command("make", "OUT="+dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	built, err := os.ReadFile(filepath.Join(dir, "selftest.elf"))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(built, image) {
		t.Error("selftest.elf is not what the sources make: run make in vmm/guests/selftest and commit the result")
	}
}

// What keeps the test from being made is an error, and no finding.
func TestRunReportsWhyItCannot(t *testing.T) {
	no := errors.New("no machine today")
	refuse := func(vmm.Config) (*vmm.Machine, error) { return nil, no }
	r, err := Run(t.Context(), Options{CPUs: 2, New: refuse})
	if !errors.Is(err, no) || r.Passed() || len(r.Checks) != len(checks) {
		t.Errorf("%v, %+v", err, r)
	}
	for _, c := range r.Checks {
		if len(c.Failures) > 0 {
			t.Errorf("%s has failed", c.Name)
		}
	}
	for _, bytes := range []uint64{1, MinMemory - 1, MaxMemory + 1} {
		if _, err := Run(t.Context(), Options{MemoryBytes: bytes, New: refuse}); err == nil || errors.Is(err, no) {
			t.Errorf("%d bytes of memory: %v", bytes, err)
		}
	}
}
