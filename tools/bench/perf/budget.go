package perf

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Component is a process or group of processes whose CPU time is reported separately.
type Component string

// The components.
const (
	Primary Component = "the guest's process"
	Replica Component = "the replica's process"
	Client  Component = "client"
	Daemons Component = "daemons"
	Other   Component = "everything else"
)

// Components lists the components in reporting order.
var Components = []Component{Primary, Replica, Client, Daemons, Other}

// clientNames lists the load generators. They are short-lived, so their PIDs are not known in advance.
var clientNames = []string{"redis-benchmark", "pgbench", "storescu", "getscu"}

// Cause is a category of a component's CPU time.
type Cause struct {
	Component Component
	Name      string // empty if the component's time is not broken down
}

// Cost is a time in microseconds.
type Cost struct {
	All    float64
	Kernel float64 // the part that was spent in the kernel
}

// Budget is what a request costs, by cause.
type Budget map[Cause]Cost

// stack identifies the call stack of one or more samples.
type stack struct {
	component Component
	guest     bool
	inKernel  bool
	functions string // outermost first, separated by semicolons
}

// stacks counts the samples by call stack.
func (s *Samples) stacks(binary string, components map[int]Component) (map[stack]int, error) {
	names, err := newSymbols(binary)
	if err != nil {
		return nil, err
	}
	counts := make(map[stack]int)
	for _, one := range s.all {
		component, known := components[int(one.pid)]
		switch {
		case known:
		case slices.Contains(clientNames, s.names[one.pid]):
			component = Client
		default:
			component = Other
		}
		counts[stack{component, one.guest, len(one.kernel) > 0, strings.Join(names.stack(one, known), ";")}]++
	}
	return counts, nil
}

// Profile holds symbolized samples.
type Profile struct {
	interval float64 // microseconds
	lost     float64 // fraction of samples lost to full ring buffers
	stacks   map[stack]int
}

// Name symbolizes the samples. components maps the PIDs of the processes that run binary to their components.
func (s *Samples) Name(binary string, components map[int]Component) (*Profile, error) {
	stacks, err := s.stacks(binary, components)
	if err != nil {
		return nil, err
	}
	return &Profile{
		interval: float64(s.interval.Microseconds()),
		lost:     float64(s.lost) / max(float64(s.lost)+float64(len(s.all)), 1),
		stacks:   stacks,
	}, nil
}

// Assign attributes the samples whose stack contains function to component. It is for a process that acts as several
// components.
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

// Budget groups the samples by cause. scale converts the total to the share of one request, and corrects for the
// sampling overhead.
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
		us := float64(n) * p.interval * scale / (1 - p.lost)
		cost := b[cause]
		cost.All += us
		if s.inKernel {
			cost.Kernel += us
		}
		b[cause] = cost
	}
	return b
}

// Of returns the total cost of a component.
func (b Budget) Of(p Component) (sum Cost) {
	for cause, cost := range b {
		if cause.Component == p {
			sum.All += cost.All
			sum.Kernel += cost.Kernel
		}
	}
	return sum
}

// Causes returns the causes of a component, most expensive first.
func (b Budget) Causes(p Component) []Cause {
	all := slices.DeleteFunc(slices.Collect(maps.Keys(b)), func(c Cause) bool { return c.Component != p })
	slices.SortFunc(all, func(x, y Cause) int {
		return cmp.Or(cmp.Compare(b[y].All, b[x].All), strings.Compare(x.Name, y.Name))
	})
	return all
}

// WriteFolded writes the samples in the folded format of flame graphs: one line per stack, with its functions and its
// count.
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
