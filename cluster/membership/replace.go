package membership

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/net/gossip"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// switchoverTimeout is how long a guest may take to leave a host that is replaced, and syncStartTimeout how long
	// until its new replica is syncing.
	switchoverTimeout = 30 * time.Second
	syncStartTimeout  = 30 * time.Second
	syncPollInterval  = 250 * time.Millisecond
)

// Move is the outcome for one guest whose host is replaced.
type Move struct {
	Guest string
	Hosts []string // its new hosts
	Step  string   // the action, for users
	// Done is true if the guest no longer uses the old host or, in a plan, will no longer use it.
	Done bool
	// Problem describes what blocks it, and the remedy.
	Problem string

	successor  string // the host that it gets instead
	switchover bool   // it must be switched over first
	// unprotects is true if the guest gives up its current copy for one that has yet to sync.
	unprotects bool
}

// hasLeft reports whether a guest no longer needs a host. After a switchover it still does, until the new primary has
// marked its disk as the current one.
func hasLeft(a raftstate.Assignment, host string) bool {
	return raftstate.NeedsHost(guests.Released(a), func(h string) bool { return h == host }) == ""
}

// planMove decides what can be done now for a guest whose host is replaced. alive is true if the old host responds.
func planMove(a raftstate.Assignment, old, by string, alive bool) Move {
	m := Move{Guest: a.Guest, Done: true, successor: by}
	for _, h := range a.Spec.Hosts {
		switch {
		case h != old && h != by:
			m.Hosts = append(m.Hosts, h)
		case !slices.Contains(m.Hosts, by): // it takes the old one's place, or keeps its own where that comes first
			m.Hosts = append(m.Hosts, by)
		}
	}
	runs := a.Runs() && !a.IsGone(a.Primary)
	switch {
	case runs && a.Primary.Host == old && a.Mode == raftstate.Protected && !a.IsGone(a.Replica):
		m.switchover = true
		m.Step = fmt.Sprintf("is switched over to %s, and then replicated to %s", a.Replica.Host, by)
		if a.Replica.Host == by {
			m.Step = "is switched over to " + by
		}
	case hasLeft(a, old):
		m.Step = "gets a replica on " + by
		if a.Mode == raftstate.Protected && a.Replica.Host != old {
			m.Step = fmt.Sprintf("now has %s instead of %s", by, old)
		}
	default:
		// The old host has the only copy. It must stay until the new one has synced.
		m.Done = false
		m.Problem = fmt.Sprintf("only %s has its current copy", old)
		m.Hosts = slices.Clone(a.Spec.Hosts)
		if alive && !slices.Contains(m.Hosts, by) {
			m.Hosts = append(m.Hosts, by)
		}
		switch {
		case runs:
			m.Step = "is replicated to " + by
			m.Problem += ": once it has its replica, run this command again"
		case alive:
			m.Step = "may be replicated to " + by
			m.Problem += fmt.Sprintf(": start it (`pollux guest start %s`), and once it has its replica, run this command again", textfmt.Shell(a.Guest))
		default:
			m.Step = "is unchanged"
			m.Problem += fmt.Sprintf(", which is not responding: switch it on, or accept the loss (`pollux guest start %s --host HOST --host-off %s --accept-loss …`), and run this command again", textfmt.Shell(a.Guest), textfmt.Shell(old))
		}
	}
	m.unprotects = m.Done && alive && a.Mode == raftstate.Protected && (a.Primary.Host == old || a.Replica.Host == old) && len(m.Hosts) > 1
	if m.Done && len(m.Hosts) == 1 {
		m.Step += ", and is unprotected"
	}
	return m
}

// CheckReplace returns what would happen to the guests of a host that another one replaces, or an error if that one
// can't.
func (m *Members) CheckReplace(ctx context.Context, old, by string) ([]Move, error) {
	is, member := m.deps.Node.Member(old)
	next, ok := m.deps.Node.Member(by)
	switch {
	case !ok:
		return nil, errdefs.NoMember(by)
	case old == by || next.Role != pki.RoleHost || member && is.Role != pki.RoleHost:
		return nil, fmt.Errorf("%w: only a host can replace a host; to replace a witness, add a new one and remove the old one", errdefs.ErrRefused)
	case by != m.deps.Host && m.deps.Gossip.State(by) != gossip.Alive:
		return nil, fmt.Errorf("%w: %s is not responding: switch it on, and start its daemon", errdefs.ErrUnreachable, by)
	}
	moves, instead := []Move{}, m.deps.Pool.Replacements(ctx, old, by)
	alive := old == m.deps.Host || m.deps.Gossip.State(old) == gossip.Alive
	for _, a := range m.deps.Node.Guests() {
		if slices.Contains(a.Spec.Hosts, old) && !a.IsTrial() {
			moves = append(moves, planMove(a, old, instead(a.Guest), member && alive))
		}
	}
	if !member && len(moves) == 0 {
		return nil, fmt.Errorf("%w, and no guest has it among its hosts", errdefs.NoMember(old))
	}
	return moves, nil
}

