package scheduler

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/clusterview"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/placement/eligibility"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// poolBuilder converts a cluster view to a pool.
type poolBuilder struct {
	*Scheduler
	view        *clusterview.ClusterView
	pool        *placement.Pool
	index       map[string]int // of each host in the pool
	candidates  []eligibility.Candidate
	refused     map[string][]string
	copies      map[string][]placement.Copy
	ineligible  map[[3]string]placement.Set // by CPU model, needs and media
	lostNetwork []int                       // hosts that have lost a network
}

// pool converts a cluster view to the input of package placement. It fails if a host has not reported its capacity yet.
func (s *Scheduler) pool(view *clusterview.ClusterView) (*placement.Pool, error) {
	settings := s.Settings()
	v := &poolBuilder{
		Scheduler: s, view: view, pool: &placement.Pool{On: settings.On}, index: map[string]int{},
		refused: map[string][]string{}, copies: map[string][]placement.Copy{}, ineligible: map[[3]string]placement.Set{},
	}
	if err := v.hosts(settings.hostTimeout()); err != nil {
		return nil, err
	}
	v.pool.Guests = make([]placement.Guest, len(view.Guests))
	rules := make([]*placement.Rule, len(view.Guests))
	for i := range view.Guests {
		v.pool.Guests[i], rules[i] = v.guest(&view.Guests[i]), view.Guests[i].Rule
	}
	v.pool.Apply(rules)
	return v.pool, nil
}

func (v *poolBuilder) hosts(hostTimeout time.Duration) error {
	var replaced []string
	var votes eligibility.Votes
	for _, m := range v.view.Members {
		info, answers := v.view.Hosts[m.Name]
		if p := info.Placing; p != nil {
			replaced = append(replaced, p.Replaces...)
			for guest, hosts := range p.Refused {
				v.refused[guest] = append(v.refused[guest], hosts...)
			}
		}
		if m.Voter {
			votes = append(votes, eligibility.Vote{Name: m.Name, Responding: answers})
		}
		v.pool.Unsettled = v.pool.Unsettled || m.Version != v.view.Members[0].Version // an upgrade evacuates one host after the other
	}
	v.pool.Replacing = len(replaced) > 0
	members := slices.SortedFunc(slices.Values(v.view.Members), func(a, b clusterview.Member) int { return strings.Compare(a.Name, b.Name) })
	for _, m := range members {
		if m.Role != pki.RoleHost {
			continue
		}
		info, answers := v.view.Hosts[m.Name]
		if answers && info.Offer == nil {
			return fmt.Errorf("%w: %s has not reported its capacity yet", errdefs.ErrRefused, m.Name)
		}
		place := v.deps.Quarantine.Candidate(raftstate.Assignment{}, m.Name)
		decided := place.Ineligible(eligibility.NewReplica) != "" // by the cluster, not just transiently
		place.Ends = info.Leaving || info.ShuttingDown
		h := placement.Host{Name: m.Name, Responding: answers, ClosedReason: place.Ineligible(eligibility.NewReplica), Drain: decided, NeededForQuorum: !votes.Without(m.Name).HasQuorum()}
		if h.ClosedReason == "" && slices.Contains(replaced, m.Name) {
			h.ClosedReason = m.Name + " is being replaced"
		}
		h.Awaited = !decided && (place.Ends || !answers && v.silentFor(m) < hostTimeout)
		if answers {
			v.offer(&h, &info)
		}
		v.index[m.Name], v.candidates, v.pool.Hosts = len(v.pool.Hosts), append(v.candidates, place), append(v.pool.Hosts, h)
	}
	return nil
}

// silentFor returns how long an unresponsive member is known to have been so.
func (v *poolBuilder) silentFor(m clusterview.Member) time.Duration {
	switch {
	case !m.Silent.IsZero():
		return v.view.Now.Sub(m.Silent)
	case v.deps.Reports.Responsive(m.Name):
		return 0
	}
	return v.view.Now.Sub(v.began)
}

