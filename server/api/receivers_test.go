package api

import (
	"slices"
	"testing"
)

// A message leads to the sender's page, and to those of the others where it has none, as a witness may; never to that of a member that does not answer.
func TestPagesInMessages(t *testing.T) {
	memberEndpoints := []Endpoint{{Name: "a", Address: "10.77.1.1:7702"}, {Name: "b", Address: "10.77.1.2:7702"}, {Name: "w", Address: "10.77.1.3:7702"}}
	for _, c := range []struct {
		own   Endpoint
		alive []string
		want  []string
	}{
		{memberEndpoints[1], []string{"b", "a", "w"}, []string{"https://10.77.1.2:7702", "https://10.77.1.1:7702", "https://10.77.1.3:7702"}},
		{memberEndpoints[1], []string{"b", "w"}, []string{"https://10.77.1.2:7702", "https://10.77.1.3:7702"}},
		{Endpoint{Name: "w", Address: ""}, []string{"w", "b"}, []string{"https://10.77.1.2:7702"}},
	} {
		if got := pagesOf(c.own, memberEndpoints, c.alive); !slices.Equal(got, c.want) {
			t.Errorf("%s, with %v: %v, want %v", c.own.Name, c.alive, got, c.want)
		}
	}
}
