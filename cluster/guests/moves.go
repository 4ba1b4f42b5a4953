package guests

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/placement/replicamove"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// moveInterval is how often a move is checked.
	moveInterval = 250 * time.Millisecond
	// moveTimeout is how long a move may make no progress; a host reboots in less. An abandoned move is reported for
	// the same time, and is not retried meanwhile unless an operator requests it.
	moveTimeout = 10 * time.Minute
	// maxReasonLength limits the reason in a document, in characters.
	maxReasonLength = 1000
)

// Move is the move of a guest's replica to another host.
type Move = replicamove.Move

// Moving returns the move of a guest's replica that is in progress, if any.
func (s *Relocator) Moving(name string) (Move, bool) {
	d := s.p.Node.Document(replicamove.Kind, name)
	if d.Version == 0 {
		return Move{}, false
	}
	a, exists := s.p.Node.Guest(name)
	m, ok := replicamove.Of(d, &a)
	return m, exists && ok && m.GivenUp == ""
}

// AwaitHosts waits until a guest has the hosts passed to Set, however long copying its disks takes. It returns an error
// if the guest will not get them.
func (s *Relocator) AwaitHosts(ctx context.Context, name string, hosts []string) error {
	for {
		// Read the document first, because it is removed after the hosts are set.
		d := s.p.Node.Document(replicamove.Kind, name)
		a, err := s.p.Node.Find(name)
		if err != nil {
			return err
		}
		m, ok := replicamove.Of(d, &a)
		switch {
		case slices.Equal(slices.Sorted(slices.Values(a.Spec.Hosts)), slices.Sorted(slices.Values(hosts))): // Set may have put the host of an image first
			return nil
		case !ok || !slices.Equal(m.Hosts, hosts):
			return fmt.Errorf("%w: the guest's hosts changed before its replica had moved", errdefs.ErrRefused)
		case m.GivenUp != "":
			return fmt.Errorf("%w: the move of the replica to %s was abandoned: %s. Fix the cause, and run the command again", errdefs.ErrRefused, m.To, m.GivenUp)
		case !throttle.Sleep(ctx, 5*pollInterval):
			return fmt.Errorf("%w: the disks are still being copied to %s while %s protects the guest; the move continues, and `pollux status` shows its progress", errdefs.ErrTimeout, m.To, m.From)
		}
	}
}

// planPreseed returns the move that takes a guest's replica to one of hosts, with its disks preseeded. If ok is false,
// the replica must be released at once.
func (s *Relocator) planPreseed(ctx context.Context, a raftstate.Assignment, hosts, before []string) (m Move, ok bool) {
	m = Move{Created: a.Created, From: a.Replica.Host, Hosts: hosts, Before: before}
	if a.Mode != raftstate.Protected || len(a.Gone) > 0 || !a.Spec.HasWritableDisk() || raftstate.CheckHosts(m.During()) != nil {
		return m, false
	}
	if m.To = s.successor(ctx, a, hosts); m.To == "" {
		return m, false
	}
	info, err := s.p.Reports.Of(ctx, a.Primary.Host, peers.ResponseTimeout)
	// An unresponsive primary host is no reason to give up protection sooner: if its process turns out to be too old to
	// preseed, the replica is released then.
	return m, err != nil || slices.ContainsFunc(info.Processes, func(p peers.ProcessInfo) bool { return p.ProcessID == a.Primary && p.SupportsPreseed })
}

// successor returns the host for a guest's next replica, or "" if none is eligible.
func (s *Relocator) successor(ctx context.Context, a raftstate.Assignment, hosts []string) string {
	for _, h := range hosts {
		if h != a.Primary.Host && h != a.Replica.Host && s.p.Hosts.Ineligible(ctx, a, h) == "" {
			return h
		}
	}
	return ""
}

// post replaces the document of a guest's move, or removes it if m is nil. The entry names no operator, because the
// event log has the operation.
func (s *Relocator) post(ctx context.Context, d docstore.Document, m *Move) error {
	if m != nil {
		return s.p.Node.Post(ctx, d, m, "")
	}
	if d.Version == 0 {
		return nil
	}
	err := s.p.Node.Post(ctx, d, nil, "")
	if s.p.Node.Document(d.Kind, d.Name).Version == 0 { // it may have been removed concurrently
		return nil
	}
	return err
}

// moveProgress tracks when a move last made progress.
type moveProgress struct {
	version         uint64 // of its document
	at              time.Time
	copy            ipc.Preseed // status at that time
	ineligibleSince time.Time   // since when the new host is ineligible; zero if it is eligible
}

// stalledFor records the primary's current status, and returns how long there has been no progress.
func (h *moveProgress) stalledFor(now time.Time, version uint64, c *ipc.Preseed) time.Duration {
	if h.version != version {
		*h = moveProgress{version: version, at: now}
	}
	if c != nil && c.Error == "" && c.Round > 0 && *c != h.copy {
		h.at, h.copy = now, *c
	}
	return now.Sub(h.at)
}

// RunMoves advances the moves that this host is responsible for, until ctx ends. It keeps no state that the next daemon
// would need.
func (s *Relocator) RunMoves(ctx context.Context) {
	known := map[string]*moveProgress{}
	for throttle.Sleep(ctx, moveInterval) {
		if !s.p.Node.Current() {
			continue
		}
		before := known
		known = map[string]*moveProgress{}
		for _, d := range s.p.Node.Documents(replicamove.Kind) {
			known[d.Name] = cmp.Or(before[d.Name], &moveProgress{})
			if err := s.step(ctx, d, known[d.Name]); err != nil && ctx.Err() == nil {
				s.p.Logger.Warn("move a guest's replica", zap.String("guest", d.Name), zap.Error(err))
				throttle.Sleep(ctx, evacuateInterval)
			}
		}
		for _, p := range s.p.Supervisors.Processes() {
			if _, status, _ := p.LastReport(); status.Ahead != nil && status.Role == ipc.RolePrimary {
				if _, moves := s.Moving(p.Guest); !moves {
					p.SendKind(ipc.CommandPreseed)
				}
			}
		}
	}
}

