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
	leadEvery   = 300 * time.Millisecond
	changeLimit = 10 * time.Second
	// lagMax is how many entries a follower may be behind to count as caught up.
	lagMax = 64
	// standbysEvery is how often the leader of a large cluster polls the non-voting hosts while no voter is needed.
	standbysEvery = 10 * time.Second
	// transferDelay is how long a member must have been healthy before leadership is transferred to it. It is also the
	// initial backoff after leadership has come back from that member. The backoff doubles, up to maxTransferDelay.
	transferDelay    = 2 * time.Second
	transferDelayMax = 5 * time.Minute
)

// lead runs the leader's background tasks. It keeps the Raft configuration in line with the membership table, and
// transfers leadership to a witness, so that the loss of a host needs no election.
func (n *Node) lead(ctx context.Context) {
	t := time.NewTicker(leadEvery)
	defer t.Stop()
	w := memberHealth{since: map[raft.ServerID]time.Time{}, away: map[raft.ServerID]time.Time{}, pause: transferDelay}
	for {
		select {
		case <-ctx.Done():
			return
		case up := <-n.notify:
			n.log.Info("leadership", zap.Bool("mine", up))
			if up {
				// Entries of earlier terms commit with the first entry of this term. Commit one and notify the
				// followers.
				n.wg.Go(func() { n.commitNothing(ctx); poke(n.nudge) })
				w.gained()
			}
		case <-n.wake:
		case <-t.C:
		}
		if n.raft.State() != raft.Leader {
			clear(w.since)
			clear(w.away)
			continue
		}
		n.watchHandover(ctx, &w.hangs)
		n.drawKey(ctx)
		n.duties(ctx, &w)
	}
}

// memberHealth is the leader's record of member health. healthySince holds the time at which each member became
// healthy.
type memberHealth struct {
	since map[raft.ServerID]time.Time
	away  map[raft.ServerID]time.Time // when each unhealthy member became unhealthy
	pause time.Duration
	moved time.Time // when leadership was last transferred to a witness
	hangs time.Time // when a leadership transfer was first found to be stuck
	all   time.Time // when the non-voting hosts were last polled
}

// gained updates the backoff when this node becomes the leader. If it transferred leadership recently, leadership has
// bounced back, and the backoff doubles.
func (w *memberHealth) gained() {
	if !w.moved.IsZero() && time.Since(w.moved) < 2*w.pause+time.Minute {
		w.pause = min(2*w.pause, transferDelayMax)
	} else {
		w.pause = transferDelay
	}
}

func (n *Node) duties(ctx context.Context, w *memberHealth) {
	servers := n.servers()
	if n.follow(ctx, servers) {
		return // one change at a time
	}
	if well := n.healthyServers(ctx, servers, w); well != nil && n.seat(ctx, servers, well, w) {
		return
	}
	n.preferWitness(ctx, servers, w)
}

// follow makes one change to bring the Raft configuration in line with the membership table. It reports whether it
// attempted one.
func (n *Node) follow(ctx context.Context, servers []raft.Server) bool {
	removed := n.fsm.removed()
	for _, s := range servers {
		if !slices.Contains(removed, string(s.ID)) {
			continue
		}
		n.log.Info("remove from the Raft configuration", zap.String("server", string(s.ID)))
		n.changed(ctx, "remove", s.ID, n.raft.RemoveServer(s.ID, 0, changeLimit))
		return true
	}
	for _, m := range n.fsm.members() {
		id := raft.ServerID(m.RaftID)
		i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id })
		switch {
		case i < 0:
			n.log.Info("add to the Raft configuration", zap.String("server", m.RaftID))
			n.changed(ctx, "add", id, n.raft.AddNonvoter(id, m.at(), 0, changeLimit))
			return true
		case servers[i].Address != m.at():
			n.log.Info("address in Raft's configuration", zap.String("server", m.RaftID), zap.String("address", string(m.at())))
			if servers[i].Suffrage == raft.Voter {
				n.changed(ctx, "move", id, n.raft.AddVoter(id, m.at(), 0, changeLimit))
			} else {
				n.changed(ctx, "move", id, n.raft.AddNonvoter(id, m.at(), 0, changeLimit))
			}
			return true
		}
	}
	return false
}

func (n *Node) changed(ctx context.Context, what string, id raft.ServerID, f raft.IndexFuture) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go n.press(ctx)
	if err := answer(ctx, f); err != nil {
		n.log.Warn("change of Raft's configuration", zap.String("change", what), zap.String("server", string(id)), zap.Error(err))
		return false
	}
	poke(n.nudge)
	n.o.Joined()
	return true
}

