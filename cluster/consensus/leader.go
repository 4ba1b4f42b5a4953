package consensus

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/pki"
)

const (
	leaderInterval      = 300 * time.Millisecond
	configChangeTimeout = 10 * time.Second
	// maxLag is how many entries a follower may be behind to count as caught up.
	maxLag = 64
	// standbyPollInterval is how often the leader of a large cluster polls the non-voting hosts while no voter is needed.
	standbyPollInterval = 10 * time.Second
	// transferDelay is how long a member must have been healthy before leadership is transferred to it. It is also the
	// initial backoff after leadership has come back from that member. The backoff doubles, up to maxTransferDelay.
	transferDelay    = 2 * time.Second
	maxTransferDelay = 5 * time.Minute
)

// leaderLoop runs the leader's background tasks. It keeps the Raft configuration in line with the membership table, and
// transfers leadership to a witness, so that the loss of a host needs no election.
func (n *Node) leaderLoop(ctx context.Context) {
	t := time.NewTicker(leaderInterval)
	defer t.Stop()
	w := memberHealth{healthySince: map[raft.ServerID]time.Time{}, unhealthySince: map[raft.ServerID]time.Time{}, transferBackoff: transferDelay}
	for {
		select {
		case <-ctx.Done():
			return
		case up := <-n.leadership:
			n.log.Info("leadership", zap.Bool("mine", up))
			if up {
				// Entries of earlier terms commit with the first entry of this term. Commit one and notify the
				// followers.
				n.wg.Go(func() { n.commitNoOp(ctx); signal(n.committed) })
				w.becameLeader()
			}
		case <-n.wake:
		case <-t.C:
		}
		if n.raft.State() != raft.Leader {
			clear(w.healthySince)
			clear(w.unhealthySince)
			continue
		}
		n.checkTransfer(ctx, &w.transferStuckSince)
		n.rotateGossipKey(ctx)
		n.leaderStep(ctx, &w)
	}
}

// memberHealth is the leader's record of member health. healthySince holds the time at which each member became
// healthy.
type memberHealth struct {
	healthySince       map[raft.ServerID]time.Time
	unhealthySince     map[raft.ServerID]time.Time // when each unhealthy member became unhealthy
	transferBackoff    time.Duration
	lastTransfer       time.Time // when leadership was last transferred to a witness
	transferStuckSince time.Time // when a leadership transfer was first found to be stuck
	lastFullPoll       time.Time // when the non-voting hosts were last polled
}

// becameLeader updates the backoff when this node becomes the leader. If it transferred leadership recently, leadership has
// bounced back, and the backoff doubles.
func (w *memberHealth) becameLeader() {
	if !w.lastTransfer.IsZero() && time.Since(w.lastTransfer) < 2*w.transferBackoff+time.Minute {
		w.transferBackoff = min(2*w.transferBackoff, maxTransferDelay)
	} else {
		w.transferBackoff = transferDelay
	}
}

func (n *Node) leaderStep(ctx context.Context, w *memberHealth) {
	servers := n.servers()
	if n.reconcileConfiguration(ctx, servers) {
		return // one change at a time
	}
	if healthy := n.healthyServers(ctx, servers, w); healthy != nil && n.adjustVoters(ctx, servers, healthy, w) {
		return
	}
	n.preferWitness(ctx, servers, w)
}

// reconcileConfiguration makes one change to bring the Raft configuration in line with the membership table. It reports
// whether it attempted one.
func (n *Node) reconcileConfiguration(ctx context.Context, servers []raft.Server) bool {
	removed := n.fsm.removedIDs()
	for _, s := range servers {
		if !slices.Contains(removed, string(s.ID)) {
			continue
		}
		n.log.Info("remove from the Raft configuration", zap.String("server", string(s.ID)))
		n.awaitConfigChange(ctx, "remove", s.ID, n.raft.RemoveServer(s.ID, 0, configChangeTimeout))
		return true
	}
	for _, m := range n.fsm.members() {
		id := raft.ServerID(m.RaftID)
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id })
		switch {
		case i < 0:
			n.log.Info("add to the Raft configuration", zap.String("server", m.RaftID))
			n.awaitConfigChange(ctx, "add", id, n.raft.AddNonvoter(id, m.raftAddress(), 0, configChangeTimeout))
			return true
		case servers[i].Address != m.raftAddress():
			n.log.Info("address in Raft's configuration", zap.String("server", m.RaftID), zap.String("address", string(m.raftAddress())))
			if servers[i].Suffrage == raft.Voter {
				n.awaitConfigChange(ctx, "move", id, n.raft.AddVoter(id, m.raftAddress(), 0, configChangeTimeout))
			} else {
				n.awaitConfigChange(ctx, "move", id, n.raft.AddNonvoter(id, m.raftAddress(), 0, configChangeTimeout))
			}
			return true
		}
	}
	return false
}