// offer completes the next host with its own report.
func (v *poolBuilder) offer(h *placement.Host, info *peers.HostInfo) {
	o, at := info.Offer, len(v.pool.Hosts)
	h.Room, h.Labels, h.Memory, h.CPUs = o.Room, o.Labels, int64(min(o.MemoryBytes, 1<<50)), o.CPUs
	if info.FreeBytes != nil {
		h.Disk = int64(min(*info.FreeBytes, 1<<60)) - hostinfo.CriticalFreeBytes
	}
	h.Named = placement.Storage{}
	for _, s := range info.Storage {
		if s.Name != raftstate.DefaultStorage && s.Problem == "" {
			h.Named[s.Name] = int64(min(s.FreeBytes, 1<<60)) - hostinfo.CriticalFreeBytes
		}
	}
	for guest, bytes := range o.Copies {
		v.copies[guest] = append(v.copies[guest], placement.Copy{Host: at, Bytes: int64(min(bytes, 1<<50)), Named: named(o.NamedCopies[guest])})
	}
	for _, n := range info.Networks {
		if n.State == fencing.Lost || n.LosesFrames() {
			v.lostNetwork = append(v.lostNetwork, at)
			break
		}
	}
}

func named(bytes map[string]uint64) placement.Storage {
	if len(bytes) == 0 {
		return nil
	}
	all := placement.Storage{}
	for storage, n := range bytes {
		all[storage] = int64(min(n, 1<<50))
	}
	return all
}

// lacksStorage does not wait for a host's next offer, which knows nothing of a guest that is being created.
func lacksStorage(h *placement.Host, s *raftstate.Spec) bool {
	return h.Responding && slices.ContainsFunc(s.Disks, func(d raftstate.DiskSpec) bool {
		_, has := h.Named[d.Storage]
		return d.OnNamedStorage() && !has
	})
}

// position returns the index of a host, or None.
func (v *poolBuilder) position(host string) int {
	if at, is := v.index[host]; is {
		return at
	}
	return placement.None
}

func (v *poolBuilder) guest(p *clusterview.Guest) placement.Guest {
	a := &p.Assignment
	g := placement.Guest{
		Name: a.Guest, Memory: int64(a.Spec.MemoryBytes) + placement.ProcessBytes + ipc.SizesFor(&a.Spec, 0).ExtraBytes(), CPUs: a.Spec.CPUs, Alone: readiness.IsAlone(a), Copies: v.copies[a.Guest],
		Primary: v.position(a.CurrentDisk.Host), Replica: placement.None, MovingTo: placement.None, Ineligible: v.unfitHosts(a),
	}
	for _, name := range a.Spec.Hosts {
		if at := v.position(name); at != placement.None {
			g.Hosts = append(g.Hosts, at)
		}
	}
	if a.Runs() {
		g.Primary, g.Replica = v.position(a.Primary.Host), v.position(a.Replica.Host)
	}
	if m := p.Move; m != nil && m.GivenUp == "" {
		g.MovingTo = v.position(m.To)
	}
	for _, c := range g.Copies { // an old copy may be larger than the guest is now
		if g.Named == nil || c.Host == g.Primary {
			g.Named = c.Named
		}
		if g.Disk = max(g.Disk, c.Bytes); c.Host == g.Primary {
			g.Disk = c.Bytes
			break
		}
	}
	if b := p.Backups; b != nil && b.Plan != nil {
		g.Pinned = g.Pinned.With(v.position(b.Plan.Host))
	}
	g.State = state(p, &g)
	failed := v.refused[a.Guest]
	for _, name := range a.Spec.Hosts {
		if g.State == placement.Solo && name != a.Primary.Host && v.deps.Reports.Unable(*a, name) != "" {
			failed = append(slices.Clip(failed), name)
		}
	}
	for _, name := range failed {
		g.Ineligible = g.Ineligible.With(v.position(name))
	}
	for _, at := range v.lostNetwork {
		if len(v.view.Hosts[v.pool.Hosts[at].Name].CutOff(*a)) > 0 {
			g.NoNetwork = g.NoNetwork.With(at)
		}
	}
	v.processes(p, &g)
	return g
}

