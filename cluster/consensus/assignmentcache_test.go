package consensus

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func encodedCommand(t testing.TB, c raftstate.Command) []byte {
	return mustEncode(t, entry{Command: &c})
}

func specOn(hosts ...string) *raftstate.Spec {
	return &raftstate.Spec{Hosts: hosts, Kernel: "builtin:ledger", MemoryBytes: 1 << 20, CPUs: 1}
}

func values(shared []*raftstate.Assignment) []raftstate.Assignment {
	all := []raftstate.Assignment{}
	for _, a := range shared {
		all = append(all, a.Clone())
	}
	return all
}

// Whatever is applied or refused, readers get what the Raft state has, and what they have got before stays as it was.
func TestTheCatalogFollowsTheState(t *testing.T) {
	r, f, hosts := rand.New(rand.NewPCG(32, 5)), newFSM(), []string{"a", "b", "c", "d"}
	f.membership.Members["a"] = Member{Name: "a", Version: withLevel("dev", Level)}
	applied := map[raftstate.Kind]int{}
	for i := range 2000 {
		c := raftstate.Command{Guest: fmt.Sprint("g", r.IntN(12)), ID: fmt.Sprint(i)}
		a, _ := f.guest(c.Guest)
		r.Shuffle(len(hosts), func(i, j int) { hosts[i], hosts[j] = hosts[j], hosts[i] })
		switch c.Kind = []raftstate.Kind{raftstate.Create, raftstate.Delete, raftstate.SetHosts, raftstate.SetDesired}[r.IntN(4)]; c.Kind {
		case raftstate.Create:
			c.Spec = specOn(hosts[:2]...)
		case raftstate.SetHosts:
			c.Term, c.Hosts = a.Term, hosts[:3]
		case raftstate.SetDesired:
			c.Desired = []raftstate.Desired{raftstate.DesiredRunning, raftstate.DesiredStopped}[r.IntN(2)]
		}
		lent := f.guests()
		was := values(lent)
		if apply(f, uint64(i+1), encodedCommand(t, c)).Applied {
			applied[c.Kind]++
		}
		if !reflect.DeepEqual(values(lent), was) {
			t.Fatalf("%+v has changed what a reader holds", c)
		}
		want := f.state.Guests()
		if got := values(f.guests()); !reflect.DeepEqual(got, want) {
			t.Fatalf("after %+v: %+v, want %+v", c, got, want)
		}
		want = slices.DeleteFunc(want, func(a raftstate.Assignment) bool { return !slices.Contains(a.Spec.Hosts, "a") })
		if got := values(f.guestsOf("a")); !reflect.DeepEqual(got, want) {
			t.Fatalf("after %+v the guests of a are %+v, want %+v", c, got, want)
		}
	}
	if len(applied) != 4 {
		t.Errorf("only these were applied: %v", applied)
	}
}

// entriesAmong returns what applies one more entry where there are so many guests, 40 on each pair of hosts, and then
// reads the guests of one host, as its daemon does.
func entriesAmong(t testing.TB, guests int) func() {
	f, index := newFSM(), uint64(0)
	next := func(entry []byte) {
		index++
		if v := apply(f, index, entry); !v.Applied {
			t.Fatal(v.Reason)
		}
	}
	for i := range guests {
		next(encodedCommand(t, raftstate.Command{Kind: raftstate.Create, Guest: fmt.Sprint("g", i), Spec: specOn(fmt.Sprint("a", i/40), fmt.Sprint("b", i/40))}))
	}
	entry := encodedCommand(t, raftstate.Command{Kind: raftstate.SetDesired, Guest: "g7", Desired: raftstate.DesiredRunning})
	return func() {
		if next(entry); len(f.guestsOf("a0")) != 40 {
			t.Fatal("a0 has lost guests")
		}
	}
}

func TestAnEntryCostsWhatItChanges(t *testing.T) {
	// The least of several: what other goroutines allocate counts, too.
	bytesOf := func(guests int) (least uint64) {
		step, least := entriesAmong(t, guests), ^uint64(0)
		for range 20 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			step()
			runtime.ReadMemStats(&after)
			least = min(least, after.TotalAlloc-before.TotalAlloc)
		}
		return least
	}
	if few, many := bytesOf(40), bytesOf(5000); many > few+few/4 {
		t.Errorf("an entry takes %d bytes among 40 guests, and %d among 5,000", few, many)
	}
}

func BenchmarkEntry(b *testing.B) {
	for _, guests := range []int{40, 5000} {
		b.Run(fmt.Sprint(guests, " guests"), func(b *testing.B) {
			step := entriesAmong(b, guests)
			b.ReportAllocs()
			for b.Loop() {
				step()
			}
		})
	}
}

func TestWhoOverseesAndIsAsked(t *testing.T) {
	var servers []raft.Server
	for i := range 20 {
		s := raft.Server{ID: raft.ServerID(raftID(pki.RoleHost, fmt.Sprint("h", i), "1")), Suffrage: raft.Nonvoter}
		if i < 5 {
			s.Suffrage = raft.Voter
		}
		servers = append(servers, s)
	}
	servers[19].ID = raft.ServerID(raftID(pki.RoleWitness, "spare", "1"))
	if got := monitorNames(servers[:MaxAllMonitors]); got != nil {
		t.Errorf("of a small cluster: %v", got)
	}
	if got := monitorNames(servers); !slices.Equal(got, []string{"h0", "h1", "h2", "h3", "h4", "spare"}) {
		t.Errorf("of a large one: %v", got)
	}
	w, now := memberHealth{unhealthySince: map[raft.ServerID]time.Time{}}, time.Now()
	asks := func(what string, want int) {
		t.Helper()
		if got := len(w.serversToPoll(servers, now)); got != want {
			t.Errorf("%s: the leader asks %d, want %d", what, got, want)
		}
	}
	asks("at first", 20)
	asks("while all voters are well", 6)
	w.unhealthySince[servers[9].ID] = now
	asks("while a host that stands by is away", 6)
	now = now.Add(standbyPollInterval)
	asks("from time to time", 20)
	w.unhealthySince[servers[1].ID] = now
	asks("while a voter is away", 20)
	servers[1].Suffrage = raft.Nonvoter
	asks("while its seat is empty", 20)
}
