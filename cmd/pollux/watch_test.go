package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// hospital is a cluster with many guests, of which the last one is down.
func hospital(guests, alarms int) *console.ClusterStatus {
	s := &console.ClusterStatus{Host: "a", Leader: "w", Sentence: "Guest pacs is down.", Quorum: console.Quorum{Voters: 3, Reachable: 3, Healthy: true}}
	for _, name := range []string{"a", "b", "w"} {
		s.Members = append(s.Members, console.Member{Name: name, Role: "host", State: "alive", Voter: true})
	}
	for i := range guests - 1 {
		s.Guests = append(s.Guests, console.Guest{Name: fmt.Sprintf("g%d", i), State: "protected", Primary: "a", Replica: "b"})
	}
	s.Guests = append(s.Guests, console.Guest{Name: "pacs", State: "down"})
	for i := range alarms {
		s.Alarms = append(s.Alarms, fmt.Sprintf("alarm %d", i))
	}
	return s
}

// However much there is to show, the page fits, has the most important items, and counts what is omitted.
func TestThePageFits(t *testing.T) {
	for _, height := range []int{5, 10, 16, 24, 60} {
		for _, c := range []struct{ guests, alarms int }{{1, 0}, {1, 1}, {12, 3}, {1000, 200}} {
			var page strings.Builder
			watchPage(&page, hospital(c.guests, c.alarms), "12:00:00", height)
			lines := strings.Split(strings.TrimRight(page.String(), "\n"), "\n")
			if len(lines) > height-1 {
				t.Errorf("%d lines for %+v in a terminal of %d:\n%s", len(lines), c, height, page.String())
			}
			if !strings.Contains(lines[0], "Guest pacs is down.") {
				t.Errorf("the first line is %q", lines[0])
			}
			if height < 24 {
				continue
			}
			if !strings.Contains(page.String(), "pacs   down") && !strings.Contains(page.String(), "pacs  down") {
				t.Errorf("the guest that is down is not to be seen:\n%s", page.String())
			}
			if c.guests == 1000 && (!strings.Contains(page.String(), "more guests") || !strings.Contains(page.String(), "more alarms")) {
				t.Errorf("what is left out is not counted:\n%s", page.String())
			}
		}
	}
}

// A page replaces the previous one without the screen ever being empty.
func TestDraw(t *testing.T) {
	var out bytes.Buffer
	s := screen{w: &out, rows: func(io.Writer) int { return 4 }}
	s.open()
	out.Reset()
	if err := s.draw("one\ntwo\nthree\nfour\nfive\n"); err != nil {
		t.Fatal(err)
	}
	if got, want := out.String(), home+"one"+clearLine+"\ntwo"+clearLine+"\nthree"+clearLine+"\n"+clearBelow; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
