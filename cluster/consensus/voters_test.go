package consensus

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/pki"
)

// parseServers reads seats: a name that begins with w is a witness, "+" votes, "?" is not well, "!" is lost.
func parseServers(text string) []serverState {
	var all []serverState
	for f := range strings.FieldsSeq(text) {
		all = append(all, serverState{
			id: strings.Trim(f, "+?!"), witness: f[0] == 'w', votes: strings.Contains(f, "+"),
			healthy: !strings.ContainsAny(f, "?!"), lost: strings.Contains(f, "!"),
		})
	}
	return all
}

func TestNextStep(t *testing.T) {
	for _, c := range []struct{ what, seats, leader, want string }{
		{"alone", "a+", "a", ""},
		{"two hosts: the second vote would only be one more to lose", "a+ b", "a", ""},
		{"a host and a witness: the vote would be taken back at once", "a+ w", "a", ""},
		{"the witness has one already", "a+ w+", "a", "-w"},
		{"not half the way to three", "a+ b w?", "a", ""},
		{"the witness first", "a+ b w", "a", "+w"},
		{"then the host", "a+ b w+", "a", "+b"},
		{"a host comes before a second witness", "a+ w1+ w2 b", "a", "+b"},
		{"three voters and a standby", "a+ b+ w1+ w2", "w1", ""},
		{"the witness is silent, for now", "a+ b+ w1+? w2", "a", ""},
		{"it is lost: its vote goes first", "a+ b+ w1+! w2", "a", "-w1"},
		{"and the standby gets one", "a+ b+ w1! w2", "a", "+w2"},
		{"no standby", "a+ b+ w1+!", "a", ""},
		{"who stands by is lost too", "a+ b+ w1+! w2!", "a", ""},
		{"the old witness is back, and stands by", "a+ b+ w1 w2+", "w2", ""},
		{"a host is lost", "a+! b+ w1+ w2", "w1", "-a"},
		{"and the standby votes for it", "a! b+ w1+ w2", "w1", "+w2"},
		{"the host is back: it votes again, before the witness ends to", "a b+ w1+ w2+", "w1", "+a"},
		{"one witness is enough", "a+ b+ w1+ w2+", "w1", "-w2"},
		{"the one that leads stays", "a+ b+ w1+ w2+", "w2", "-w1"},
		{"no witness votes, and one is back", "a+ b+ c+ w1", "a", "+w1"},
		{"and a host gives up its vote for it", "a+ b+ c+ w1+", "a", "-c"},
		{"four voters, one lost", "a+ b+ w1+ w2+!", "w1", "-w2"},
		{"four voters, one silent: the others are needed", "a+ b+ w1+ w2+?", "w1", "-w2"},
		{"five voters", "a+ b+ c+ d w1", "a", "+w1"},
		{"not while one of three is away", "a+ b+ c+? d w1", "a", ""},
		{"no majority", "a+ b+! w1+! w2", "a", ""},
	} {
		got := ""
		if s, ok := nextSuffrageChange(parseServers(c.seats), c.leader); ok {
			got = map[bool]string{true: "+", false: "-"}[s.promote] + s.id
		}
		if got != c.want {
			t.Errorf("%s: %s led by %s: %q, want %q", c.what, c.seats, c.leader, got, c.want)
		}
	}
}

