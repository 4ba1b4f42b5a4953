package console

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
)

func fourGuests() ClusterStatus {
	return ClusterStatus{Members: []Member{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "idle"}}, AtRisk: []string{"ward-1"}, Guests: []Guest{
		{Name: "ehr", State: "protected", Primary: "a", Replica: "b", CurrentDisk: "a", Tags: []string{"clinic", "db"}},
		{Name: "old", State: "stopped", CurrentDisk: "c"},
		{Name: "ward-1", State: "solo", Primary: "c", CurrentDisk: "b", Tags: []string{"clinic"}},
		{Name: "ward-2", State: "protected", Primary: "c", Replica: "a"},
	}}
}

func TestStatusQuery(t *testing.T) {
	for query, want := range map[string]string{
		"":                               "[ehr old ward-1 ward-2] <nil>",
		"guest=ward-*":                   "[ward-1 ward-2] &{4 2 }",
		"guest=ehr,old&guest=ward-?":     "[ehr old ward-1 ward-2] &{4 4 }",
		"guest=ward":                     "[] &{4 0 }",
		"host=b":                         "[ehr] &{4 1 }",
		"host=c":                         "[old ward-1 ward-2] &{4 3 }",
		"host=idle":                      "[] &{4 0 }",
		"state=solo,stopped":             "[old ward-1] &{4 2 }",
		"tag=clinic&tag=db":              "[ehr] &{4 1 }",
		"at_risk=true":                   "[ward-1] &{4 1 }",
		"host=c&state=protected":         "[ward-2] &{4 1 }",
		"limit=2":                        "[ehr old] &{4 4 old}",
		"limit=2&after=old":              "[ward-1 ward-2] &{4 4 }",
		"limit=1&after=gone":             "[old] &{4 4 old}",
		"limit=1&state=protected":        "[ehr] &{4 2 ehr}",
		"after=z":                        "[] &{4 4 }",
		"host=d":                         "there is no host d",
		"state=running":                  `unknown state "running"`,
		"guest=[":                        "not a name or pattern",
		"guest=":                         "guest: specify up to 100",
		"limit=-1":                       "limit: specify a number",
		"limit=1e99":                     "limit: specify a number",
		"at_risk=maybe":                  "at_risk: specify true or false",
		strings.Repeat("tag=many&", 101): "tag: specify up to 100",
	} {
		values, _ := url.ParseQuery(query)
		s := fourGuests()
		all := s.Guests
		q, err := ParseStatusQuery(values)
		if err == nil {
			err = q.Select(&s)
		}
		var names []string
		for _, g := range s.Guests {
			names = append(names, g.Name)
		}
		if got := fmt.Sprint(names, s.Page); err == nil && got != want || err != nil && (!errors.Is(err, &Error{Code: CodeInvalid}) || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %s, %v; want %s", query, got, err, want)
		}
		if !slices.EqualFunc(all, fourGuests().Guests, func(a, b Guest) bool { return a.Name == b.Name }) {
			t.Errorf("%s has changed the list that others share", query)
		}
	}
}
