package member

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// A daemon that a service manager starts again and again does not fill its event log.
func TestRestartsDoNotFillTheEventLog(t *testing.T) {
	t.Parallel()
	a := founder(t)
	for range 8 {
		a.stop()
		a.start()
	}
	a.stop()
	if _, err := audit.Verify(a.cfg.EventLog()); err != nil {
		t.Fatal(err)
	}
	kinds := map[audit.Kind]int{}
	for e, err := range audit.Read(a.cfg.EventLog(), audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		kinds[e.Kind]++
	}
	// A slow machine takes so long that one sum is due.
	if kinds[audit.DaemonStart] > 2 || kinds[audit.DaemonStop] > 2 {
		t.Errorf("lines after 9 starts: %v", kinds)
	}
}

func (m *machine) token(name string) error {
	_, err := m.client.Token(m.t.Context(), console.TokenRequest{Name: name, Role: "host"})
	return err
}

// logrotate takes the event log of a daemon at work, in either of its ways.
func TestLogrotateTakesTheEventLog(t *testing.T) {
	t.Parallel()
	a := founder(t)
	log := a.cfg.EventLog()
	var copied audit.Event // the last whole line of the copy
	for i, take := range []func() error{
		func() error { return os.Rename(log, log+".1") },
		func() error {
			b, err := os.ReadFile(log)
			if err == nil {
				lines := strings.Split(string(b), "\n")
				err = errors.Join(json.Unmarshal([]byte(lines[len(lines)-2]), &copied), os.WriteFile(log+".2", b, 0o600))
			}
			if err == nil {
				err = os.Truncate(log, 0)
			}
			return err
		},
	} {
		if err := a.token("x"); err != nil {
			t.Fatal(err)
		}
		if err := take(); err != nil {
			t.Fatal(err)
		}
		if err := a.token("y"); err != nil {
			t.Errorf("an operation after that: %v", err)
		}
		a.eventually("it is an alarm", func() bool {
			return strings.Contains(a.alarms(), "the event log was moved or truncated by another program")
		})
		a.stop()
		a.start()
		s, err := audit.Verify(log)
		// A line that the daemon writes after the copy, and before or during the truncation, is lost, and the loss is
		// reported.
		if lost, is := errors.AsType[*audit.Missing](err); is && copied.Seq > 0 && lost.Through > copied.Seq {
			continue
		}
		if err != nil || s.From != 1 {
			t.Errorf("after way %d: %+v, %v", i, s, err)
		}
	}
}

// The event log of a host can't be written. Its daemon still starts, its guest is unaffected, operations are refused
// there, and every member reports why.
func TestAHostWithoutItsEventLog(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	ctx := t.Context()
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	before := b.sees("protected", protectedBy("a", "b"))
	log := a.cfg.EventLog()
	isProven(t, w, a, b)
	a.stop()
	if err := os.Rename(log, log+".old"); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(log, 0o700); err != nil {
		t.Fatal(err)
	}
	a.start()
	g := a.sees("the guest as it was", protectedBy("a", "b"))
	if process(g, "a").PID != process(before, "a").PID || g.Term != before.Term {
		t.Errorf("it was %+v, and is %+v", before.Assignment, g.Assignment)
	}
	for _, m := range []*machine{a, b, w} {
		m.eventually("it is reported as a fault of a", func() bool {
			s, err := m.client.Status(ctx)
			return err == nil && strings.Contains(strings.Join(s.Troubles, "\n"), "a: the event log can't be written")
		})
	}
	if _, err := a.client.Switchover(ctx, "g", console.SwitchoverRequest{}); err == nil || !strings.Contains(err.Error(), "the event log of a can't be written") {
		t.Errorf("an operation: %v", err)
	}
	// To stop a guest waits for no log.
	a.eventually("the guest can be stopped", func() bool {
		_, err := a.client.Stop(ctx, "g", console.StopRequest{})
		if err != nil && strings.Contains(err.Error(), "event log") {
			t.Fatal(err)
		}
		return err == nil
	})
	if err := os.Remove(log); err != nil {
		t.Fatal(err)
	}
	a.eventually("it is written again", func() bool { return a.token("x") == nil })
	a.eventually("with what has happened meanwhile", func() bool {
		events, err := a.client.Events(ctx, 1000, "g")
		for _, e := range events {
			if e.Kind == string(audit.Operator) && e.Detail["what"] == "stop" {
				return true
			}
		}
		return err != nil
	})
	// The new log does not continue what a had signed.
	isAccepted(t, "a", b, w)
}

// The file system that holds a member's state has free space but no free inodes.
func TestAHostWithoutInodes(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	a := newMachine(t, "a")
	dir := a.cfg.StateDir
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("state", dir, "tmpfs", 0, "size=256m,nr_inodes=200"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) }) // else the machine's directory can't be removed
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	exhaustInodes := func() {
		for i := 0; ; i++ {
			f, err := os.CreateTemp(dir, "mail")
			if err != nil {
				return
			}
			f.Close()
		}
	}
	exhaustInodes()
	a.eventually("it is an alarm", func() bool { return strings.Contains(a.alarms(), "only 0 inodes are left in ") })
	a.stop()
	exhaustInodes()
	a.start()
	a.catchesUp()
	a.eventually("it is an alarm again", func() bool { return strings.Contains(a.alarms(), "only 0 inodes are left in ") })
	all, err := filepath.Glob(filepath.Join(dir, "mail*"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if err := os.Remove(f); err != nil {
			t.Fatal(err)
		}
	}
	a.eventually("operations are accepted", func() bool { return a.token("x") == nil })
}