// TestStepsAreHarmless lets machines go and come back between the steps, and asks of each step what an operator would:
// could I have lost this machine before it, and can't I after it?
func TestStepsAreHarmless(t *testing.T) {
	seed := rand.Uint64()
	rng := rand.New(rand.NewPCG(seed, 0))
	for range 3000 {
		seats := parseServers([]string{"a+ b w1", "a+ w1"}[rng.IntN(2)])
		for i := range rng.IntN(4) {
			seats = append(seats, serverState{id: fmt.Sprintf("x%d", i), witness: rng.IntN(2) == 0})
		}
		var story []string
		for range 30 {
			// A member goes down or comes back, as long as a majority remains.
			i := rng.IntN(len(seats))
			was := slices.Clone(seats)
			switch s := &seats[i]; {
			case !s.healthy:
				s.healthy, s.lost = true, false
			case rng.IntN(2) == 0:
				s.healthy = false
			}
			if !decides(seats, "") {
				seats = was
			}
			for j := range seats {
				seats[j].lost = !seats[j].healthy && rng.IntN(3) > 0
			}
			story = append(story, fmt.Sprint(seats))
			leader := leads(seats, rng)
			for steps := 0; ; steps++ {
				next, ok := nextSuffrageChange(seats, leader)
				if !ok {
					break
				}
				if steps > 2*len(seats) {
					t.Fatalf("seed %d: it comes to no end\n%s", seed, strings.Join(story, "\n"))
				}
				story = append(story, fmt.Sprint(next))
				before := slices.Clone(seats)
				k := slices.IndexFunc(seats, func(s serverState) bool { return s.id == next.id })
				seats[k].votes = next.promote
				if next.id == leader || before[k].votes == next.promote || !decides(seats, "") {
					t.Fatalf("seed %d: a step that makes no sense\n%s", seed, strings.Join(story, "\n"))
				}
				for _, s := range seats {
					if voting(before) > 1 && decides(before, s.id) && !decides(seats, s.id) {
						t.Fatalf("seed %d: %s could be lost before the last step, and can't be now\n%s", seed, s.id, strings.Join(story, "\n"))
					}
				}
			}
			settled(t, seats, func() string { return fmt.Sprintf("seed %d:\n%s", seed, strings.Join(story, "\n")) })
		}
	}
}

// settled checks where the steps have led to.
func settled(t *testing.T, seats []serverState, story func() string) {
	t.Helper()
	well, lost, waits := 0, 0, 0
	for _, s := range seats {
		if s.healthy {
			well++
		}
		if s.votes && s.lost {
			lost++
		}
		if !s.votes && s.healthy {
			waits++
		}
	}
	switch n := voting(seats); {
	case lost > 0 && waits > 0:
		t.Fatalf("a healthy member stands by while a lost one votes\n%s", story())
	case well == len(seats) && n != voterTarget(len(seats)):
		t.Fatalf("all are well, and %d vote\n%s", n, story())
	case well == len(seats) && len(seats) > 2 && !slices.ContainsFunc(seats, func(s serverState) bool { return s.votes && s.witness }):
		t.Fatalf("no witness votes\n%s", story())
	}
}

// decides reports whether the healthy members are a majority of the voters after one more is lost.
func decides(seats []serverState, without string) bool {
	for_, all := 0, 0
	for _, s := range seats {
		if !s.votes {
			continue
		}
		all++
		if s.healthy && s.id != without {
			for_++
		}
	}
	return 2*for_ > all
}

func voting(seats []serverState) int {
	n := 0
	for _, s := range seats {
		if s.votes {
			n++
		}
	}
	return n
}

// leads is a voter that is well.
func leads(seats []serverState, rng *rand.Rand) string {
	for {
		if s := seats[rng.IntN(len(seats))]; s.votes && s.healthy {
			return s.id
		}
	}
}

// The second witness stands by, gets the vote and the lead of the first when that is lost, and keeps both when it is back.
func TestAStandbyTakesOver(t *testing.T) {
	t.Parallel()
	_, a, b, wit := trio(t)
	s := a.joins("s", pki.RoleWitness)
	votes := func(m *machine, who ...string) func() bool {
		return func() bool {
			var have []string
			st := m.node.Status()
			for _, v := range st.Voters {
				if v.Voter {
					have = append(have, v.Name)
				}
			}
			slices.Sort(have)
			return slices.Equal(have, who) && len(st.Voters) == 4 && m.node.Current()
		}
	}
	eventually(t, "s stands by", votes(s, "a", "b", "w"))
	a.must(create("c1"))
	wit.stop()
	for _, m := range []*machine{a, b, s} {
		eventually(t, m.name+" knows that s votes and leads", func() bool { return votes(m, "a", "b", "s")() && m.node.Status().Leader == "s" })
	}
	wit.start()
	eventually(t, "the old witness stands by", votes(wit, "a", "b", "s"))
	// Now another loss is survived.
	b.stop()
	a.must(create("c1"))
}
