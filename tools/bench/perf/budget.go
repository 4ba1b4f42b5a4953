package perf

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Component is a process, or several, whose time is told apart.
type Component string

// The parties.
const (
	Primary Component = "the guest's process"
	Replica Component = "the replica's process"
	Client  Component = "client"
	Daemons Component = "daemons"
	Other   Component = "everything else"
)

// Components in the order in which they are told.
var Components = []Component{Primary, Replica, Client, Daemons, Other}

// clientPrograms are those that put load on a guest. They come and go, and nobody could say their numbers beforehand.
var clientPrograms = []string{"redis-benchmark", "pgbench", "storescu", "getscu"}

// Cause is a reason for which a party works.
type Cause struct {
	Component Component
	Name      string // empty: this party's time is not divided
}

// Cost is a time in microseconds.
type Cost struct {
	All    float64
	Kernel float64 // the part that was spent in the kernel
}

// Budget is what a request costs, by cause.
type Budget map[Cause]Cost

// stack is what one or several samples were in.
type stack struct {
	component Component
	guest     bool
	inKernel  bool
	functions string // the outermost first, with a semicolon between them
}

// stacks counts the samples that were in the same functions.
func (s *Samples) stacks(program string, components map[int]Component) (map[stack]int, error) {
	names, err := newSymbols(program)
	if err != nil {
		return nil, err
	}
	counts := make(map[stack]int)
	for _, one := range s.all {
		component, known := components[int(one.pid)]
		switch {
		case known:
		case slices.Contains(clientPrograms, s.names[one.pid]):
			component = Client
		default:
			component = Other
		}
		counts[stack{component, one.guest, len(one.kernel) > 0, strings.Join(names.stack(one, known), ";")}]++
	}
	return counts, nil
}

// Profile is samples with the names of what they were in.
type Profile struct {
	every  float64 // microseconds
	lost   float64 // the part of all samples that there was no room for
	stacks map[stack]int
}

// Name finds the functions of samples. parties says whose the processes are that run the program in that file.
func (s *Samples) Name(program string, components map[int]Component) (*Profile, error) {
	stacks, err := s.stacks(program, components)
	if err != nil {
		return nil, err
	}
	return &Profile{
		every:  float64(s.every.Microseconds()),
		lost:   float64(s.lost) / max(float64(s.lost)+float64(len(s.all)), 1),
		stacks: stacks,
	}, nil
}

// Assign gives a party the samples that were in a function. That is for one process which plays several.
func (p *Profile) Assign(component Component, function string) {
	stacks := make(map[stack]int)
	for s, n := range p.stacks {
		if strings.Contains(s.functions, function) {
			s.component = component
		}
		stacks[s] += n
	}
	p.stacks = stacks
}

// Budget divides the samples by cause. scale makes one request's share of them, and takes away what the samples themselves cost.
func (p *Profile) Budget(scale float64) Budget {
	b := make(Budget)
	for s, n := range p.stacks {
		cause := Cause{Component: s.component}
		switch {
		case s.guest:
			cause.Name = guestCode
		case s.component == Primary:
			cause.Name = find(primaryRules, s.functions)
		case s.component == Replica:
			cause.Name = find(replicaRules, s.functions)
		}
		us := float64(n) * p.every * scale / (1 - p.lost)
		cost := b[cause]
		cost.All += us
		if s.inKernel {
			cost.Kernel += us
		}
		b[cause] = cost
	}
	return b
}

// Of is what a party costs.
func (b Budget) Of(p Component) (sum Cost) {
	for cause, cost := range b {
		if cause.Component == p {
			sum.All += cost.All
			sum.Kernel += cost.Kernel
		}
	}
	return sum
}

// Causes are those of a party, the dearest first.
func (b Budget) Causes(p Component) []Cause {
	all := slices.DeleteFunc(slices.Collect(maps.Keys(b)), func(c Cause) bool { return c.Component != p })
	slices.SortFunc(all, func(x, y Cause) int {
		return cmp.Or(cmp.Compare(b[y].All, b[x].All), strings.Compare(x.Name, y.Name))
	})
	return all
}

// WriteFolded writes the samples in the form that flame graphs are made of: a line for each stack, with its functions and how often it
// was seen.
func (p *Profile) WriteFolded(w io.Writer) error {
	lines := make([]string, 0, len(p.stacks))
	for s, n := range p.stacks {
		frames := []string{string(s.component)}
		if s.functions != "" {
			frames = append(frames, s.functions)
		}
		if s.guest {
			frames = append(frames, guestCode)
		}
		lines = append(lines, fmt.Sprintf("%s %d\n", strings.Join(frames, ";"), n))
	}
	slices.Sort(lines)
	_, err := io.WriteString(w, strings.Join(lines, ""))
	return err
}
