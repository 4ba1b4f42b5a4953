package peers

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// votersInterval is how often the set of voters is checked. Changes of guests are signalled by Wake.
const votersInterval = 2 * time.Second

// RemoteProcesses tracks the processes of other hosts, as far as this host's current and prospective primaries need
// them.
type RemoteProcesses struct {
	reports     *Reports
	supervisors *supervisor.Host // of this host's guests
	wake        chan struct{}

	mu     sync.Mutex
	hosts  map[string]HostInfo // the last reports, about the guests that they share with this host
	silent map[string]bool     // hosts that did not answer the last request
}

// NewRemoteProcesses returns a RemoteProcesses that wakes the supervisors when a report changes.
func NewRemoteProcesses(r *Reports, supervisors *supervisor.Host) *RemoteProcesses {
	return &RemoteProcesses{reports: r, supervisors: supervisors, wake: make(chan struct{}, 1), hosts: map[string]HostInfo{}, silent: map[string]bool{}}
}

// Wake makes Run query the hosts at once, because a guest's assignment has changed.
func (t *RemoteProcesses) Wake() {
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// RemotePeer returns the guest's assigned or prospective replica, or the zero value if there is none. ineligible
// reports which hosts may not get a replica now.
func (t *RemoteProcesses) RemotePeer(a raftstate.Assignment, ineligible func(host string) bool) ipc.Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := choosePeer(a, t.hosts, func(host string) bool { return t.silent[host] || t.reports.Unable(a, host) != "" }, ineligible)
	if p.Address != "" {
		p.Unresponsive = t.silent[p.ProcessID.Host]
		p.Shared = sharesLinks(t.reports.client.node.GuestsOf(t.reports.Name), a.Guest, t.reports.Name)
	}
	return p
}

// NewProcess returns a process that a host has started for a stopped guest, and its status. It returns the zero values
// if none is known.
func (t *RemoteProcesses) NewProcess(a raftstate.Assignment, host string) (ipc.Peer, ipc.Status) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.hosts[host].Processes {
		old := o.ProcessID == a.Primary || o.ProcessID == a.CleanStop.Replica || a.Suspended.Writes(o.ProcessID)
		if o.Guest == a.Guest && !old && o.Address != "" && o.Status != nil && o.Status.Role != ipc.RoleLoser && o.Status.Term >= a.Term-a.CopyTerms {
			return ipc.Peer{ProcessID: o.ProcessID, Address: o.Address, ExtraAddresses: o.ExtraAddresses}, *o.Status
		}
	}
	return ipc.Peer{}, ipc.Status{}
}

// choosePeer chooses among the processes that could be the replica. One that is already synchronizing is preferred. A
// host that is silent or unreachable comes last, because its report may be stale. Ties go by the order of the guest's
// hosts.
func choosePeer(a raftstate.Assignment, hosts map[string]HostInfo, away, ineligible func(host string) bool) (best ipc.Peer) {
	const (
		none = iota
		last
		waits
		syncing
	)
	rank := none
	for _, host := range a.Spec.Hosts {
		if host == a.Primary.Host || a.Mode == raftstate.Solo && ineligible(host) {
			continue
		}
		for _, o := range hosts[host].Processes {
			is := waits
			switch {
			case o.Guest != a.Guest || o.Address == "":
				continue
			case a.Mode == raftstate.Protected && o.ProcessID != a.Replica:
				continue
			case a.Mode == raftstate.Solo && o.Status != nil && (o.Status.Role != ipc.RoleWaiting && o.Status.Role != ipc.RoleReplica || o.Status.NoRoom != ""):
				continue
			case away(host):
				is = last
			case o.Status != nil && IsSyncing(*o.Status):
				is = syncing
			}
			if is > rank {
				rank, best = is, ipc.Peer{ProcessID: o.ProcessID, Address: o.Address, ExtraAddresses: o.ExtraAddresses, SupportsLockstep: o.SupportsLockstep, CPUBusy: o.CPUBusy, Health: o.Health, Patches: o.Patches, Bulk: o.Bulk, History: o.History, Queries: o.Queries, Mirrors: o.Mirrors}
			}
		}
	}
	return best
}

// IsSyncing reports whether a process is receiving the guest's memory and disks to become its replica.
func IsSyncing(s ipc.Status) bool { return s.Role == ipc.RoleReplica && s.Mode == health.Syncing }

// sharesLinks reports whether checkpoints of any other guest leave or reach the host.
func sharesLinks(guests iter.Seq[*raftstate.Assignment], guest, host string) bool {
	for o := range guests {
		if o.Guest != guest && o.Runs() && len(o.Spec.Hosts) > 1 && slices.Contains(o.Spec.Hosts, host) {
			return true
		}
	}
	return false
}

// UplinkHosts returns, for each guest network, another host whose bridge has or had an uplink.
func (t *RemoteProcesses) UplinkHosts() map[string]string {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := map[string]string{}
	for host, info := range t.hosts {
		for name, n := range info.Networks {
			if n.State != fencing.Unknown && !n.ExpectsUplink {
				all[name] = host
			}
		}
	}
	return all
}

// Run follows the members in which this host has an interest, until ctx ends.
func (t *RemoteProcesses) Run(ctx context.Context) {
	type following struct {
		interest
		end context.CancelFunc
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	for all := map[string]following{}; ; {
		wanted := t.reports.interests()
		for host, f := range all {
			if i, still := wanted[host]; !still || !i.equal(f.interest) {
				f.end()
				delete(all, host)
			}
		}
		t.forgetOthers(wanted)
		for host, i := range wanted {
			if _, is := all[host]; !is {
				followCtx, end := context.WithCancel(ctx)
				all[host] = following{i, end}
				wg.Go(func() {
					t.reports.follow(ctx, followCtx, host, i, func(news *HostInfo) { t.update(followCtx, host, i, news) })
				})
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
			throttle.Sleep(ctx, 20*time.Millisecond) // several changes often come at once
		case <-time.After(votersInterval):
		}
	}
}

// update stores a host's report, unless the interest in that host has changed since. If the host did not respond, its
// last report stays: dialing shows whether that is still true.
func (t *RemoteProcesses) update(followCtx context.Context, host string, i interest, news *HostInfo) {
	t.mu.Lock()
	if followCtx.Err() == nil && len(i.guests) > 0 {
		if t.silent[host] = news == nil; news != nil {
			t.hosts[host] = *news
		}
	}
	t.mu.Unlock()
	if t.supervisors.WakeBusy(i.guests); news == nil {
		return
	}
	for _, p := range news.Processes {
		if p.Status != nil && p.Status.Role == ipc.RoleWaiting && slices.Contains(i.guests, p.Guest) {
			t.supervisors.Supervisor(p.Guest).Wake() // it may be idle, and the target of a copy
		}
	}
}

// forgetOthers forgets the processes of hosts that no longer share a guest with this one. It keeps their networks, for
// UplinkHosts.
func (t *RemoteProcesses) forgetOthers(wanted map[string]interest) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for host, info := range t.hosts {
		if len(wanted[host].guests) == 0 {
			t.hosts[host] = HostInfo{Networks: info.Networks}
		}
	}
}

// MarkCPUBusy is for the processes of a host whose CPUs are all busy. If guests run there, it marks the replicas that
// would take CPUs from them.
func MarkCPUBusy(all []ProcessInfo) {
	if !slices.ContainsFunc(all, func(p ProcessInfo) bool { return p.Status != nil && p.Status.Role == ipc.RolePrimary }) {
		return
	}
	for i, p := range all {
		all[i].CPUBusy = p.Status != nil && p.Status.SecondCopy != nil
	}
}
