package sim

import (
	"slices"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// hostsAgain is how soon an operator's request to change a guest's hosts is repeated, and hostsMax how often.
const (
	hostsAgain = 50 * time.Millisecond
	hostsMax   = 20
)

// hostsOperation is an operator who wants a guest to have other hosts, as cluster/guests' Places does it.
type hostsOperation struct {
	wanted []string
	left   int                // attempts
	asked  *raftstate.Command // whose outcome is not known
	busy   bool
}

// hostLeaves has the host that does not run a guest leave it, and come back to it later.
func (t *activeFault) hostLeaves() bool {
	g := t.guest()
	a := g.truth()
	if !a.Runs() || len(a.Spec.Hosts) < 2 {
		return false
	}
	g.wantHosts([]string{a.Primary.Host})
	t.w.after(t.upTo(time.Second), g.allHosts)
	return true
}

// allHosts gives the guest both hosts again.
func (g *guest) allHosts() {
	if all := []string{g.hosts[0].name, g.hosts[1].name}; len(g.truth().Spec.Hosts) < len(all) || g.hostsOp.busy {
		g.wantHosts(all)
	}
}

func (g *guest) wantHosts(hosts []string) {
	g.hostsOp.wanted, g.hostsOp.left = hosts, hostsMax
	if !g.hostsOp.busy {
		g.hostsOp.busy = true
		g.changeHosts()
	}
}

// changeHosts takes the next step on the way to the hosts that are wanted.
func (g *guest) changeHosts() {
	w, o, a := g.w, &g.hostsOp, g.truth()
	again := func() { w.after(hostsAgain, g.changeHosts) }
	if o.asked == nil {
		if o.left--; o.left < 0 && len(o.wanted) < len(g.hosts) {
			o.wanted = []string{g.hosts[0].name, g.hosts[1].name} // the operator thinks better of it
		}
		switch p := w.processes[a.Primary]; {
		case slices.Equal(a.Spec.Hosts, o.wanted):
			o.busy = false
			return
		case a.Mode == raftstate.Protected && !slices.Contains(o.wanted, a.Replica.Host):
			if p != nil && p.alive && p.engine != nil && !p.frozen() {
				p.engine.shed("another host is to have the replica")
			}
			again()
			return
		}
		w.ids++
		o.asked = &raftstate.Command{Kind: raftstate.SetHosts, Guest: a.Guest, Term: a.Term, Hosts: o.wanted, ID: "hosts-" + strconv.Itoa(w.ids)}
	}
	w.raft.propose(w.nodes[0], *o.asked, func(v *raftstate.Verdict) {
		if v != nil {
			o.asked = nil
		}
		again()
	})
}

// left checks hosts that leave a guest: a remaining host must have it.
func (c *checks) left(before, after raftstate.Assignment) {
	leaves := func(host string) bool { return !slices.Contains(after.Spec.Hosts, host) }
	for _, p := range before.ProcessIDs() {
		if q := c.w.processes[p]; leaves(p.Host) && q != nil && q.alive {
			c.w.fail(checkEntitled, "%s is none of the guest's hosts any more, and %s may run it", p.Host, short(p))
		}
	}
	var newest *host
	for _, h := range c.g.hosts {
		if h.disk.state == "current" && (newest == nil || h.disk.term > newest.disk.term) {
			newest = h
		}
	}
	// After a clean stop the replica's marker has the higher term, but both disks hold the same. A power cut may
	// since have taken writes that the guest had not flushed, which goesOn allows for a cold start.
	keepsCopy := func(h *host) bool {
		held := h.disk.holds
		if h.disk.torn {
			held = h.disk.untorn
		}
		return !leaves(h.name) && h.disk.state == "current" && held == newest.disk.holds
	}
	if newest != nil && leaves(newest.name) && !slices.ContainsFunc(c.g.hosts[:], keepsCopy) {
		c.w.fail(checkStale, "%s is none of the guest's hosts any more, and has its newest disk (term %d)", newest.name, newest.disk.term)
	}
}
