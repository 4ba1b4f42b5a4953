package main

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// After an upgrade, the status shows which guests still have to be brought to the new version, and where.
func TestStatusNamesGuestsOfTheVersionBefore(t *testing.T) {
	on := func(host string, outdated bool) console.Process {
		return console.Process{Host: host, Outdated: outdated}
	}
	s := &console.ClusterStatus{Guests: []console.Guest{
		{Name: "both", Processes: []console.Process{on("a", true), on("b", true), on("b", true)}},
		{Name: "one", Processes: []console.Process{on("a", false), on("b", true)}},
		{Name: "none", Processes: []console.Process{on("a", false)}},
	}}
	var out strings.Builder
	statusTable(&out, s)
	var got []string
	for line := range strings.Lines(out.String()) {
		if strings.Contains(line, "previous version") {
			got = append(got, strings.TrimSpace(line))
		}
	}
	want := "guest both still runs the previous version on a and b\nguest one still runs the previous version on b"
	if strings.Join(got, "\n") != want {
		t.Errorf("the status is:\n%s", &out)
	}
}
