package placement

import (
	"slices"
	"strconv"
)

// Forecast predicts whether the cluster could lose one more host, that is, whether the surviving guests would get new
// replicas. Package readiness decides whether they survive.
type Forecast struct {
	// Sentence is the answer for users.
	Sentence string `json:"sentence"`
	// Enough is true if no loss of one host leaves a pooled guest without a replica, or a host's memory overcommitted.
	Enough bool `json:"enough"`
	// Buy is the hardware that would make it enough. It is nil if it already is, or if no purchase helps.
	Buy *Purchase `json:"buy,omitempty"`
	// Hosts has one entry for each host.
	Hosts []Loss `json:"hosts,omitempty"`
	// Broken lists the rules that are currently violated.
	Broken []Breach `json:"broken,omitempty"`

	// Finding and Remedy are the two halves of Sentence.
	Finding string `json:"-"`
	Remedy  string `json:"-"`
}

// Loss is a host, and the state that its loss would leave after all possible placement steps.
type Loss struct {
	Host   string   `json:"host"`
	Room   string   `json:"room,omitempty"`
	Labels []string `json:"labels,omitempty"`
	// Away is true if it does not respond. Nothing else is known of it then.
	Away bool `json:"away,omitempty"`
	// Closed is true if it gets no copies now, because it is in maintenance, quarantined or shutting down.
	Closed bool `json:"closed,omitempty"`
	// MemoryBytes is its memory for guests, and TakenBytes the part that its copies use.
	MemoryBytes int64 `json:"memory_bytes"`
	TakenBytes  int64 `json:"taken_bytes"`
	// Bare are the pooled guests that would stay without a replica, and MissingBytes is their memory. Fixed are the
	// guests that would because their fixed lists have no other host.
	Bare         []string `json:"bare,omitempty"`
	MissingBytes int64    `json:"missing_bytes,omitempty"`
	Fixed        []string `json:"fixed,omitempty"`
	// Overfull are the hosts whose memory would be overcommitted. Only fixed lists and operators' starts cause that.
	Overfull []string `json:"overfull,omitempty"`
	// NoMajority is true if the cluster would lose its quorum.
	NoMajority bool `json:"no_majority,omitempty"`
	// Why explains what blocks the first guest of Bare.
	Why string `json:"why,omitempty"`
	// Reprotected are its guests for which placement would find a new replica.
	Reprotected []string `json:"-"`
}

// Purchase lists up to two ways to tolerate the loss of a host. Either one suffices.
type Purchase struct {
	// Hosts is how many more hosts are needed, each with HostBytes of memory for guests and with space for their disks.
	Hosts     int   `json:"hosts,omitempty"`
	HostBytes int64 `json:"host_bytes,omitempty"`
	// MemoryBytes is how much more memory each existing host would need.
	MemoryBytes int64 `json:"memory_bytes,omitempty"`
}

// Breach is a violated rule.
type Breach struct {
	Guest string `json:"guest"`
	Text  string `json:"text"`
}

// maxExtraHosts limits how many additional hosts are tried.
const maxExtraHosts = 4

// NewForecast computes the forecast of a pool. Unresponsive hosts count as already lost.
func NewForecast(p *Pool) *Forecast {
	now := newLedger(p)
	f := &Forecast{Enough: true, Broken: now.violations(), Hosts: make([]Loss, len(p.Hosts))}
	settled, after := now.copyInto(&ledger{}), &ledger{}
	if p.On {
		settled.settle()
	}
	for h := range p.Hosts {
		host, loss := &p.Hosts[h], &f.Hosts[h]
		if *loss = (Loss{Host: host.Name, Away: !host.Responding, Closed: host.ClosedReason != ""}); loss.Away {
			continue
		}
		loss.Room, loss.Labels, loss.MemoryBytes, loss.TakenBytes, loss.NoMajority = host.Room, host.Labels, host.Memory, now.hosts[h].memory, host.NeededForQuorum
		settled.copyInto(after).lose(h, p.On && !host.NeededForQuorum)
		after.describeLoss(loss, h, p.On && !host.NeededForQuorum)
		f.Enough = f.Enough && len(loss.Bare)+len(loss.Overfull) == 0
	}
	feasible := f.Enough || now.suffices(after)
	if !feasible {
		f.Buy = now.purchase(after)
	}
	f.summarize(p.On, feasible)
	return f
}

// settle gives every guest the replica host that it would eventually get.
func (l *ledger) settle() { l.placeReplicas(false, func(int, int) bool { return true }) }

// lose simulates the loss of a host and its consequences. active is true if the scheduler places new replicas.
func (l *ledger) lose(host int, active bool) {
	l.hosts[host].lost = true
	for i := range l.guests {
		e := &l.guests[i]
		switch {
		case e.primary == host && (e.replica == None || e.needsHost || e.State == Degraded): // it is down, and keeps its reservations
			e.primary = None
		case e.primary == host:
			e.primary, e.replica = e.replica, None
			l.inherit(e)
		case e.replica == host:
			e.replica = None
			l.inherit(e)
		}
	}
	if active {
		l.settle()
	}
}

// unprotected reports whether a guest runs and will not get a replica.
func (l *ledger) unprotected(e *entry) bool {
	return e.needsHost && e.State >= Solo && e.primary != None && l.hosts[e.primary].present() && (e.replica == None || !l.keeps(e, e.replica))
}

