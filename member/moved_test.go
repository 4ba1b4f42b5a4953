package member

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// moves gives a machine that is stopped other addresses, as in another network.
func (m *machine) moves(network int) {
	m.t.Helper()
	take := func() net.Listener {
		l, err := net.Listen("tcp", fmt.Sprintf("127.77.%d.1:0", network))
		if err != nil {
			m.t.Fatal(err)
		}
		return l
	}
	// The first port is let go when there is a second one, which else could be the same.
	cluster, gossip := take(), take()
	defer cluster.Close()
	defer gossip.Close()
	m.cfg.ClusterAddress, m.cfg.GossipAddress = cluster.Addr().String(), gossip.Addr().String()
}

// together waits until all machines are one cluster, in which things are decided.
func together(t *testing.T, all ...*machine) {
	t.Helper()
	for _, m := range all {
		m.eventually("all are there", func() bool {
			s, err := m.client.Status(t.Context())
			return err == nil && s.Quorum.Healthy && s.Quorum.Voters == 3 && s.Quorum.Tolerates == 1 && alive(s) == 3 &&
				!slices.ContainsFunc(s.Members, func(o console.Member) bool {
					i := slices.IndexFunc(all, func(m *machine) bool { return m.cfg.Name == o.Name })
					return o.Address != all[i].cfg.ClusterAddress
				})
		})
	}
}

// A member that comes back with other addresses gets the log at once: no member keeps using the old ones.
func TestOneMemberMoves(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", protectedBy("a", "b"))
	b.stop()
	b.moves(1)
	begun := time.Now()
	b.start()
	b.catchesUp()
	if took := time.Since(begun); took > 30*time.Second { // it was a minute
		t.Errorf("it was without the log for %v", took)
	}
	together(t, a, b, w)
	b.sees("as before", protectedBy("a", "b"))
}

// A site is renumbered: all members stop, and start with other addresses. One of them is configured with the address of
// another.
func TestAllMembersMove(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	all := []*machine{a, b, w}
	for _, m := range all {
		m.stop()
	}
	for i, m := range all {
		m.moves(2 + i)
	}
	w.cfg.Peers = []string{a.cfg.ClusterAddress, b.cfg.ClusterAddress}
	a.start()
	a.eventually("it reports what to do", func() bool { return strings.Contains(a.alarms(), "a has not found b, w since its start") })
	if s, err := a.client.Status(t.Context()); err != nil || len(s.Members) != 3 || s.Quorum != (console.Quorum{Voters: 3, Reachable: 1, Needed: 2}) {
		t.Errorf("a machine that is up alone reports %+v, %v", s, err)
	}
	b.start()
	w.start()
	together(t, all...)

	// They remember the addresses they have learned, and find each other even if a different member than expected
	// answers at each.
	w.cfg.Peers = nil
	for _, m := range all {
		m.stop()
	}
	at := func(m *machine) [2]string { return [2]string{m.cfg.ClusterAddress, m.cfg.GossipAddress} }
	for i, place := range [][2]string{at(b), at(w), at(a)} {
		all[i].cfg.ClusterAddress, all[i].cfg.GossipAddress = place[0], place[1]
	}
	for _, m := range all {
		m.start()
	}
	together(t, all...)

	// A member that has only moved is not lost, whatever this machine's log records.
	for _, m := range all {
		m.stop()
	}
	b.moves(5)
	w.moves(6)
	w.cfg.Peers = []string{b.cfg.ClusterAddress}
	a.cfg.Peers = w.cfg.Peers
	b.start()
	w.start()
	w.catchesUp()
	if _, err := Recover(t.Context(), a.cfg, RecoverOrder{Lost: []string{"b", "w"}, Loss: "all", Operator: "op"}); !errors.Is(err, errdefs.ErrRefused) || !strings.Contains(err.Error(), "which is a quorum") {
		t.Errorf("a goes on alone though the others are there: %v", err)
	}
	a.start()
	together(t, all...)
}

// The only member finds itself.
func TestAMemberAloneMoves(t *testing.T) {
	t.Parallel()
	a := founder(t)
	a.stop()
	a.moves(7)
	a.start()
	a.catchesUp()
	joinAs(t, a, "b", "host").catchesUp()
}