// press keeps appending empty entries until a configuration change is committed. A new voter may receive the change
// before the library counts it as a voter. The library then waits for it to acknowledge a later entry, and would wait
// forever if there were none.
func (n *Node) press(ctx context.Context) {
	t := time.NewTicker(leadEvery)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			n.commitNothing(ctx)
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
	type answer struct {
		id raft.ServerID
		ok bool
	}
	answers := make(chan answer, len(servers))
	asked := 0
	last := n.raft.LastIndex()
	for _, s := range w.toAsk(servers, time.Now()) {
		if string(s.ID) == n.o.Self.RaftID {
			continue
		}
		asked++
		go func() {
			st, err := n.ask(ctx, "raft", string(s.Address), time.Second)
			answers <- answer{s.ID, err == nil && !st.NoRoom && st.RaftID == string(s.ID) && st.LeaderID == n.o.Self.RaftID && st.knowsItself() && st.Last+lagMax >= last && st.Applied+lagMax >= last}
		}()
	}
	well := map[raft.ServerID]bool{}
	for range asked {
		a := <-answers
		well[a.id] = a.ok
		is, was := w.since, w.away
		if !a.ok {
			is, was = was, is
		}
		delete(was, a.id)
		if is[a.id].IsZero() {
			is[a.id] = time.Now()
		}
	}
	return well
}

// toAsk returns the servers to poll in this round. A server that is not polled can't be promoted in this round.
func (w *memberHealth) toAsk(servers []raft.Server, now time.Time) []raft.Server {
	some, voters, missed := overseers(servers), 0, false
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters, missed = voters+1, missed || !w.away[s.ID].IsZero()
		}
	}
	if some == nil || missed || voters != voterTarget(len(servers)) || now.Sub(w.all) >= standbysEvery {
		w.all = now
		return servers
	}
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
		name, _, _ := splitRaftID(string(s.ID))
		return !slices.Contains(some, name)
	})
}

// inOwnConfiguration reports whether the member is in its own Raft configuration. Until then it grants no votes (see
// FilterVoteRequest), no matter how few entries it lacks, so as a voter it could block the next election.
func (s Status) knowsItself() bool {
	return slices.ContainsFunc(s.Voters, func(v Voter) bool { return v.RaftID == s.RaftID })
}

// allVote reports whether all servers vote and their number is odd, so that no change is needed whatever their health.
func (n *Node) allVote(servers []raft.Server) bool {
	return len(servers)%2 == 1 && !slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// seat promotes or demotes one server if necessary, and reports whether it did.
func (n *Node) seat(ctx context.Context, servers []raft.Server, well map[raft.ServerID]bool, w *memberHealth) bool {
	seats := make([]seat, 0, len(servers))
	for _, s := range servers {
		_, role, _ := splitRaftID(string(s.ID))
		self := string(s.ID) == n.o.Self.RaftID
		away := w.away[s.ID]
		seats = append(seats, seat{
			id: string(s.ID), witness: role == pki.RoleWitness, votes: s.Suffrage == raft.Voter, well: self || well[s.ID],
			lost: !self && !away.IsZero() && time.Since(away) > n.o.Timeouts.Standby.D(),
		})
	}
	next, ok := nextStep(seats, n.o.Self.RaftID)
	if !ok {
		return false
	}
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == next.id })
	s := servers[i]
	name, role, _ := splitRaftID(next.id)
	var done bool
	if next.vote {
		n.log.Info("promote to voter", zap.String("server", next.id))
		done = n.changed(ctx, "promote", s.ID, n.raft.AddVoter(s.ID, s.Address, 0, changeLimit))
	} else {
		n.log.Info("demote a voter", zap.String("server", next.id), zap.Bool("lost", seats[i].lost))
		done = n.changed(ctx, "demote", s.ID, n.raft.DemoteVoter(s.ID, 0, changeLimit))
	}
	if done {
		n.o.Seated(name, role, next.vote, seats[i].lost)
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
		since := w.since[s.ID]
		if role != pki.RoleWitness || s.Suffrage != raft.Voter || since.IsZero() || time.Since(since) < w.pause {
			continue
		}
		w.moved = time.Now()
		delete(w.since, s.ID)
		if err := n.handOver(ctx, s); err != nil {
			n.log.Info("leadership could not be handed to the witness", zap.Error(err))
			w.pause = min(2*w.pause, transferDelayMax)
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
		if n.fsm.registered(self) {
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
			n.o.Joined()
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(retry):
		}
	}
}

func (n *Node) caughtUp(ctx context.Context) bool {
	if n.raft.State() == raft.Leader {
		return answer(ctx, n.raft.Barrier(time.Second)) == nil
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
		st, err := n.ask(ctx, "barrier", string(s.Address), 2*time.Second)
		if err != nil {
			return false
		}
		for n.raft.AppliedIndex() < st.Applied || !n.fsm.has(st.Decided) {
			select {
			case <-ctx.Done():
				return false
			case <-time.After(retry):
			}
			if _, now := n.raft.LeaderWithID(); now != leader {
				return false
			}
		}
		return true
	}
	return false
}