func (n *Node) awaitConfigChange(ctx context.Context, what string, id raft.ServerID, f raft.IndexFuture) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go n.appendUntilCommitted(ctx)
	if err := awaitFuture(ctx, f); err != nil {
		n.log.Warn("change of Raft's configuration", zap.String("change", what), zap.String("server", string(id)), zap.Error(err))
		return false
	}
	signal(n.committed)
	n.o.MembershipChanged()
	return true
}

// appendUntilCommitted keeps appending empty entries until a configuration change is committed. A new voter may receive
// the change before the library counts it as a voter. The library then waits for it to acknowledge a later entry, and
// would wait forever if there were none.
func (n *Node) appendUntilCommitted(ctx context.Context) {
	t := time.NewTicker(leaderInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			n.commitNoOp(ctx)
		}
	}
}

// healthyServers polls the other servers concurrently, and returns which are healthy and caught up with this leader.
func (n *Node) healthyServers(ctx context.Context, servers []raft.Server, w *memberHealth) map[raft.ServerID]bool {
	need := false
	for _, s := range servers {
		_, role, _ := splitRaftID(string(s.ID))
		need = need || len(servers)%2 == 0 || s.Suffrage != raft.Voter || role == pki.RoleWitness && string(s.ID) != n.o.Self.RaftID
	}
	if !need || n.o.Self.Role == pki.RoleWitness && n.allVote(servers) {
		return nil
	}
	type result struct {
		id raft.ServerID
		ok bool
	}
	results := make(chan result, len(servers))
	polled := 0
	last := n.raft.LastIndex()
	for _, s := range w.serversToPoll(servers, time.Now()) {
		if string(s.ID) == n.o.Self.RaftID {
			continue
		}
		polled++
		go func() {
			st, err := n.fetchStatus(ctx, "raft", string(s.Address), time.Second)
			results <- result{s.ID, err == nil && !st.NoRoom && st.RaftID == string(s.ID) && st.LeaderID == n.o.Self.RaftID && st.inOwnConfiguration() && st.Last+maxLag >= last && st.Applied+maxLag >= last}
		}()
	}
	healthy := map[raft.ServerID]bool{}
	for range polled {
		a := <-results
		healthy[a.id] = a.ok
		current, previous := w.healthySince, w.unhealthySince
		if !a.ok {
			current, previous = previous, current
		}
		delete(previous, a.id)
		if current[a.id].IsZero() {
			current[a.id] = time.Now()
		}
	}
	return healthy
}

// serversToPoll returns the servers to poll in this round. A server that is not polled can't be promoted in this round.
func (w *memberHealth) serversToPoll(servers []raft.Server, now time.Time) []raft.Server {
	monitors, voters, voterUnhealthy := monitorNames(servers), 0, false
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters, voterUnhealthy = voters+1, voterUnhealthy || !w.unhealthySince[s.ID].IsZero()
		}
	}
	if monitors == nil || voterUnhealthy || voters != voterTarget(len(servers)) || now.Sub(w.lastFullPoll) >= standbyPollInterval {
		w.lastFullPoll = now
		return servers
	}
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
		name, _, _ := splitRaftID(string(s.ID))
		return !slices.Contains(monitors, name)
	})
}

// inOwnConfiguration reports whether the member is in its own Raft configuration. Until then it grants no votes (see
// FilterVoteRequest), no matter how few entries it lacks, so as a voter it could block the next election.
func (s Status) inOwnConfiguration() bool {
	return slices.ContainsFunc(s.Voters, func(v Voter) bool { return v.RaftID == s.RaftID })
}

