package dataplane

import (
	"encoding/json"
	"errors"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/display"
	"github.com/pollux-ha/pollux/vmm/platform"
)

// askScreen asks as a daemon does.
func (r *raft) askScreen(m *member, q ipc.ScreenRequest) (a ipc.ScreenResponse) {
	r.t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	mine, theirs := os.NewFile(uintptr(fds[0]), "mine"), os.NewFile(uintptr(fds[1]), "theirs")
	defer mine.Close()
	r.mu.Lock()
	err = m.conn.Send(ipc.Message{Command: &ipc.Command{Kind: ipc.CommandScreen, Screen: &q}, File: theirs})
	r.mu.Unlock()
	if err = errors.Join(err, theirs.Close(), json.NewDecoder(mine).Decode(&a)); err != nil {
		r.t.Fatal(err)
	}
	return a
}

// Keys that were confirmed are with the replica, and count once. This guest reads none, so they fill its keyboard.
func TestKeysOutliveAHost(t *testing.T) {
	r, a, b, _ := ledgerPair(t, func(s *raftstate.Spec) { s.Screen = true })
	keys := ipc.ScreenRequest{Input: &display.Input{Viewer: 1, First: 1, Events: slices.Repeat([]display.Event{{Key: 0x1e}}, 8)}}
	if got := r.askScreen(b, ipc.ScreenRequest{}); !got.Away || got.Update != nil {
		t.Errorf("the replica's screen: %+v", got)
	}
	if got := r.askScreen(a, ipc.ScreenRequest{}); got.Update == nil || !got.Update.Blank {
		t.Errorf("the primary's screen: %+v", got)
	}
	if got := r.askScreen(a, keys); got.Error != "" {
		t.Fatal(got.Error)
	}
	r.kill(a)
	var full error
	r.until("b runs the guest", func(raftstate.Assignment) bool {
		full = b.p.machine.InjectEvent(2, 1, display.Event{Key: 0x1f})
		return !errors.Is(full, display.ErrUnavailable)
	})
	if !errors.Is(full, display.ErrBusy) {
		t.Errorf("the keyboard is not full after the failover: %v", full)
	}
	if got := r.askScreen(b, keys); got.Error != "" {
		t.Errorf("the same keys again: %s", got.Error)
	}
}

// The last frame of a guest that has crashed also waits for a commit, although no vCPU runs any more.
func TestACrashedGuestsScreenCanBeSeen(t *testing.T) {
	r, a, _, _ := ledgerPair(t, func(s *raftstate.Spec) { s.Screen, s.OnPanic = true, raftstate.PanicKeep })
	a.meets(platform.Panicked)
	r.until("kept", func(raftstate.Assignment) bool { return a.status.Kept == "panic" })
	if got := r.askScreen(a, ipc.ScreenRequest{}); got.Update == nil {
		t.Error(got.Error)
	}
}
