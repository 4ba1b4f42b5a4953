package placement

import (
	"slices"
	"strconv"
)

// Forecast answers whether one more host could be lost: whether the guests that go on would get new copies. Whether they go on is for package readiness
// to say.
type Forecast struct {
	// Sentence is the answer for people.
	Sentence string `json:"sentence"`
	// Enough says that no loss of one host leaves a guest of the pool without a copy, or a host with more than its memory.
	Enough bool `json:"enough"`
	// Buy is what would make it enough; missing: it is, or nothing that can be bought does.
	Buy *Purchase `json:"buy,omitempty"`
	// Hosts has one entry for each host.
	Hosts []Loss `json:"hosts,omitempty"`
	// Broken are rules that are not kept now.
	Broken []Breach `json:"broken,omitempty"`

	// Finding and Remedy are the two halves of Sentence.
	Finding string `json:"-"`
	Remedy  string `json:"-"`
}

// Loss is a host, and what its loss would leave once all is done that can be done.
type Loss struct {
	Host   string   `json:"host"`
	Room   string   `json:"room,omitempty"`
	Labels []string `json:"labels,omitempty"`
	// Away says that it does not answer. Nothing else is known of it then.
	Away bool `json:"away,omitempty"`
	// Closed says that it gets no copies now: it is in maintenance, is kept out, or ends.
	Closed bool `json:"closed,omitempty"`
	// MemoryBytes is what guests may take there, and TakenBytes what its copies have of that.
	MemoryBytes int64 `json:"memory_bytes"`
	TakenBytes  int64 `json:"taken_bytes"`
	// Bare are the guests of the pool that would stay without a copy, and MissingBytes is their memory. Fixed are those that would because their lists
	// have no other host.
	Bare         []string `json:"bare,omitempty"`
	MissingBytes int64    `json:"missing_bytes,omitempty"`
	Fixed        []string `json:"fixed,omitempty"`
	// Overfull are hosts whose guests may then take more memory than there is. Only fixed lists and operators' starts bring that about.
	Overfull []string `json:"overfull,omitempty"`
	// NoMajority says that nothing could be decided afterwards.
	NoMajority bool `json:"no_majority,omitempty"`
	// Why says what is in the way of the first of Bare.
	Why string `json:"why,omitempty"`
	// Reprotected are its guests for which placement would find a new replica.
	Reprotected []string `json:"-"`
}

// Purchase has up to two ways to be able to lose a host. Each of them does it alone.
type Purchase struct {
	// Hosts is how many more are needed, each with HostBytes of memory for guests and with room for their disks.
	Hosts     int   `json:"hosts,omitempty"`
	HostBytes int64 `json:"host_bytes,omitempty"`
	// MemoryBytes is how much more each host that there is would need.
	MemoryBytes int64 `json:"memory_bytes,omitempty"`
}

// Breach is a rule that is not kept.
type Breach struct {
	Guest string `json:"guest"`
	Text  string `json:"text"`
}

// hostsBought is up to how many more hosts are tried.
const hostsBought = 4

// Foresee makes the forecast of a pool. Hosts that are away count as lost already.
func Foresee(p *Pool) *Forecast {
	now := newLedger(p)
	f := &Forecast{Enough: true, Broken: now.broken(), Hosts: make([]Loss, len(p.Hosts))}
	settled, after := now.into(&ledger{}), &ledger{}
	if p.On {
		settled.settle()
	}
	for h := range p.Hosts {
		host, loss := &p.Hosts[h], &f.Hosts[h]
		if *loss = (Loss{Host: host.Name, Away: !host.Answers, Closed: host.Shut != ""}); loss.Away {
			continue
		}
		loss.Room, loss.Labels, loss.MemoryBytes, loss.TakenBytes, loss.NoMajority = host.Room, host.Labels, host.Memory, now.hosts[h].memory, host.Decisive
		settled.into(after).lose(h, p.On && !host.Decisive)
		after.tell(loss, h, p.On && !host.Decisive)
		f.Enough = f.Enough && len(loss.Bare)+len(loss.Overfull) == 0
	}
	would := f.Enough || now.suffices(after)
	if !would {
		f.Buy = now.purchase(after)
	}
	f.word(p.On, would)
	return f
}

// settle has every guest get the host that it would get in the end.
func (l *ledger) settle() { l.fill(false, func(int, int) bool { return true }) }

// lose has a host be lost, and then what follows from that. placed says that the placer acts.
func (l *ledger) lose(host int, placed bool) {
	l.hosts[host].lost = true
	for i := range l.guests {
		e := &l.guests[i]
		switch {
		case e.primary == host && (e.replica == None || e.homeless || e.State == Spoilt): // it is down, and keeps its room
			e.primary = None
		case e.primary == host:
			e.primary, e.replica = e.replica, None
			l.inherit(e)
		case e.replica == host:
			e.replica = None
			l.inherit(e)
		}
	}
	if placed {
		l.settle()
	}
}

// bare says that a guest runs, and has no copy to come.
func (l *ledger) bare(e *entry) bool {
	return e.homeless && e.State >= Solo && e.primary != None && l.hosts[e.primary].there() && (e.replica == None || !l.keeps(e, e.replica))
}