func state(p *clusterview.Guest, g *placement.Guest) placement.State {
	a := &p.Assignment
	switch {
	case !readiness.ShouldSurvive(a):
		return placement.Stopped
	case !a.Runs() || a.IsGone(a.Primary) || g.Primary == placement.None:
		return placement.Down
	case a.Mode == raftstate.Solo && raftstate.NeedsHost(*a, func(host string) bool { return host != a.Primary.Host }) != "":
		return placement.Down // its list can't change until the new primary has marked its disk
	case a.Mode == raftstate.Solo:
		return placement.Solo
	case g.Replica != placement.None && (health.CanFailOver(p.Health.State) || p.Health.State == health.Switching):
		return placement.Protected
	}
	return placement.Degraded
}

// unfitHosts returns the hosts whose CPUs can't run a guest, or that lack what it needs.
func (v *poolBuilder) unfitHosts(a *raftstate.Assignment) (hosts placement.Set) {
	needs, media := admission.Needs(a), admission.MediaNeeds(a)
	key := [3]string{a.Spec.CPU.Model, needs, media}
	if known, is := v.ineligible[key]; is {
		return known
	}
	for at := range v.pool.Hosts {
		name := v.pool.Hosts[at].Name
		place := eligibility.Candidate{Unfit: v.deps.CPUs.Unfit(*a, name)}
		if o := v.view.Hosts[name].Offer; place.Ineligible(eligibility.NewReplica) != "" || lacksStorage(&v.pool.Hosts[at], &a.Spec) ||
			o != nil && (slices.Contains(o.Lacks, needs) || slices.Contains(o.Lacks, media)) {
			hosts = hosts.With(at)
		}
	}
	v.ineligible[key] = hosts
	return hosts
}

// processes completes a guest with the activity of its processes. Work that a switchover or a move would interrupt is
// allowed to finish.
func (v *poolBuilder) processes(p *clusterview.Guest, g *placement.Guest) {
	g.Cooldown = p.Health.State == health.Switching || p.Health.Copy != nil || p.Drill.Running() != nil || slices.ContainsFunc(p.DiskJobs, func(j hostinfo.DiskJob) bool { return !j.Done })
	for _, o := range p.Processes {
		if o.Status == nil {
			continue
		}
		if g.State == placement.Solo && peers.IsSyncing(*o.Status) {
			g.Replica = v.position(o.Host)
		}
		g.Cooldown = g.Cooldown || o.Status.Export != nil || o.Status.Backup != nil && !o.Status.Backup.Done
		// It has left that host for lack of space, and would do so again.
		g.NoSwitchover = g.NoSwitchover || o.Host == p.Replica.Host && (o.Status.NoRoom != "" || o.Status.LackedRoom)
	}
	if g.State != placement.Protected {
		return
	}
	// Switch over only to a host that an operator could choose, and from which it would not be evacuated again.
	place := v.candidates[g.Replica]
	if lost := v.view.Hosts[place.Host].CutOff(p.Assignment); len(lost) > 0 {
		place.CutOff = lost[0].Text
	}
	g.NoSwitchover = g.NoSwitchover || g.Ineligible.Has(g.Replica) || place.Ineligible(eligibility.Switchover) != "" || place.Ineligible(eligibility.Evacuation) != ""
}

// withGuest returns a copy of a cluster view with a guest as it would be after an operation. The guest need not be in
// it yet.
func withGuest(view *clusterview.ClusterView, g clusterview.Guest) *clusterview.ClusterView {
	after := *view
	i, there := slices.BinarySearchFunc(view.Guests, g.Guest, func(o clusterview.Guest, name string) int { return strings.Compare(o.Guest, name) })
	after.Guests = slices.Concat(view.Guests[:i], []clusterview.Guest{g})
	if there {
		i++
	}
	after.Guests = append(after.Guests, view.Guests[i:]...)
	return &after
}