func (l *ledger) describeLoss(loss *Loss, host int, active bool) {
	for i := range l.guests {
		switch e := &l.guests[i]; {
		case !l.unprotected(e):
			if active && e.Pooled && (e.Primary == host || e.Replica == host) && e.primary != None && e.replica != None {
				loss.Reprotected = append(loss.Reprotected, e.Name)
			}
		case e.Pooled:
			if loss.Bare == nil && active {
				loss.Why = l.blockerText(e)
			}
			loss.Bare, loss.MissingBytes = append(loss.Bare, e.Name), loss.MissingBytes+e.Memory
		case !e.Alone:
			loss.Fixed = append(loss.Fixed, e.Name)
		}
	}
	for h := range l.hosts {
		if a := &l.hosts[h]; a.present() && a.overcommitted() {
			loss.Overfull = append(loss.Overfull, a.Name)
		}
	}
}

// countShortages counts the pooled guests without a replica, and the overcommitted hosts.
func (l *ledger) countShortages() (n int) {
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && l.unprotected(e) {
			n++
		}
	}
	for h := range l.hosts {
		if a := &l.hosts[h]; a.present() && a.overcommitted() {
			n++
		}
	}
	return n
}

// shortfall sums countShortages over the loss of each host. No guest in the ledger may lack a replica.
func (l *ledger) shortfall() (n int) {
	after := &ledger{}
	for h := range l.hosts {
		if l.hosts[h].present() {
			l.copyInto(after).lose(h, true)
			n += after.countShortages()
		}
	}
	return n
}

// suffices reports whether there is enough capacity for the loss of any host, if the scheduler is active. after is
// scratch space.
func (l *ledger) suffices(after *ledger) bool {
	for h := range l.hosts {
		if !l.hosts[h].present() {
			continue
		}
		l.copyInto(after).settle()
		if after.lose(h, true); after.countShortages() > 0 {
			return false
		}
	}
	return true
}

// purchase searches for hardware that would suffice. It returns nil if none does.
func (l *ledger) purchase(after *ledger) *Purchase {
	const gib = 1 << 30
	var buy Purchase
	for h := range l.hosts {
		if l.hosts[h].present() {
			buy.HostBytes = max(buy.HostBytes, l.hosts[h].capacity)
		}
	}
	with := l.copyInto(&ledger{})
	for n := 1; n <= maxExtraHosts && buy.Hosts == 0; n++ {
		bought := &Host{Room: " " + strconv.Itoa(n), Memory: buy.HostBytes, Responding: true}
		with.hosts = append(with.hosts, account{Host: bought, capacity: bought.Memory, disk: 1 << 62})
		if with.suffices(after) {
			buy.Hosts = n
		}
	}
	suffices := func(gibs int64) bool {
		l.copyInto(with)
		for h := range with.hosts {
			with.hosts[h].capacity += gibs * gib
		}
		return with.suffices(after)
	}
	// More than doubling the largest host is no longer an upgrade. The result is always a value that was tested.
	if low, high := int64(0), buy.HostBytes/gib+1; suffices(high) {
		for high-low > 1 {
			if middle := (low + high) / 2; suffices(middle) {
				high = middle
			} else {
				low = middle
			}
		}
		buy.MemoryBytes = high * gib
	}
	if buy.Hosts == 0 {
		buy.HostBytes = 0
	}
	if buy == (Purchase{}) {
		return nil
	}
	return &buy
}

// violations lists the violated rules.
func (l *ledger) violations() (all []Breach) {
	for i := range l.guests {
		e := &l.guests[i]
		if !e.Pooled || e.State < Solo || e.primary == None || !l.hosts[e.primary].Responding {
			continue
		}
		mirrored := e.State == Protected && l.hosts[e.replica].Responding
		here, _ := l.antiAffinityConflicts(e, e.primary)
		switch {
		case e.excludes(e.primary):
			all = append(all, Breach{e.Name, "it runs on " + l.hosts[e.primary].Name + ", which its rule excludes"})
		case mirrored && e.excludes(e.replica):
			all = append(all, Breach{e.Name, "its replica is on " + l.hosts[e.replica].Name + ", which its rule excludes"})
		case here > 0:
			all = append(all, Breach{e.Name, l.conflictText(e)})
		case mirrored && l.sameRoom(e, e.replica):
			all = append(all, Breach{e.Name, "its hosts " + l.hosts[e.primary].Name + " and " + l.hosts[e.replica].Name + " are not known to be in two server rooms"})
		}
	}
	return all
}

// Reprotectable returns the pooled guests that would get a replica on another host if this one were gone.
func Reprotectable(p *Pool, host int) (guests []string) {
	if !p.On {
		return nil
	}
	l := newLedger(p)
	l.settle()
	before := slices.Clone(l.guests)
	l.lose(host, true)
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && (before[i].primary == host || before[i].replica == host) && e.replica != None && !l.unprotected(e) {
			guests = append(guests, e.Name)
		}
	}
	return guests
}

// Replacements returns a function that chooses the host for a guest's copy in place of old: by, the operator's choice,
// if it is eligible, or else the best other one, or None. Each call reserves the copy's resources, so that later calls
// see them.
func Replacements(p *Pool, old, by int) func(guest int) int {
	l := newLedger(p)
	if old != None { // None if it is no longer a member
		l.hosts[old].lost = true
	}
	return func(guest int) int {
		e := &l.guests[guest]
		stays := slices.IndexFunc(e.Hosts, func(h int) bool { return h != old })
		if e.primary, e.replica = None, None; stays >= 0 {
			e.primary = e.Hosts[stays]
		}
		to := l.best(e, func(h int) bool { return h == by && !l.sameRoom(e, h) })
		if to == None {
			to = l.best(e, nil)
		}
		if to != None && e.State != Stopped {
			l.placeReplica(e, to)
		}
		return to
	}
}