func (l *ledger) tell(loss *Loss, host int, placed bool) {
	for i := range l.guests {
		switch e := &l.guests[i]; {
		case !l.bare(e):
			if placed && e.Pooled && (e.Primary == host || e.Replica == host) && e.primary != None && e.replica != None {
				loss.Reprotected = append(loss.Reprotected, e.Name)
			}
		case e.Pooled:
			if loss.Bare == nil && placed {
				loss.Why = l.hindrances(e)
			}
			loss.Bare, loss.MissingBytes = append(loss.Bare, e.Name), loss.MissingBytes+e.Memory
		case !e.Alone:
			loss.Fixed = append(loss.Fixed, e.Name)
		}
	}
	for h := range l.hosts {
		if a := &l.hosts[h]; a.there() && a.over() {
			loss.Overfull = append(loss.Overfull, a.Name)
		}
	}
}

// short counts the guests of the pool without a copy, and the hosts with too much.
func (l *ledger) short() (n int) {
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && l.bare(e) {
			n++
		}
	}
	for h := range l.hosts {
		if a := &l.hosts[h]; a.there() && a.over() {
			n++
		}
	}
	return n
}

// shortfall is short after each loss, summed up, of a ledger in which nobody lacks a copy.
func (l *ledger) shortfall() (n int) {
	after := &ledger{}
	for h := range l.hosts {
		if l.hosts[h].there() {
			l.into(after).lose(h, true)
			n += after.short()
		}
	}
	return n
}

// suffices says whether there is room enough for each loss, if the placer acts. after is used for that.
func (l *ledger) suffices(after *ledger) bool {
	for h := range l.hosts {
		if !l.hosts[h].there() {
			continue
		}
		l.into(after).settle()
		if after.lose(h, true); after.short() > 0 {
			return false
		}
	}
	return true
}

// purchase tries out what could be bought; nil: nothing helps.
func (l *ledger) purchase(after *ledger) *Purchase {
	const gib = 1 << 30
	var buy Purchase
	for h := range l.hosts {
		if l.hosts[h].there() {
			buy.HostBytes = max(buy.HostBytes, l.hosts[h].capacity)
		}
	}
	with := l.into(&ledger{})
	for n := 1; n <= hostsBought && buy.Hosts == 0; n++ {
		bought := &Host{Room: " " + strconv.Itoa(n), Memory: buy.HostBytes, Answers: true}
		with.hosts = append(with.hosts, account{Host: bought, capacity: bought.Memory, disk: 1 << 62})
		if with.suffices(after) {
			buy.Hosts = n
		}
	}
	does := func(gibs int64) bool {
		l.into(with)
		for h := range with.hosts {
			with.hosts[h].capacity += gibs * gib
		}
		return with.suffices(after)
	}
	// More than doubling the largest is no upgrade. Whatever is named has been tried.
	if low, high := int64(0), buy.HostBytes/gib+1; does(high) {
		for high-low > 1 {
			if middle := (low + high) / 2; does(middle) {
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

// broken lists the rules that are not kept.
func (l *ledger) broken() (all []Breach) {
	for i := range l.guests {
		e := &l.guests[i]
		if !e.Pooled || e.State < Solo || e.primary == None || !l.hosts[e.primary].Answers {
			continue
		}
		mirrored := e.State == Protected && l.hosts[e.replica].Answers
		here, _ := l.beside(e, e.primary)
		switch {
		case e.excludes(e.primary):
			all = append(all, Breach{e.Name, "it runs on " + l.hosts[e.primary].Name + ", which its rule excludes"})
		case mirrored && e.excludes(e.replica):
			all = append(all, Breach{e.Name, "its replica is on " + l.hosts[e.replica].Name + ", which its rule excludes"})
		case here > 0:
			all = append(all, Breach{e.Name, l.together(e)})
		case mirrored && l.oneRoom(e, e.replica):
			all = append(all, Breach{e.Name, "its hosts " + l.hosts[e.primary].Name + " and " + l.hosts[e.replica].Name + " are not known to be in two server rooms"})
		}
	}
	return all
}

// Elsewhere names the guests of the pool that would get a copy on another host if one were left.
func Elsewhere(p *Pool, host int) (guests []string) {
	if !p.On {
		return nil
	}
	l := newLedger(p)
	l.settle()
	before := slices.Clone(l.guests)
	l.lose(host, true)
	for i := range l.guests {
		if e := &l.guests[i]; e.Pooled && (before[i].primary == host || before[i].replica == host) && e.replica != None && !l.bare(e) {
			guests = append(guests, e.Name)
		}
	}
	return guests
}

// Instead names the host that gets a guest's copy in the place of one that is replaced: the one that the operator has named, if it can, or else the
// best other one; None: there is none. It books the copy, for the next question.
func Instead(p *Pool, old, by int) func(guest int) int {
	l := newLedger(p)
	if old != None { // which is no member any more
		l.hosts[old].lost = true
	}
	return func(guest int) int {
		e := &l.guests[guest]
		stays := slices.IndexFunc(e.Hosts, func(h int) bool { return h != old })
		if e.primary, e.replica = None, None; stays >= 0 {
			e.primary = e.Hosts[stays]
		}
		to := l.best(e, func(h int) bool { return h == by && !l.oneRoom(e, h) })
		if to == None {
			to = l.best(e, nil)
		}
		if to != None && e.State != Stopped {
			l.seat(e, to)
		}
		return to
	}
}
