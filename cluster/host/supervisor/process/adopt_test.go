package process

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// A guest's process is found whatever the daemon's run_dir is called now. A daemon that missed it would report to the
// cluster that it has ended, and the guest could be started a second time.
func TestProcessIsFoundUnderAnotherRunDir(t *testing.T) {
	top := t.TempDir()
	old, pki := filepath.Join(top, "run", "guests"), filepath.Join(top, "state", "pki")
	for _, dir := range []string{old, pki, filepath.Join(top, "other", "pki")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for link, to := range map[string]string{"link": "run", "moved": "state"} {
		if err := os.Symlink(to, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(old, "g-0000000000000001"+configSuffix)
	if err := writeConfig(file, ipc.ProcessConfig{Guest: "g", ProcessID: raftstatetest.A1, PKI: pki, Spec: raftstate.Spec{MemoryBytes: 4096}}); err != nil {
		t.Fatal(err)
	}
	// It has the command line of a data plane, and signals when it is running.
	cmd := exec.Command("/bin/sh", "-c", "echo; read wait", "dataplane", "--config", file)
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		in.Close()
		_ = cmd.Wait()
	}()
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	here, elsewhere := filepath.Join(top, "state", "pki"), filepath.Join(top, "other", "pki")
	for _, c := range []struct {
		name, dir, pki string
		want           bool
	}{
		{"as it was", old, here, true},
		{"by way of a link", filepath.Join(top, "link", "guests"), here, true},
		{"another directory", filepath.Join(top, "elsewhere", "guests"), here, true},
		{"another directory, and a link to the state", filepath.Join(top, "elsewhere", "guests"), filepath.Join(top, "moved", "pki"), true},
		{"another host on this machine", filepath.Join(top, "elsewhere", "guests"), elsewhere, false},
	} {
		found, err := adopt(t.Context(), nil, hostIdentity{host: "a", dir: c.dir, pki: c.pki}, zap.NewNop(), func(string) func(any) { return func(any) {} })
		if err != nil {
			t.Fatal(err)
		}
		if ok := len(found) == 1 && found[0].ProcessID == (raftstate.ProcessID{Host: "a", Incarnation: 1}); ok != c.want {
			t.Errorf("%s: found %v", c.name, found)
		}
		if c.want && (!found[0].MatchesSpec(raftstate.Spec{MemoryBytes: 4096}) || found[0].MatchesSpec(raftstate.Spec{MemoryBytes: 8192})) {
			t.Errorf("%s: its memory size is unknown", c.name)
		}
		if c.want && found[0].journal == "" {
			t.Errorf("%s: its exit would not be noted", c.name)
		}
		if _, err := os.Stat(file); err != nil {
			t.Errorf("%s: the living process's file: %v", c.name, err)
		}
	}
}

// Any user can start a process with a data plane's command line. The file that it names is not read unless a daemon
// wrote it: a pipe would block the daemon's start forever, and another user's file would give that user a guest's
// place.
func TestAnImpostorWithADataPlanesCommandLine(t *testing.T) {
	top := t.TempDir()
	pki := filepath.Join(top, "pki")
	if err := os.Mkdir(pki, 0o700); err != nil {
		t.Fatal(err)
	}
	const name = "g-0000000000000001" + configSuffix
	h := hostIdentity{host: "a", dir: filepath.Join(top, "run"), pki: pki}
	pipe, dir, theirs, ours := filepath.Join(top, "pipe"), filepath.Join(top, "dir"), filepath.Join(top, "theirs"), filepath.Join(top, "ours")
	for _, d := range []string{pipe, dir, theirs, ours} {
		if err := os.Mkdir(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(unix.Mkfifo(filepath.Join(pipe, name), 0o600), os.Mkdir(filepath.Join(dir, name), 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, d := range []string{theirs, ours} {
		if err := writeConfig(filepath.Join(d, name), ipc.ProcessConfig{Guest: "g", ProcessID: raftstatetest.A1, PKI: pki}); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chown(filepath.Join(theirs, name), 12345, -1); err != nil {
		t.Logf("cannot create another user's file: %v", err)
		theirs = dir
	}
	for file, want := range map[string]bool{
		filepath.Join(pipe, name): false, filepath.Join(dir, name): false, filepath.Join(ours, name, "below"): false,
		filepath.Join(theirs, name): false, filepath.Join(ours, name): true,
	} {
		if got, err := h.owns(file, os.Getpid()); err != nil || got != want {
			t.Errorf("%s: %t %v", file, got, err)
		}
	}
}

// The old run_dir is gone, with all that was in it, and the process lives: it has the guest's disk open.
func TestAProcessWhoseRunDirIsGone(t *testing.T) {
	top := t.TempDir()
	h := hostIdentity{host: "a", dir: filepath.Join(top, "run"), pki: filepath.Join(top, "pki"), guests: filepath.Join(top, "guests")}
	for _, dir := range []string{h.pki, filepath.Join(h.guests, "g"), filepath.Join(h.guests, "h")} {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	disk, err := os.Create(filepath.Join(h.guests, "g", "disk0.raw"))
	if err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	for name, want := range map[string]bool{"g": true, "h": false, "unknown": false} {
		file := filepath.Join(top, "gone", name+"-0000000000000001"+configSuffix)
		if got, err := h.owns(file, os.Getpid()); err != nil || got != want {
			t.Errorf("%s: %t %v", name, got, err)
		}
	}
}

// The process listens to the newest connection alone. A daemon that is closed leaves it to the next one.
func TestAConversationEndsWithItsDaemon(t *testing.T) {
	dir := t.TempDir()
	base := filepath.Join(dir, "g-0000000000000001")
	l, err := net.Listen("unix", base+socketSuffix)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	ready := make(chan struct{}, 1)
	p := newProcess(nil, ipc.ProcessConfig{Guest: "g", ProcessID: raftstatetest.A1}, base+configSuffix, zap.NewNop(), func(any) { ready <- struct{}{} })
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() { p.connectLoop(ctx); close(ended) }()
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	conn := ipc.NewConn(c)
	defer conn.Close()
	if err := conn.Send(ipc.Message{Hello: &ipc.Hello{Guest: "g", ProcessID: raftstatetest.A1}}); err != nil {
		t.Fatal(err)
	}
	<-ready
	cancel()
	if m, err := conn.Receive(); err == nil {
		t.Errorf("it still sends %+v", m)
	}
	<-ended
}

func TestNamesOfProcesses(t *testing.T) {
	for base, want := range map[string]raftstate.ProcessID{
		"g-00000000000000ff":          {Host: "g", Incarnation: 255},
		"my-guest-2-0123456789abcdef": {Host: "my-guest-2", Incarnation: 0x0123456789abcdef},
		"g-0000000000000000":          {},
		"g-00000000000000fg":          {},
		"-0000000000000001":           {},
		"g":                           {},
		"../x-0000000000000001":       {},
	} {
		guest, i, ok := parseBase(base)
		if ok != !want.IsZero() || ok && (guest != want.Host || i != want.Incarnation) {
			t.Errorf("%s: %q %x %v", base, guest, i, ok)
		}
	}
}

// The process was killed while no daemon ran. A later change of its disks must count as an administrator's.
func TestAnUnseenExitIsNoted(t *testing.T) {
	h, began := hostIdentity{dir: t.TempDir(), guests: t.TempDir()}, time.Now()
	record := disks.Changes(filepath.Join(h.guests, "g"))
	if err := errors.Join(os.Mkdir(filepath.Dir(record), 0o700), os.WriteFile(record, make([]byte, 8192), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := adopt(t.Context(), nil, h, zap.NewNop(), nil); err != nil {
		t.Fatal(err)
	}
	adopted := time.Now()
	f, err := os.Open(record)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for cbt.LastExit(f).Before(began) {
		if time.Sleep(time.Millisecond); time.Since(adopted) > time.Minute {
			t.Fatal("no exit was noted")
		}
	}
	if exit := cbt.LastExit(f); exit.After(adopted) {
		t.Errorf("the exit is noted at %v, after the daemon's start at %v", exit, adopted)
	}
}