// allVote reports whether all servers vote and their number is odd, so that no change is needed whatever their health.
func (n *Node) allVote(servers []raft.Server) bool {
	return len(servers)%2 == 1 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// adjustVoters promotes or demotes one server if necessary, and reports whether it did.
func (n *Node) adjustVoters(ctx context.Context, servers []raft.Server, healthy map[raft.ServerID]bool, w *memberHealth) bool {
	states := make([]serverState, 0, len(servers))
	for _, s := range servers {
		_, role, _ := splitRaftID(string(s.ID))
		self := string(s.ID) == n.o.Self.RaftID
		unhealthySince := w.unhealthySince[s.ID]
		states = append(states, serverState{
			id: string(s.ID), witness: role == pki.RoleWitness, votes: s.Suffrage == raft.Voter, healthy: self || healthy[s.ID],
			lost: !self && !unhealthySince.IsZero() && time.Since(unhealthySince) > n.o.Timeouts.Standby.D(),
		})
	}
	next, ok := nextSuffrageChange(states, n.o.Self.RaftID)
	if !ok {
		return false
	}
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == next.id })
	s := servers[i]
	name, role, _ := splitRaftID(next.id)
	var done bool
	if next.promote {
		n.log.Info("promote to voter", zap.String("server", next.id))
		done = n.awaitConfigChange(ctx, "promote", s.ID, n.raft.AddVoter(s.ID, s.Address, 0, configChangeTimeout))
	} else {
		n.log.Info("demote a voter", zap.String("server", next.id), zap.Bool("lost", states[i].lost))
		done = n.awaitConfigChange(ctx, "demote", s.ID, n.raft.DemoteVoter(s.ID, 0, configChangeTimeout))
	}
	if done {
		n.o.SuffrageChanged(name, role, next.promote, states[i].lost)
	}
	return done
}

// preferWitness transfers leadership to a witness that has been healthy for long enough.
func (n *Node) preferWitness(ctx context.Context, servers []raft.Server, w *memberHealth) {
	if n.o.Self.Role == pki.RoleWitness {
		return
	}
	for _, s := range servers {
		_, role, _ := splitRaftID(string(s.ID))
		since := w.healthySince[s.ID]
		if role != pki.RoleWitness || s.Suffrage != raft.Voter || since.IsZero() || time.Since(since) < w.transferBackoff {
			continue
		}
		w.lastTransfer = time.Now()
		delete(w.healthySince, s.ID)
		if err := n.transferLeadership(ctx, s); err != nil {
			n.log.Info("leadership could not be handed to the witness", zap.Error(err))
			w.transferBackoff = min(2*w.transferBackoff, maxTransferDelay)
			return
		}
		n.log.Info("leadership handed to the witness", zap.String("server", string(s.ID)))
		return
	}
}

// register adds this member to the membership table, and updates the record after a certificate renewal.
func (n *Node) register(ctx context.Context) {
	for {
		self := n.Self()
		if n.fsm.isRegistered(self) {
			select {
			case <-ctx.Done():
				return
			case <-n.renewed:
				continue
			}
		}
		v, err := n.submit(ctx, entry{Enter: &self})
		switch {
		case ctx.Err() != nil:
			return
		case err == nil && v.Applied:
			n.log.Info("registered with the cluster", zap.String("raft_id", self.RaftID), zap.String("serial", self.Serial))
			if n.WaitApplied(ctx, v.Index) == nil {
				continue
			}
		case err == nil:
			n.log.Error("the cluster rejects this member", zap.String("reason", v.Reason))
		default:
			n.log.Warn("register with the cluster", zap.Error(err))
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
	}
}

// catchUp waits until this node has caught up with the cluster, and then marks it as Current.
func (n *Node) catchUp(ctx context.Context) {
	for {
		if n.caughtUp(ctx) {
			if err := n.checkPeerLevels(ctx); err != nil {
				n.stall(err)
				return
			}
			n.mu.Lock()
			n.current = true
			n.mu.Unlock()
			for _, a := range n.fsm.guests() {
				n.o.Changed(*a, true)
			}
			n.o.MembershipChanged()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryInterval):
		}
	}
}

func (n *Node) caughtUp(ctx context.Context) bool {
	if n.raft.State() == raft.Leader {
		return awaitFuture(ctx, n.raft.Barrier(time.Second)) == nil
	}
	_, leader := n.raft.LeaderWithID()
	if leader == "" {
		return false
	}
	for _, s := range n.servers() {
		if s.ID != leader {
			continue
		}
		// Get the leader's applied index after a fresh barrier. Once that index is applied here, so is everything that
		// was committed before.
		st, err := n.fetchStatus(ctx, "barrier", string(s.Address), 2*time.Second)
		if err != nil {
			return false
		}
		for n.raft.AppliedIndex() < st.Applied || !n.fsm.hasApplied(st.Decided) {
			select {
			case <-ctx.Done():
				return false
			case <-time.After(retryInterval):
			}
			if _, current := n.raft.LeaderWithID(); current != leader {
				return false
			}
		}
		return true
	}
	return false
}
