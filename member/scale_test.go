package member

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/procfs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

const (
	// scaleWindow is how long an idle cluster is measured. It covers everything that daemons do every few seconds.
	scaleWindow = 30 * time.Second
	// scaleLimit bounds the time until all guests are protected.
	scaleLimit = 20 * time.Minute
)

// TestScale measures what a control plane costs: `make scale`. POLLUX_SCALE has the sizes, as "5x40 100x2000" for hosts and guests. Each daemon is
// a process of its own, and all share a network namespace with nothing else in it.
func TestScale(t *testing.T) {
	sizes := strings.Fields(os.Getenv("POLLUX_SCALE"))
	if len(sizes) == 0 {
		t.Skip("a measurement: `make scale` runs it")
	}
	links, err := netlink.LinkList()
	if err != nil || links[0].Attrs().Flags&unix.IFF_UP != 0 {
		t.Fatalf("bytes between members are counted in a new network namespace, and this is none (%v): run `make scale`", err)
	}
	if err := netlink.LinkSetUp(links[0]); err != nil {
		t.Fatal(err)
	}
	for _, size := range sizes {
		var hosts, guests int
		if _, err := fmt.Sscanf(size, "%dx%d", &hosts, &guests); err != nil || hosts < 3 || guests < 1 {
			t.Fatalf("POLLUX_SCALE has %q: give 3 or more hosts and a number of guests, as 5x40", size)
		}
		t.Run(size, func(t *testing.T) { measureScale(t, hosts, guests) })
	}
}

func measureScale(t *testing.T, hosts, guests int) {
	begun := time.Now()
	var protected sync.Map
	all := scaleCluster(t, hosts, standIns(t, func(guest string) { protected.Store(guest, true) }))
	t.Logf("%d members have met after %v, for %v of CPU time", len(all), time.Since(begun).Round(time.Second), sum(cpuTimes(t, all)).Round(time.Second))
	witness, last := all[1], all[len(all)-1]
	scaleGuests(t, all, guests, &protected)
	var s *console.ClusterStatus
	patiently(t, "all guests are protected", func() bool {
		var err error
		s, err = witness.client.Status(t.Context())
		return err == nil && len(s.Guests) == guests && !slices.ContainsFunc(s.Guests, func(g console.Guest) bool { return g.State != "protected" })
	})
	t.Logf("%d guests are protected after %v, for %v of CPU time", guests, time.Since(begun).Round(time.Second), sum(cpuTimes(t, all)).Round(time.Second))
	t.Logf("Raft's log has %d entries; a guest needs 4", s.RaftIndex)
	time.Sleep(scaleWindow / 2) // the logs of all that are sealed and copied

	before, sent, from := cpuTimes(t, all), loopbackBytes(t), time.Now()
	time.Sleep(scaleWindow)
	after, bytes, took := cpuTimes(t, all), loopbackBytes(t)-sent, time.Since(from)
	var voters, others []float64
	total := 0.0
	for i, m := range all {
		percent := 100 * float64(after[i]-before[i]) / float64(took)
		if total += percent; slices.ContainsFunc(s.Members, func(o console.Member) bool { return o.Name == m.cfg.Name && o.Voter }) {
			voters = append(voters, percent)
		} else {
			others = append(others, percent)
		}
	}
	t.Logf("CPU, %% of a core: all daemons %.1f, the busiest voter %.1f, a host without a vote %.2f (median)", total, slices.Max(voters), median(others))
	t.Logf("between members: %.0f kB/s in all", float64(bytes)/took.Seconds()/1000)
	t.Logf("memory: the witness %d MiB, the last host %d MiB", residentMiB(t, witness), residentMiB(t, last))

	timeOf := func(what string, ask func() (any, error)) {
		var walls, costs []float64
		size := 0
		for range 5 {
			before, from := sum(cpuTimes(t, all)), time.Now()
			answer, err := ask()
			if err != nil {
				t.Fatal(what, ": ", err)
			}
			wall := time.Since(from)
			cost := float64(sum(cpuTimes(t, all))-before) - total/100*float64(time.Since(from))
			walls, costs = append(walls, wall.Seconds()*1000), append(costs, cost/float64(time.Millisecond))
			b, _ := json.Marshal(answer)
			size = len(b)
		}
		t.Logf("%s: %.0f ms (fastest of 5), %.0f ms of all daemons' CPU time (median), %d kB", what, slices.Min(walls), median(costs), size/1000)
	}
	timeOf("status", func() (any, error) { return last.client.Status(t.Context()) })
	page := console.StatusQuery{Limit: 20}
	timeOf("a page of it", func() (any, error) {
		var err error
		s, err = last.client.StatusOf(t.Context(), page, "")
		return s, err
	})
	time.Sleep(standInEvery) // all figures move
	timeOf("nothing new", func() (any, error) { return last.client.StatusOf(t.Context(), page, s.Revision) })
}