// copyOf is a machine with a copy of another one's state, which is stopped.
func copyOf(m *machine) *machine {
	m.t.Helper()
	duplicate := newMachine(m.t, m.cfg.Name)
	duplicate.run = m.run
	if err := os.CopyFS(duplicate.cfg.StateDir, os.DirFS(m.cfg.StateDir)); err != nil {
		m.t.Fatal(err)
	}
	return duplicate
}

// copiedSite has a copy of each machine of a cluster. The originals are off.
func copiedSite(t *testing.T) (copies, originals []*machine) {
	t.Helper()
	a, b, w := trio(t)
	originals = []*machine{a, b, w}
	for _, m := range originals {
		m.stop()
	}
	for _, m := range originals {
		copies = append(copies, copyOf(m))
	}
	return copies, originals
}

// tries starts a machine that may not take part, and does not wait for it.
func (m *machine) tries() {
	ctx, cancel := context.WithCancel(context.Background())
	m.cancel, m.done = cancel, make(chan error, 1)
	cfg := *m.cfg
	go func() { m.done <- m.run(ctx, &cfg) }()
	m.t.Cleanup(m.stop)
}

// A machine is copied, and the copy started beside it with addresses of its own. It is refused, and does no harm to the original.
func TestACopyOfAMember(t *testing.T) {
	t.Parallel()
	a, b, w := trio(t)
	b.stop()
	duplicate := copyOf(b)
	b.start()
	b.catchesUp()
	id := func() string {
		s, err := a.client.Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return s.Members[slices.IndexFunc(s.Members, func(m console.Member) bool { return m.Name == "b" })].RaftID
	}
	original := id()
	duplicate.tries()
	for _, m := range []*machine{a, w} {
		m.eventually("it is an alarm", func() bool {
			return strings.Contains(m.alarms(), "b runs at "+b.cfg.ClusterAddress+", and a clone of it was started at "+duplicate.cfg.ClusterAddress)
		})
	}
	together(t, a, b, w)
	if id() != original {
		t.Error("the original has lost its vote to the copy")
	}
	// The original is switched off for good. All other members are up to confirm that, and the copy takes its place.
	b.stop()
	together(t, a, duplicate, w)
}

// A cluster is partitioned in the middle, and its witness is restarted in the other half: from a copy of its state or,
// where that was declared possible, from the same state. Half a cluster decides nothing with it.
func TestAWitnessThatIsStartedElsewhere(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"copied", "movable"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			a, b, w := trio(t)
			w.stop()
			a.stop() // which is out of reach for the other half
			if how == "copied" {
				w = copyOf(w)
			} else {
				w.cfg.Movable = true
			}
			notifications := w.underSystemd()
			w.tries()
			b.eventually("it reports what the witness waits for", func() bool { return strings.Contains(b.alarms(), "w may have been copied or moved") })
			w.waitForNotification(notifications, "this member's state was copied or moved")
			w.eventually("it reports what it waits for", func() bool {
				s, err := w.client.Status(t.Context())
				return err == nil && strings.Contains(s.Apart, "It becomes active once these members have responded: a")
			})
			w.stop() // which is no failure
			w.tries()
			if _, err := b.client.AddUser(t.Context(), console.AddUserRequest{Name: "u", Role: "viewer"}); err == nil {
				t.Error("b decides with a witness that may run elsewhere")
			}
			a.start()
			together(t, a, b, w)
		})
	}
}

// A site gets new disks: the state of all members is copied, and none of them can ask one that is up already.
func TestAllMembersAreCopied(t *testing.T) {
	t.Parallel()
	all, originals := copiedSite(t)
	for i, m := range all {
		m.cfg.ClusterAddress, m.cfg.GossipAddress = originals[i].cfg.ClusterAddress, originals[i].cfg.GossipAddress
	}
	for _, m := range all {
		m.tries()
	}
	together(t, all...)
}

// A site is rebuilt from copies of all its machines, which get addresses of another network. The originals are gone.
func TestAllMembersAreCopiedToAnotherNetwork(t *testing.T) {
	t.Parallel()
	all, _ := copiedSite(t)
	for i, m := range all {
		m.cfg.Peers = []string{all[(i+1)%3].cfg.ClusterAddress, all[(i+2)%3].cfg.ClusterAddress}
	}
	for _, m := range all {
		m.tries()
	}
	together(t, all...)
}
