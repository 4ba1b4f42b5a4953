package eligibility

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/maintenance"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/manual/generated"
)

var update = flag.Bool("update", false, "rewrite the generated blocks of the manual")

// with is b as a place with some obstacles.
func with(all ...obstacle) Candidate {
	p := Candidate{Host: "b"}
	out := func(k raftstate.QuarantineKind) {
		p.Out = append(p.Out, raftstate.Quarantine{Host: "b", Kind: k, By: "a", Reason: "a test"})
	}
	for _, o := range all {
		switch o {
		case unfit:
			p.Unfit = "its processor lacks avx2"
		case fenced:
			out(raftstate.QuarantineFencing)
		case unresponsive:
			p.Silent = "it does not answer"
		case shuttingDown:
			p.Ends = true
		case failing:
			out(raftstate.QuarantineFailing)
		case flapping:
			out(raftstate.QuarantineFlapping)
		case inMaintenance:
			p.Maintenance = &maintenance.Host{Name: "b"}
		case cutOff:
			p.CutOff = "b has lost the guest's network"
		}
	}
	return p
}

// Each obstacle alone has the answers of its row. Of two, the worse one decides. A host without any is good for everything.
func TestBars(t *testing.T) {
	for purpose := range purposes {
		if p := with(); p.Ineligible(purpose) != "" {
			t.Errorf("purpose %d: a host that is well is refused: %s", purpose, p.Ineligible(purpose))
		}
		for a := range obstacles {
			for b := range obstacles {
				p, want := with(a, b), table[a][purpose] != no && table[b][purpose] != no
				if why := p.Ineligible(purpose); (why == "") != want {
					t.Errorf("purpose %d, obstacles %d and %d: %q", purpose, a, b, why)
				}
			}
		}
	}
	later := Candidate{Host: "b", Out: []raftstate.Quarantine{{Host: "b", Kind: "haunted", By: "a"}}}
	if later.Ineligible(LastResort) == "" {
		t.Error("a reason of a later version is taken for a slight one")
	}
}

// A purpose for which more is lost without the host never asks for more than one for which less is lost.
func TestPurposesAreInOrder(t *testing.T) {
	for o := range obstacles {
		if table[o][Departure] == yes && table[o][LastResort] != yes {
			t.Errorf("obstacle %d: a guest goes there when it could stay, and not when it would be off", o)
		}
	}
}

// titles are the rows' names in the manual.
var titles = map[obstacle]string{
	unfit: "Incompatible CPU", fenced: "Being fenced", unresponsive: "Daemon not responding", shuttingDown: "Host or daemon shutting down",
	failing: "Quarantined for failing hardware", flapping: "Quarantined for repeated faults", inMaintenance: "In maintenance",
	cutOff: "Guest network down",
}

// The manual has the table as it is in the code.
func TestManualHasTheTable(t *testing.T) {
	var b strings.Builder
	b.WriteString("| State of the target host | New replica | Manual switchover | Evacuation after a fault | Maintenance or daemon stop | Host shutdown | Replica that no other host can take |\n|---|---|---|---|---|---|---|\n")
	for o := range obstacles {
		fmt.Fprintf(&b, "| %s |", titles[o])
		for purpose := range purposes {
			a := table[o][purpose]
			if a == no {
				a = "no"
			}
			fmt.Fprintf(&b, " %s |", a)
		}
		b.WriteString("\n")
	}
	generated.Check(t, "../../../docs/readiness.md", "eligibility", b.String(), *update)
}
