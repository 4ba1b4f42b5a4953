package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// goal is the state in which an operation is complete. The zero value is none.
type goal int

const (
	goalRunning goal = iota + 1
	goalStopped
	goalSuspended
	goalSwitched
	goalProtected
	goalRenewed
	goalMoved
	goalEvacuated
	goalRebooted
)

// follow continues a recorded request as a task, until its goal is reached or a later command supersedes it. before is
// the guest before the action. It does not block.
func (s *Server) follow(r *http.Request, lane tasks.Lane, g goal, before raftstate.Assignment) {
	name, began := r.PathValue("name"), time.Now()
	spec := lane.Task(operations.Recorded(r.Context()), name, "")
	target, moving := s.d.Guests().Places.Moving(name)
	elapsed := func() time.Duration { return time.Since(began) }
	if g == goalSwitched && before.MayMirror() {
		elapsed = s.d.Guests().Control.SwitchoverClock(context.WithoutCancel(r.Context()), before.Primary.Host, name)
	}
	check := func() (bool, error) {
		document := s.d.Node().Document(replicamove.Kind, name) // first: it is removed after the hosts are set
		switch a, exists := s.d.Node().Guest(name); {
		case !exists || a.Created != before.Created:
			return g == goalStopped, supersededIf(g != goalStopped)
		case g != goalMoved:
			return g.reached(before, a, elapsed(), func() string { return s.d.Reports().Health(a).State })
		case !moving: // the hosts changed at once, or not at all
			return true, supersededIf(slices.Equal(a.Spec.Hosts, before.Spec.Hosts))
		case slices.Equal(a.Spec.Hosts, target.Hosts):
			return true, nil
		default:
			m, ok := replicamove.Of(document, &a)
			if m.GivenUp != "" {
				return false, errors.New(m.GivenUp)
			}
			return false, supersededIf(!ok || !slices.Equal(m.Hosts, target.Hosts))
		}
	}
	if g == goalEvacuated {
		spec.Guest, spec.Name, check = "", name, func() (bool, error) { return s.d.Members().Evacuated(name) }
	}
	// A command that left no trace may never have been committed. It keeps the outcome of its request.
	if _, err := check(); !errors.Is(err, operations.ErrSuperseded) {
		s.d.Operators().Start(r.Context(), spec).Follow(s.ended, check)
	}
}

// reached reports whether a guest has reached the goal. An error means that it never will.
func (g goal) reached(before, a raftstate.Assignment, elapsed time.Duration, state func() string) (bool, error) {
	if done, err := guests.Switched(before, a); g == goalSwitched && (done || err != nil) {
		return done, err
	}
	wanted, newPrimary := a.Desired == raftstate.DesiredRunning, a.PrimaryTerm > before.PrimaryTerm
	protected := a.Mode == raftstate.Protected && len(a.Gone) == 0
	switch {
	case g == goalRunning && (newPrimary && !wanted || a.Runs() && !a.IsGone(a.Primary) && (newPrimary || !health.IsDown(state()))),
		g == goalStopped && (!a.Runs() || newPrimary && wanted),
		g == goalSuspended && a.Suspended.Active() && (len(a.Suspended.Writing) == 0 || state() == health.Suspended),
		g == goalProtected && protected && !a.Degraded(),
		g == goalRebooted && wanted && rebooted(before, a),
		g == goalRenewed && renewed(before, a):
		return true, nil
	case g == goalProtected && !before.Runs() && !a.Runs():
		return !a.HasOneCopy(), nil
	case g == goalRebooted && a.Runs() && !a.Reboot && !newPrimary:
		return false, operations.ErrSuperseded
	case g == goalSuspended && (newPrimary || !a.Runs() && !a.Suspended.Active()):
		return false, fmt.Errorf("the guest is not suspended: it is %s", state())
	case g == goalSuspended && a.Runs() && elapsed > imageWait(a), g == goalSwitched && elapsed > switchoverWait:
		// Raft does not store these two commands, so nothing retries them.
		return false, fmt.Errorf("%w: the guest still runs on %s", errdefs.ErrTimeout, a.Primary.Host)
	}
	return false, supersededIf(g != goalSuspended && wanted == (g == goalStopped))
}

// renewed reports whether a guest has a new replica, including its memory unless it may stay mirrored.
func renewed(before, a raftstate.Assignment) bool {
	return a.Mode == raftstate.Protected && len(a.Gone) == 0 && a.RoleChanges() > before.RoleChanges() && !a.AwaitsMemory()
}

func rebooted(before, a raftstate.Assignment) bool {
	return !a.Reboot && a.PrimaryTerm > before.PrimaryTerm && a.Runs() && !a.IsGone(a.Primary)
}

func supersededIf(superseded bool) error {
	if superseded {
		return operations.ErrSuperseded
	}
	return nil
}
