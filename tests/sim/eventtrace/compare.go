package eventtrace

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Compare reports how the product's drivers differ from the models, each over several runs of an incident. Much is
// random on both sides. So a difference is an event that a core is given in all runs of one side and in none of the
// other, or in a different order in all of them.
func Compare(drivers, models []*Log) (differences []string) {
	there, here := count(drivers), count(models)
	for _, what := range slices.Sorted(maps.Keys(there)) {
		if there[what] < len(drivers) || here[what] > 0 {
			continue
		}
		if core, first, second := split(what); second == "" {
			differences = append(differences, "only the driver gives "+what)
		} else if here[core+first] > 0 && here[core+second] > 0 && here[core+second+before+first] > 0 {
			differences = append(differences, "only the driver gives "+what)
		}
	}
	for _, what := range slices.Sorted(maps.Keys(here)) {
		if _, _, second := split(what); second == "" && here[what] == len(models) && there[what] == 0 {
			differences = append(differences, "only the model gives "+what)
		}
	}
	return differences
}

const before = " before "

// count is in how many logs a core was given something, and in how many one thing before another.
func count(logs []*Log) map[string]int {
	n := map[string]int{}
	for _, l := range logs {
		for core, all := range l.cores {
			for i, what := range all {
				n[core+what]++
				for _, later := range all[i+1:] {
					n[core+what+before+later]++
				}
			}
		}
	}
	return n
}

func split(what string) (core, first, second string) {
	at := strings.Index(what, ": ") + 2
	first, second, _ = strings.Cut(what[at:], before)
	return what[:at], first, second
}

// String lists what each core was given.
func (l *Log) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b strings.Builder
	for _, core := range slices.Sorted(maps.Keys(l.cores)) {
		fmt.Fprintf(&b, "  %s%s\n", core, strings.Join(l.cores[core], "; "))
	}
	return b.String()
}
