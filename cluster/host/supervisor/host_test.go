package supervisor

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
)

func newHost(t *testing.T) (h *Host, end func()) {
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(t.Context())
	h = New(Deps{Config: &config.Config{Name: "c", StateDir: dir, RunDir: dir}, Log: zap.NewNop(), Tasks: taskgroup.New(ctx), Records: eventqueue.New(zap.NewNop())})
	end = func() {
		cancel()
		h.Tasks.Wait()
	}
	t.Cleanup(end)
	return h, end
}

// A host has a supervisor for guests that have something to do with it, and for no others.
func TestAHostKeepsItsOwnGuests(t *testing.T) {
	h, _ := newHost(t)
	elsewhere := raftstatetest.Guest(raftstatetest.Protected)
	if h.Changed(elsewhere, true) || len(h.Supervisors()) != 0 {
		t.Errorf("a guest of a and b has a supervisor on c: %v", h.Supervisors())
	}
	here := raftstatetest.Guest(func(a *raftstate.Assignment) { a.Guest, a.Spec.Hosts = "h", []string{"b", "c"} })
	if !h.Changed(here, true) || len(h.Supervisors()) != 1 || h.Supervisor("h") != h.Supervisors()[0] {
		t.Errorf("a guest of b and c has no supervisor on c: %v", h.Supervisors())
	}
	here.Spec.Hosts = []string{"a", "b"}
	if !h.Changed(here, true) {
		t.Error("its supervisor is not notified that the guest has left the host")
	}
}

// Requests are answered before the daemon has received anything from the cluster, and after it has shut down.
func TestRequestsAreAlwaysAnswered(t *testing.T) {
	h, end := newHost(t)
	reset := ipc.Command{Kind: ipc.CommandReset}
	k := h.Supervisor("g")
	if err := k.SendToPrimary(t.Context(), reset); err == nil || errors.Is(err, errdefs.ErrStopping) {
		t.Errorf("before the daemon knows the guest: %v", err)
	}
	end()
	for name, k := range map[string]*Supervisor{"the same supervisor": k, "one that is made at the end": h.Supervisor("late")} {
		if err := errors.Join(k.Switchover(t.Context()), k.SendToCopy(t.Context(), reset)); !errors.Is(err, errdefs.ErrStopping) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A command may take long, such as a dump to a file system that hangs. It neither blocks the supervisor's loop nor is
// blocked by it.
func TestCommandsAreNoPartOfTheLoop(t *testing.T) {
	h, _ := newHost(t)
	k := newSupervisor(h, "g") // without a loop
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if err := k.SendToPrimary(ctx, ipc.Command{Kind: ipc.CommandDump, Path: "/x"}); err == nil || ctx.Err() != nil {
		t.Errorf("%v", err)
	}
}
