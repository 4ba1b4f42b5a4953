package pair

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tests/manual/generated"
)

var update = flag.Bool("update", false, "write the fault tables into the manual")

// faultSections are the manual's tables, with the parts in each.
var faultSections = map[string][]string{
	"storage": {ipc.PartDisk, ipc.PartJournal, stateDir},
	"cpu":     {ipc.PartCPU},
	"network": {ipc.PartLink, firstLink, sharedLink, clusterLink},
}

func TestManualHasTheFaultTable(t *testing.T) {
	var listed []string
	for name, parts := range faultSections {
		var table strings.Builder
		table.WriteString("| Part | Where | Fault | What clients see | What Pollux does |\n|---|---|---|---|---|\n")
		for _, part := range parts {
			table.WriteString(faultLines(t, part))
		}
		generated.Check(t, "../../docs/faults.md", name, table.String(), *update)
		listed = append(listed, parts...)
	}
	for _, r := range faultTable {
		for _, part := range r.parts {
			if !slices.Contains(listed, part) {
				t.Errorf("the part %q is in none of the manual's tables", part)
			}
		}
	}
}

// faultLines returns a table row for each fault of a part, sorted by host.
func faultLines(t *testing.T, part string) string {
	hosts := of(onPrimary, onReplica, onBoth, onWitness)
	byHost := func(a, b faultRow) int { return slices.Index(hosts, a.places[0]) - slices.Index(hosts, b.places[0]) }
	var lines strings.Builder
	for _, r := range slices.SortedStableFunc(slices.Values(faultTable), byHost) {
		if !slices.Contains(r.parts, part) {
			continue
		}
		for _, kind := range r.manualKinds(t) {
			fmt.Fprintf(&lines, "| %s | %s | %s | %s | %s |\n", part, strings.Join(r.places, " or "), kind, r.clientsSee(), r.response)
		}
	}
	return lines.String()
}

// manualKinds returns the faults as the manual names them: "slow" stands for both slower and intermittent.
func (r faultRow) manualKinds(t *testing.T) []string {
	at := slices.Index(r.kinds, slower)
	if at < 0 {
		return r.kinds
	}
	if slices.Index(r.kinds, intermittent) != at+1 {
		t.Fatalf("%v: %q must be followed by %q", r.parts, slower, intermittent)
	}
	return slices.Concat(r.kinds[:at], of("slow"), r.kinds[at+2:])
}

func (r faultRow) clientsSee() string {
	wait := fmt.Sprintf("A wait of up to %v s", r.wait)
	switch {
	case r.wait == 0:
		return "No replies until the fault ends"
	case r.response == failsOver:
		return fmt.Sprintf("%s; if mirrored, a reboot within %v s", wait, r.mirrorWait)
	case r.mirrorWait != r.wait:
		return fmt.Sprintf("%s; if mirrored, %v s", wait, r.mirrorWait)
	case r.slow:
		return fmt.Sprintf("Slower replies, waits of up to %v s", r.wait)
	}
	return wait
}
