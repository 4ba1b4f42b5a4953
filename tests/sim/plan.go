package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Plan is a schedule before it is lived: what goes wrong, and when. All else follows from the seed.
type Plan struct {
	Seed uint64
	// Salt gives the same faults another environment: other delays, another guest. 0 as a rule.
	Salt   uint64
	Guests int
	Length time.Duration // until all is well again
	// Events: all is well not before the decisions were given so many. Until then there are more rounds of faults,
	// each after a respite.
	Events int
	Calm   Calm
	Faults []Fault
}

const (
	// ShortEvents is what a schedule has at least before all is well for good.
	ShortEvents = 200
	spareRounds = 20
)

// Fault is one thing that goes wrong. How exactly follows from its own seed, whatever else happens.
type Fault struct {
	N    int // its number in the seed's schedule
	At   time.Duration
	kind int
	seed uint64
}

// Kind is the name of what happens.
func (f Fault) Kind() string { return faultKinds[f.kind].name }

// Calm are disturbances that a schedule is spared.
type Calm uint

const (
	calmBusy     Calm = 1 << iota // threads, disks and logs that are late now and then
	calmLost                      // proposals and the daemons' messages that are lost, or of unknown outcome
	calmDouble                    // proposals that are committed several times
	calmRates                     // hosts whose clocks run at different rates
	calmLockstep                  // replicas that run the guest too
	calmMirror                    // mirror mode
	calmStages                    // staged protection
	calmAll      = calmBusy | calmLost | calmDouble | calmRates | calmLockstep | calmMirror | calmStages
)

var calmNames = []string{"busy", "lost", "double", "rates", "lockstep", "mirror", "stages"}

func (c Calm) String() string {
	var s []string
	for i, n := range calmNames {
		if c&(1<<i) != 0 {
			s = append(s, n)
		}
	}
	return strings.Join(s, ",")
}

// ParseCalm reads what String writes.
func ParseCalm(s string) (Calm, error) {
	var c Calm
	if s == "" {
		return 0, nil
	}
next:
	for part := range strings.SplitSeq(s, ",") {
		for i, n := range calmNames {
			if n == part {
				c |= 1 << i
				continue next
			}
		}
		return 0, fmt.Errorf("calm %q: %s are possible", part, strings.Join(calmNames, ", "))
	}
	return c, nil
}

// NewPlan draws the schedule of a seed.
func NewPlan(seed uint64) Plan {
	rng := rand.New(rand.NewPCG(seed, 7))
	one := func(in int) bool { return rng.IntN(in) == 0 }
	upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d) + 1)) }
	p := Plan{Seed: seed, Guests: 1}
	if one(5) {
		p.Guests = 2
	}
	if one(3) {
		p.Calm |= calmBusy
	}
	if !one(3) {
		p.Calm |= calmRates
	}
	if seed%3 != 0 {
		p.Calm |= calmLockstep
	}
	if seed%5 >= 2 {
		p.Calm |= calmMirror
	}
	if seed%7 >= 4 {
		p.Calm |= calmStages
	}
	// Each schedule has its own selection: two kinds of fault that meet often find more than all that meet
	// now and then.
	kinds := make([]int, 0, 2*len(faultKinds))
	for i, k := range faultKinds {
		if i >= modeChange || k.rare != 0 && !one(k.rare) {
			continue
		}
		for range max(1, k.weight) {
			kinds = append(kinds, i)
		}
	}
	rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
	kinds = kinds[:1+rng.IntN(min(len(kinds), 14))]
	if !slices.ContainsFunc(kinds, func(k int) bool { return !faultKinds[k].isOperation }) {
		kinds = append(kinds, 0) // operations alone are not faults
	}
	if p.Calm&calmMirror == 0 {
		kinds = append(kinds, slices.Repeat([]int{modeChange}, 1+len(kinds)/4)...)
		if one(2) {
			kinds = append(kinds, isolation)
		}
	}

	p.Faults = make([]Fault, 0, 160)
	pause := time.Duration(20+rng.IntN(300)) * time.Millisecond
	if one(3) {
		pause *= 3 // time to be protected in between
	}
	at := upTo(50 * time.Millisecond)
	if !one(4) {
		at += 250*time.Millisecond + upTo(350*time.Millisecond) // when it is protected, as a rule
	}
	end := at + 300*time.Millisecond + upTo(1500*time.Millisecond)
	if one(4) {
		end += upTo(6 * time.Second)
	}
	round := func(end time.Duration) {
		for at <= end {
			p.strike(rng, kinds, at)
			if one(4) {
				p.strike(rng, kinds, at+upTo(5*time.Millisecond)) // two things at once
			}
			at += upTo(pause)
		}
	}
	round(end)
	p.Length = at
	for range spareRounds {
		p.strike(rng, []int{respite}, at)
		at += 250*time.Millisecond + upTo(500*time.Millisecond)
		round(at + upTo(300*time.Millisecond))
	}
	p.Events = ShortEvents
	return p
}

func (p *Plan) strike(rng *rand.Rand, kinds []int, at time.Duration) {
	p.Faults = append(p.Faults, Fault{N: len(p.Faults), At: at, kind: kinds[rng.IntN(len(kinds))], seed: rng.Uint64()})
}

// Only leaves out all faults but those of the given numbers.
func (p Plan) Only(numbers []int) Plan {
	var kept []Fault
	for _, f := range p.Faults {
		if slices.Contains(numbers, f.N) {
			kept = append(kept, f)
		}
	}
	p.Faults = kept
	return p
}

// Flags are the options of pollux-sim that give this very schedule.
func (p Plan) Flags() string {
	s := fmt.Sprintf("--seed %d", p.Seed)
	full := NewPlan(p.Seed)
	all := slices.IndexFunc(full.Faults, func(f Fault) bool { return f.At >= p.Length })
	if len(p.Faults) != all && len(p.Faults) != len(full.Faults) {
		var n []string
		for _, f := range p.Faults {
			n = append(n, strconv.Itoa(f.N))
		}
		s += " --only " + strings.Join(n, ",")
		if len(n) == 0 {
			s += "none"
		}
	}
	if p.Salt != 0 {
		s += fmt.Sprintf(" --salt %d", p.Salt)
	}
	if p.Guests != full.Guests {
		s += fmt.Sprintf(" --guests %d", p.Guests)
	}
	if p.Calm != full.Calm {
		s += " --calm " + p.Calm.String()
	}
	if p.Events == 0 {
		s += " --length " + p.Length.String()
	}
	return s
}
