package placement

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// summarize sets the forecast's texts. feasible is true if there is enough capacity, whether or not the scheduler uses
// it.
func (f *Forecast) summarize(on, feasible bool) {
	if len(f.Hosts) == 0 {
		return
	}
	worst := slices.MaxFunc(f.Hosts, func(a, b Loss) int {
		return cmp.Or(cmp.Compare(a.MissingBytes, b.MissingBytes), cmp.Compare(len(a.Overfull), len(b.Overfull)), cmp.Compare(len(a.Fixed), len(b.Fixed)))
	})
	switch {
	case len(worst.Bare) > 0:
		f.Finding = fmt.Sprintf("if %s is lost, %s without a replica", worst.Host, stay(worst.Bare))
	case len(worst.Overfull) > 0:
		f.Finding = fmt.Sprintf("if %s is lost, the memory of %s is overcommitted", worst.Host, listSome(worst.Overfull))
	case len(worst.Fixed) > 0:
		f.Finding = fmt.Sprintf("if %s is lost, %s without a replica", worst.Host, stay(worst.Fixed))
		f.Remedy = "a fixed list has no other host; `pollux guest placement NAME pool` lets a guest use all"
		if len(f.Hosts) <= 2 {
			f.Remedy = "there is no third host"
		}
	default:
		f.Finding = "after the loss of any one host there is capacity for a new replica of each of its guests"
	}
	var remedies []string
	if !on && len(worst.Bare) > 0 {
		remedies = append(remedies, "placement only advises until `pollux placement on`")
	}
	var out []string
	for _, l := range f.Hosts {
		if l.Away || l.Closed {
			out = append(out, l.Host)
		}
	}
	if !feasible && len(out) > 0 {
		remedies = append(remedies, "not counting "+listSome(out))
	}
	switch {
	case f.Enough:
	case on && worst.NoMajority:
		remedies = append(remedies, "the others have no quorum without it")
	case feasible:
	case f.Buy != nil:
		remedies = append(remedies, f.Buy.String()+" would be enough")
	case worst.Why != "":
		remedies = append(remedies, "more hosts or memory alone would not help guest "+worst.Bare[0]+": "+worst.Why)
	default:
		remedies = append(remedies, "`pollux placement plan` shows each host")
	}
	f.Remedy = cmp.Or(strings.Join(remedies, "; "), f.Remedy)
	f.Sentence = strings.ToUpper(f.Finding[:1]) + f.Finding[1:]
	if f.Remedy != "" {
		f.Sentence += ": " + f.Remedy
	}
	f.Sentence += "."
}

func stay(guests []string) string {
	if len(guests) == 1 {
		return "guest " + guests[0] + " stays"
	}
	return fmt.Sprintf("%d guests stay", len(guests))
}

// Text describes the effect of the loss for users.
func (l Loss) Text() string {
	var all []string
	if len(l.Bare) > 0 {
		all = append(all, fmt.Sprintf("no replica for %s (%s)", listSome(l.Bare), size(l.MissingBytes)))
	}
	if len(l.Fixed) > 0 {
		all = append(all, "no other fixed host for "+listSome(l.Fixed))
	}
	if len(l.Overfull) > 0 {
		all = append(all, "too little memory on "+listSome(l.Overfull))
	}
	switch {
	case l.Away:
		return "it is not responding"
	case l.NoMajority:
		all = append(all, "no quorum")
	case len(all) == 0:
		return "enough capacity"
	}
	return strings.Join(all, "; ")
}

func (p *Purchase) String() string {
	var ways []string
	switch {
	case p.Hosts == 1:
		ways = append(ways, "one more host with "+size(p.HostBytes)+" for guests")
	case p.Hosts > 1:
		ways = append(ways, fmt.Sprintf("%d more hosts with %s for guests", p.Hosts, size(p.HostBytes)))
	}
	if p.MemoryBytes > 0 {
		ways = append(ways, size(p.MemoryBytes)+" more in each host")
	}
	return strings.Join(ways, " or ")
}

// Text describes the step for users.
func (s Step) Text() string {
	switch s.Do {
	case Protect:
		return "gets a replica on " + s.To
	case Trim:
		return "keeps only its two hosts"
	case Switch:
		return "is switched over from " + s.From + " to " + s.To
	case Move:
		return "has its replica moved from " + s.From + " to " + s.To
	case CallOff:
		return "keeps its replica on " + s.To
	}
	return string(s.Do) + " " + s.To // a kind from a later version
}

// size formats a size, rounded up so that buying that amount is enough.
func size(bytes int64) string {
	if bytes < 10<<30 && bytes%(1<<30) != 0 {
		return fmt.Sprintf("%d MiB", (bytes+1<<20-1)>>20)
	}
	return fmt.Sprintf("%d GiB", (bytes+1<<30-1)>>30)
}