// scaleCluster starts hosts and a witness, which is the second member. Raft's timeouts are long, because they share a
// few CPUs.
func scaleCluster(t *testing.T, hosts int, commandLine []string) (all []*machine) {
	as := func(role string) func(*machine) {
		return func(m *machine) {
			long := config.Duration(5 * time.Second)
			m.cfg.Timeouts.RaftHeartbeat, m.cfg.Timeouts.RaftElection, m.cfg.Timeouts.RaftLease = long, long, long
			m.cfg.Program, m.cfg.DataPlane.Confine = commandLine, "off"
			m.inOwnProcess(role, os.Stderr)
		}
	}
	first := newMachine(t, "h0")
	as("host")(first)
	if _, err := Init(first.cfg); err != nil {
		t.Fatal(err)
	}
	first.start()
	all = append(all, first)
	for i := range hosts {
		name, role := fmt.Sprint("h", i), "host"
		if i == 0 {
			name, role = "w", "witness"
		}
		m := newMachine(t, name)
		as(role)(m)
		var token *console.Token
		patiently(t, "a token", func() bool {
			var err error
			token, err = first.client.Token(t.Context(), console.TokenRequest{Name: name, Role: role})
			return err == nil
		})
		if _, err := Join(t.Context(), m.cfg, token.Token); err != nil {
			t.Fatal(err)
		}
		m.start()
		all = append(all, m)
	}
	patiently(t, "all have met, and the witness leads", func() bool {
		s, err := first.client.Status(t.Context())
		return err == nil && s.Leader == "w" && alive(s) == len(all)
	})
	return all
}

// scaleGuests creates and starts guests. Each has three hosts: the primary is chosen round-robin and the two others at
// random, as in a pool that has grown. Only a few start at a time, as all hosts share this machine's CPUs.
func scaleGuests(t *testing.T, all []*machine, guests int, protected *sync.Map) {
	hosts, draw := len(all)-1, rand.New(rand.NewPCG(1, 2))
	createRequests := make(chan console.CreateRequest)
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for q := range createRequests {
				at := all[slices.IndexFunc(all, func(m *machine) bool { return m.cfg.Name == q.Spec.Hosts[0] })]
				var err error
				for begun, made := time.Now(), false; !t.Failed(); time.Sleep(200 * time.Millisecond) { // a poll
					if _, is := protected.Load(q.Name); is {
						break
					}
					if !made {
						_, err = at.client.Create(t.Context(), q)
						made = err == nil || isCode(err, console.CodeExists)
					}
					if time.Since(begun) > limit {
						t.Errorf("%s is not protected after %v: %v", q.Name, limit, err)
					}
				}
			}
		})
	}
	for i := range guests {
		s, others := spec(), draw.Perm(hosts-1)
		s.Hosts = nil
		for _, step := range []int{0, 1 + others[0], 1 + others[1]} {
			s.Hosts = append(s.Hosts, fmt.Sprint("h", (i+step)%hosts))
		}
		createRequests <- console.CreateRequest{Name: fmt.Sprintf("g%04d", i), Spec: s, Start: true}
	}
	close(createRequests)
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
}

// patiently waits for a condition that is expensive to check.
func patiently(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for begun := time.Now(); !ok(); time.Sleep(3 * time.Second) {
		if time.Since(begun) > scaleLimit {
			t.Fatalf("%s: not within %v", what, scaleLimit)
		}
	}
}

// cpuTimes are those that the machines' daemons have taken so far.
func cpuTimes(t *testing.T, all []*machine) (times []time.Duration) {
	t.Helper()
	for _, m := range all {
		var ts unix.Timespec
		if err := unix.ClockGettime(int32(^m.pid.Load()<<3|2), &ts); err != nil { // the clock that clock_getcpuclockid(3) names
			t.Fatalf("the CPU time of %s: %v", m.cfg.Name, err)
		}
		times = append(times, time.Duration(ts.Nano()))
	}
	return times
}

func loopbackBytes(t *testing.T) uint64 {
	t.Helper()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		t.Fatal(err)
	}
	return lo.Attrs().Statistics.TxBytes
}

// residentMiB is the memory of a machine's daemon, without the binary itself.
func residentMiB(t *testing.T, m *machine) uint64 {
	t.Helper()
	p, err := procfs.NewProc(int(m.pid.Load()))
	if err != nil {
		t.Fatal(err)
	}
	s, err := p.NewStatus()
	if err != nil {
		t.Fatal(err)
	}
	return s.RssAnon >> 20
}

func sum(all []time.Duration) (total time.Duration) {
	for _, d := range all {
		total += d
	}
	return total
}

// median is 0 where there is nothing.
func median(all []float64) float64 {
	if len(all) == 0 {
		return 0
	}
	return slices.Sorted(slices.Values(all))[len(all)/2]
}
