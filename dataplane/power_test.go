package dataplane

import (
	"bytes"
	"debug/elf"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/replica/diskstate"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// meets raises a power event as one of the guest's devices does.
func (m *member) meets(ev platform.PowerEvent) {
	m.p.machine.Lock()
	defer m.p.machine.Unlock()
	m.p.machine.PowerEvent(ev)
}

func (r *raft) sendCommand(m *member, o ipc.Command) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = m.conn.Send(ipc.Message{Command: &o})
}

// boots counts the boots in the guest's output that has been released so far.
func (m *member) boots(t *testing.T) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(m.dir, "console.log"))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(b), "ledger: ready")
}

// reasons are those of a host's events of a kind.
func (m *member) reasons(t *testing.T, kind audit.Kind) (reasons []string) {
	t.Helper()
	for e, err := range audit.Read(filepath.Join(m.dir, "events.jsonl"), audit.Filter{Kinds: []audit.Kind{kind}}) {
		if err != nil {
			t.Fatal(err)
		}
		s, _ := e.Detail["reason"].(string)
		reasons = append(reasons, s)
	}
	return reasons
}

// TestGuestResets: a guest boots again as often as it likes, on either host; the pair stays what it is.
func TestGuestResets(t *testing.T) {
	r, a, b, _ := pairUp(t)
	before := r.until("protected", protectedBy(processA))
	for n := 1; n <= 3; n++ {
		at := a.boots(t)
		a.meets(platform.Reset)
		r.until("the guest has booted again", func(raftstate.Assignment) bool { return a.boots(t) == at+1 })
		if r.ask(a, b) != a {
			t.Fatal("b answered while a is the primary")
		}
		r.until("the event is logged", func(raftstate.Assignment) bool { return len(a.reasons(t, audit.GuestReset)) == n })
	}
	a.meets(platform.Crashed) // the default policy
	r.until("the guest has booted again", func(raftstate.Assignment) bool { return a.boots(t) == 5 })
	now := r.until("protected", protectedBy(processA))
	if now.Term != before.Term {
		t.Errorf("resets have raised the term from %d to %d", before.Term, now.Term)
	}
	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	if r.ask(b) != b {
		t.Fatal("the guest does not answer after the failover")
	}
	r.sendCommand(b, ipc.Command{Kind: ipc.CommandReset})
	r.until("the guest has booted on b", func(raftstate.Assignment) bool { return b.boots(t) == 1 })
	if r.ask(b) != b {
		t.Fatal("the guest does not answer after a reset on b")
	}
	if got := b.reasons(t, audit.GuestReset); len(got) != 1 || !strings.Contains(got[0], "operator") {
		t.Errorf("b's events of resets: %q", got)
	}
	for _, m := range []*member{a, b} {
		if got := m.reasons(t, audit.Fault); len(got) != 0 {
			t.Errorf("a reset passes for a fault: %q", got)
		}
	}
}

// The policy for a guest that has crashed can be changed while it runs.
func TestPanicStops(t *testing.T) {
	r, a, b, _ := pairUp(t, func(s *raftstate.Spec) { s.OnPanic = raftstate.PanicKeep })
	term := r.until("protected", protectedBy(processA)).Term
	if v := r.propose(raftstate.Command{Kind: raftstate.SetPanic, Guest: "g", Term: term, OnPanic: raftstate.PanicStop}); !v.Applied {
		t.Fatal(v.Reason)
	}
	r.until("its process knows", func(raftstate.Assignment) bool { return a.p.onPanic() == raftstate.PanicStop })
	a.meets(platform.Panicked)
	r.until("stopped", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Stopped })
	a.exited(t, ipc.ExitDone)
	b.exited(t, ipc.ExitDiscarded)
	if got := a.reasons(t, audit.GuestStop); len(got) != 1 || !strings.Contains(got[0], "panicked") {
		t.Errorf("events of the stop: %q", got)
	}
}

