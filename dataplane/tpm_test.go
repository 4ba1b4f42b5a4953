package dataplane

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/tpm"
	"github.com/pollux-ha/pollux/vmm/tpm/tpmtest"
)

// TestMain lets the test binary stand in for the real one as a TPM launcher.
func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == TPMLauncherCommand {
		if RunTPMLauncher(os.Args[3]) != nil {
			os.Exit(1)
		}
		return
	}
	m.Run()
}

// processWith finds the process one of whose files in /proc matches.
func processWith(t *testing.T, file, pattern string) int {
	t.Helper()
	all, _ := filepath.Glob("/proc/[0-9]*/" + file)
	wanted := regexp.MustCompile(pattern)
	for _, path := range all {
		if b, _ := os.ReadFile(path); wanted.Match(b) {
			pid, _ := strconv.Atoi(strings.Split(path, "/")[2])
			return pid
		}
	}
	t.Fatalf("no process has %q in its %s", pattern, file)
	return 0
}

// swtpm sees nothing of the host but its binaries, and ends with the guest's process even if it hangs.
func TestSWTPMIsConfined(t *testing.T) {
	cfg := ipc.ProcessConfig{
		Guest: fmt.Sprint("tpm-", os.Getpid()), Spec: raftstate.Spec{Trust: raftstate.Trust{TPM: true}}, Firmware: ipc.FirmwareImage{SWTPM: "/nowhere/swtpm"},
		Confine: ipc.Confinement{Mode: ipc.ConfineAuto, User: 1_899_999_998, Root: t.TempDir()},
	}
	var g guestTPM
	m := vmm.Config{Firmware: &vmm.FirmwareConfig{}}
	open := func() error { return g.open(cfg, &m, func(_ audit.Kind, err error) { t.Error(err) }) }
	if err := open(); err == nil || !strings.Contains(err.Error(), "apt install swtpm") {
		t.Errorf("a host without swtpm: %v", err)
	}
	cfg.Firmware.SWTPM = ""
	if _, err := ipc.FindSWTPM(""); err != nil {
		t.Skip("needs swtpm")
	}
	if err := open(); errors.Is(err, syscall.EPERM) {
		t.Skip("needs root: namespaces")
	} else if err != nil {
		t.Fatal(err)
	}
	defer g.close()
	if s, _, err := g.engine.Execute(tpm.State{}, tpmtest.Startup()); err != nil || len(s.Volatile) == 0 {
		t.Fatalf("it does not work: %v", err)
	}

	launcher := processWith(t, "cmdline", TPMLauncherCommand+"\x00"+cfg.Guest+"\x00")
	pid := processWith(t, "status", fmt.Sprintf(`(?m)^PPid:\t%d$`, launcher))
	proc := fmt.Sprintf("/proc/%d/", pid)
	status, _ := os.ReadFile(proc + "status")
	for _, want := range []string{"Uid:\t1899999998\t1899999998\t1899999998", "CapEff:\t0000000000000000", "Seccomp:\t2"} {
		if !strings.Contains(string(status), want) {
			t.Errorf("no %q in\n%s", want, status)
		}
	}
	seen, err := os.ReadDir(proc + "root")
	if fmt.Sprint(seen) != "[d lib/ d lib64/ d tmp/ d usr/]" {
		t.Errorf("it sees %v: %v", seen, err)
	}
	for _, kind := range []string{"net", "pid", "ipc"} {
		own, _ := os.Readlink("/proc/self/ns/" + kind)
		if its, err := os.Readlink(proc + "ns/" + kind); err != nil || its == own {
			t.Errorf("it shares the host's namespace %s: %v", kind, err)
		}
	}

	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	g.close()
	if _, err := unix.Wait4(launcher, nil, 0, nil); err != nil || unix.Kill(pid, 0) == nil {
		t.Errorf("swtpm is still there: %v", err)
	}
}