// step takes the next step of one move.
func (s *Relocator) step(ctx context.Context, d docstore.Document, h *moveProgress) error {
	self := s.p.Config.Name
	a, exists := s.p.Node.Guest(d.Name)
	m, ok := replicamove.Of(d, &a)
	if ok && m.To == self && m.GivenUp == "" {
		// The supervisor idles while other hosts protect the guest, and documents do not wake it.
		s.p.Supervisors.Supervisor(d.Name).Wake()
	}
	if exists && (a.Runs() && a.Primary.Host != self || !slices.Contains(a.Spec.Hosts, self)) {
		// The primary's host drives the move. Without a primary, any of the guest's hosts does.
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, setHostsTimeout)
	defer cancel()
	if !exists || !ok {
		return s.post(ctx, d, nil)
	}
	var f replicamove.Facts
	var target ipc.Peer
	problem := ""
	if m.GivenUp == "" && a.Runs() {
		f, target, problem = s.facts(ctx, a, m)
	}
	if f.Busy {
		h.at = time.Now() // waiting for a backup is not being stuck
	}
	late := h.stalledFor(time.Now(), d.Version, f.Copy) > s.stallTimeout
	if late {
		f.Stuck = fmt.Sprintf("it has made no progress for %v: %s", s.stallTimeout, problem)
	}
	step, why := replicamove.Next(a, m, f)
	if step == replicamove.Finish && a.Runs() && a.Replica.Host != m.To {
		// Hours may have passed since the new host was checked.
		if why = s.p.Hosts.Ineligible(ctx, a, m.To); why != "" {
			step, h.ineligibleSince = replicamove.Wait, cmp.Or(h.ineligibleSince, time.Now())
			if time.Since(h.ineligibleSince) > s.stallTimeout {
				step = replicamove.GiveUp
			}
		}
	}
	if why == "" {
		h.ineligibleSince = time.Time{}
	}
	switch step {
	case replicamove.Copy:
		if p := s.p.Supervisors.Supervisor(a.Guest).Process(a.Primary); p != nil {
			p.Send(ipc.Command{Kind: ipc.CommandPreseed, PreseedTarget: &target})
		}
	case replicamove.Finish:
		return s.finish(ctx, a, d, m)
	case replicamove.GiveUp:
		m.GivenUp = fmt.Sprintf("%.*s", maxReasonLength, why)
		if err := s.post(ctx, d, &m); err != nil {
			return err
		}
		s.p.Records.Note(audit.Fault, a.Guest, a.Term, map[string]any{"what": "the move of the replica is given up", "member": m.To, "reason": m.GivenUp})
	case replicamove.Restore:
		_, err := s.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHosts, Guest: a.Guest, Term: a.Term, Hosts: m.Before, Operator: moveOperator})
		return err
	case replicamove.Forget:
		return s.post(ctx, d, nil)
	case replicamove.Wait:
		if m.GivenUp != "" && late {
			return s.post(ctx, d, nil)
		}
	}
	return nil
}

// moveOperator is the operator name in the steps of a move. The event log shows who requested it.
const moveOperator = "move"

// finish releases the old replica, and sets the guest's new hosts.
func (s *Relocator) finish(ctx context.Context, a raftstate.Assignment, d docstore.Document, m Move) (err error) {
	if s.p.Node.Document(d.Kind, d.Name).Version != d.Version {
		return nil // it was cancelled while the new host was being checked
	}
	if m.ForMaintenance() {
		err = s.releaseReplica(ctx, a)
	} else {
		err = s.change(ctx, a.Guest, m.Hosts, moveOperator)
	}
	if err != nil {
		return err
	}
	return s.post(ctx, d, nil)
}

// facts queries the guest's local process and the new host. problem is the likely cause if the move stalls.
func (s *Relocator) facts(ctx context.Context, a raftstate.Assignment, m Move) (f replicamove.Facts, target ipc.Peer, problem string) {
	_, f.Maintenance = s.p.Quarantine.Maintenance(m.From)
	f.Others = m.ForMaintenance() && s.lacksReplica()
	if p := s.p.Supervisors.Supervisor(a.Guest).Process(a.Primary); p != nil && p.Ready() {
		_, status, _ := p.LastReport()
		f.NoPreseed, f.Copy = !p.Supports(ipc.CommandPreseed), status.Ahead
	}
	info, err := s.p.Reports.Of(ctx, m.To, peers.ResponseTimeout)
	if err != nil {
		return f, target, m.To + " is not responding"
	}
	problem = cmp.Or(info.Notes[a.Guest], m.To+" is not accepting the disks")
	for _, p := range info.Processes {
		if p.Guest == a.Guest && p.Address != "" && p.Status != nil && p.Status.Role != ipc.RoleLoser {
			target = ipc.Peer{ProcessID: p.ProcessID, Address: p.Address, ExtraAddresses: p.ExtraAddresses}
			f.Target, f.Full, f.NoPreseed = p.ProcessID, p.Status.AheadFull, f.NoPreseed || !p.SupportsPreseed
		}
	}
	if f.Copy != nil && f.Copy.To == f.Target {
		problem = cmp.Or(f.Copy.Error, problem)
		f.Busy = f.Copy.Ready && (s.p.replicaBusy(ctx, a, m.From) || s.p.Hosts.FetchesMedia(ctx, m.To, a))
	}
	return f, target, problem
}