// Replace gives all guests of a host another one in its place, as far as that is possible now, and removes the old host
// from the cluster once no guest needs it. It may be repeated. left is why the old host is still a member, or "".
func (m *Members) Replace(ctx context.Context, old, by, operator string) (moves []Move, left string, err error) {
	done, err := m.deps.Pool.Replacing(ctx, old)
	if err != nil {
		return nil, "", err
	}
	defer done()
	moves, err = m.CheckReplace(ctx, old, by)
	if err != nil {
		return nil, "", err
	}
	if err := m.deps.Operators.Record(ctx, operator, "", "replace a member", map[string]any{"name": old, "by": by, "guests": len(moves)}); err != nil {
		return nil, "", err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	task, incomplete := m.deps.Operators.Start(ctx, tasks.Replace.Task("replace a member", "", old)), error(nil)
	task.Cancellable(cancel, auth.Administrator)
	task.Progress(0, int64(len(moves)), "")
	defer func() { task.End(cmp.Or(err, incomplete, context.Cause(ctx))) }()
	for _, a := range m.deps.Node.Guests() { // an interrupted replacement may have moved a guest without its plan
		if err := m.repin(ctx, a.Guest, old, by, operator); err != nil {
			return nil, "", err
		}
	}
	waits := runSequentially(moves, func(move Move) error {
		defer task.Step()
		return m.execute(ctx, move, old, operator)
	}, func(guest string) string { return m.awaitProtected(ctx, guest) })
	if waits > 0 {
		incomplete = fmt.Errorf("%d of its guests still need it", waits)
	}
	if _, member := m.deps.Node.Member(old); !member {
		return moves, "", nil
	}
	switch {
	case waits > 0:
		return moves, incomplete.Error(), nil
	case ctx.Err() != nil:
		return moves, context.Cause(ctx).Error(), nil
	case old == m.deps.Host:
		return moves, fmt.Sprintf("a member can't remove itself: run `pollux member remove %s` on another one", textfmt.Shell(old)), nil
	}
	if err := m.Remove(ctx, old, operator); err != nil {
		left = err.Error()
	}
	return moves, left, nil
}

// runSequentially executes all moves, and counts the guests that still need the old host. A guest gives up its copy
// only once the previous guest has its new one, so that a fault meanwhile takes down at most one guest. awaitProtected
// waits for that, and returns the reason if it does not happen.
func runSequentially(moves []Move, execute func(Move) error, awaitProtected func(guest string) string) (waits int) {
	last, why := "", "" // the last guest that gave up its copy, and why it has no new one
	for i := range moves {
		move := &moves[i]
		if move.unprotects && last != "" && why == "" {
			why = awaitProtected(last)
		}
		if move.unprotects && why != "" {
			move.Done, move.Problem = false, fmt.Sprintf("guest %s needs its new replica first: %s. Then run this command again", last, why)
		} else if err := execute(*move); err != nil {
			move.Done, move.Problem = false, err.Error()
		} else if move.unprotects {
			last = move.Guest
		}
		if !move.Done {
			waits++
		}
	}
	return waits
}

// awaitProtected waits until a guest is protected, for as long as its replica is syncing. It returns why the guest is
// not protected, or "" if it is or needs no replica now.
func (m *Members) awaitProtected(ctx context.Context, guest string) string {
	for lastSyncing := time.Now(); ; {
		a, exists := m.deps.Node.Guest(guest)
		if !exists || a.Mode == raftstate.Protected && !a.AwaitsMemory() || a.Desired != raftstate.DesiredRunning {
			return ""
		}
		m.deps.Reports.Around(ctx, a, peers.ResponseTimeout)
		h := m.deps.Reports.Health(a)
		if h.State == health.Syncing || h.Copy != nil {
			lastSyncing = time.Now()
		}
		if time.Since(lastSyncing) > syncStartTimeout || !throttle.Sleep(ctx, syncPollInterval) {
			return cmp.Or(h.Sentence(), "it is "+h.State)
		}
	}
}

func (m *Members) execute(ctx context.Context, move Move, old, operator string) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if _, err := m.admit(ctx, move); err != nil {
		return err
	}
	if move.switchover {
		s, err := m.deps.Control.Switchover(ctx, move.Guest, guests.SwitchoverOptions{Operator: operator})
		if err != nil {
			return err
		}
		if s.Before.MayMirror() {
			if err := m.deps.Control.AwaitMirrorSwitchover(ctx, s, switchoverTimeout); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
		defer cancel()
		if err := m.deps.Control.Await(ctx, move.Guest, func(a raftstate.Assignment) bool { return hasLeft(a, old) }); err != nil {
			return err
		}
	}
	if err := m.deps.Relocator.Set(ctx, move.Guest, move.Hosts, operator); err != nil {
		return err
	}
	if err := m.deps.Relocator.AwaitHosts(ctx, move.Guest, move.Hosts); err != nil {
		return err
	}
	return m.repin(ctx, move.Guest, old, move.successor, operator)
}

// admit checks a move's first step against the operations running on its guest.
func (m *Members) admit(ctx context.Context, move Move) (warnings []string, err error) {
	if move.switchover {
		return m.deps.Control.Admit(ctx, move.Guest, conflicts.Request{Operation: conflicts.Switchover})
	}
	return m.deps.Relocator.Admit(ctx, move.Guest, move.Hosts)
}