// TestPanicKeeps: a guest that has panicked is kept on whichever host holds it, until an operator has dumped
// and reset it.
func TestPanicKeeps(t *testing.T) {
	r, a, b, _ := pairUp(t, func(s *raftstate.Spec) { s.OnPanic = raftstate.PanicKeep })
	a.meets(platform.Panicked)
	kept := func(m *member) func(raftstate.Assignment) bool {
		return func(raftstate.Assignment) bool { return m.status.Kept == "panic" && m.status.Role == ipc.RolePrimary }
	}
	r.until("kept", kept(a))
	// A checkpoint of it has to reach the replica before a is lost.
	a.p.roles.Engine().EndEpoch()
	captured := a.p.status().EpochCaptured
	r.until("the replica knows", func(raftstate.Assignment) bool { return a.status.EpochAcked >= captured })
	r.kill(a)
	r.until("b has taken over", func(x raftstate.Assignment) bool { return x.Primary == processB && x.Mode == raftstate.Solo })
	r.until("kept on b", kept(b))
	for _, m := range []*member{a, b} {
		if got := m.reasons(t, audit.GuestKept); len(got) != 1 {
			t.Errorf("%v: events of keeping it: %q", m.p.cfg.ProcessID, got)
		}
	}
	path := filepath.Join(t.TempDir(), "core")
	for range 2 { // the second time the file is there already
		r.sendCommand(b, ipc.Command{Kind: ipc.CommandDump, Path: path})
		r.until("dumped", func(raftstate.Assignment) bool { return b.status.Dump != nil && b.status.Dump.Done })
		if _, err := os.Stat(path); err != nil {
			t.Fatal(err)
		}
	}
	r.until("the second dump is refused", func(raftstate.Assignment) bool { return b.status.Dump.Error != "" })
	// Into a file that comes along, as for a process that can't open any.
	file, err := os.Create(filepath.Join(t.TempDir(), "sent"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	r.mu.Lock()
	err = b.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandDump, Path: "/nowhere/core"}, File: file})
	r.mu.Unlock()
	if err != nil {
		t.Fatal(err)
	}
	r.until("dumped into it", func(raftstate.Assignment) bool {
		d := b.status.Dump
		return d.Done && d.Path == "/nowhere/core" && d.Error == "" && d.Bytes > guestBytes
	})
	core, err := elf.Open(file.Name())
	if err != nil {
		t.Fatal(err)
	}
	defer core.Close()
	if last := core.Progs[len(core.Progs)-1]; last.Filesz != guestBytes {
		t.Errorf("a dump of %d bytes", last.Filesz)
	}
	r.sendCommand(b, ipc.Command{Kind: ipc.CommandReset})
	if r.ask(b) != b {
		t.Fatal("the guest does not answer after its reset")
	}
	r.until("not kept any more", func(raftstate.Assignment) bool { return b.status.Kept == "" })
	b.meets(platform.WatchdogExpired)
	r.until("kept again", func(raftstate.Assignment) bool { return b.status.Kept == "watchdog" })
	r.sendCommand(b, ipc.Command{Kind: ipc.CommandPowerButton})
	r.until("stopped", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Stopped })
	b.exited(t, ipc.ExitDone)
}

func TestResetPace(t *testing.T) {
	var p resetBackoff
	now := time.Duration(0)
	var all []time.Duration
	for range 14 {
		d := p.next(now)
		all = append(all, d)
		now += d + time.Millisecond
	}
	for i, want := range []time.Duration{0, 0, 0, 100 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond} {
		if all[i] != want {
			t.Errorf("reset %d waits %v, want %v", i, all[i], want)
		}
	}
	if last := all[len(all)-1]; last != maxResetPause {
		t.Errorf("the pause grows to %v", last)
	}
	if d := p.next(now + resetStreakWindow + time.Second); d != 0 {
		t.Errorf("a reset of a guest that ran waits %v", d)
	}
}

// A crash that the guest handles itself is logged, and is the reason for one reset. A clean stop then leaves two current disks.
func TestCrashDumpAndCleanStop(t *testing.T) {
	r, a, b, _ := ledgerPair(t)
	a.p.machine.Lock()
	a.p.machine.Ports().Write(platform.PanicPort, []byte{2})
	a.p.machine.Unlock()
	r.until("the crash is logged", func(raftstate.Assignment) bool { return len(a.reasons(t, audit.GuestCrash)) == 1 })
	for n, want := range []string{"crashed", "asked for it"} {
		a.meets(platform.Reset)
		r.until("it has booted again", func(raftstate.Assignment) bool {
			return a.boots(t) == n+2 && len(a.reasons(t, audit.GuestReset)) == n+1
		})
		if got := a.reasons(t, audit.GuestReset)[n]; !strings.Contains(got, want) {
			t.Errorf("reset %d: %s", n, got)
		}
	}
	r.until("protected", protectedBy(processA))
	a.meets(platform.PowerOff)
	stop := r.until("stopped", func(x raftstate.Assignment) bool { return x.Mode == raftstate.Stopped })
	a.exited(t, ipc.ExitDone)
	b.exited(t, ipc.ExitDiscarded)
	for _, host := range []*member{a, b} {
		if m, err := diskstate.Read(host.p.cfg.Disks[0]); err != nil || m.State != diskstate.Current || m.Term != stop.Term {
			t.Errorf("%v after the stop in term %d: %+v, %v", host.p.cfg.ProcessID, stop.Term, m, err)
		}
	}
}

func TestEncryptedDump(t *testing.T) {
	r, a, _, _ := ledgerPair(t, func(s *raftstate.Spec) { s.OnPanic = raftstate.PanicKeep })
	a.meets(platform.Panicked)
	r.until("kept", func(raftstate.Assignment) bool { return a.status.Kept == "panic" })
	dump := func(key encryption.PublicKey) []byte {
		path := filepath.Join(t.TempDir(), "core")
		r.sendCommand(a, ipc.Command{Kind: ipc.CommandDump, Path: path, EncryptTo: key})
		r.until("dumped", func(raftstate.Assignment) bool { d := a.status.Dump; return d != nil && d.Done && d.Path == path })
		b, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	keys, _ := encryption.Parse(encryption.NewKey())
	want, encrypted := dump(""), dump(keys.Public()[0])
	plaintext, _, err := keys.Open(bytes.NewReader(encrypted), int64(len(encrypted)))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(plaintext); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the encrypted dump differs: %v", err)
	}
}
