package labels

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
)

func TestWith(t *testing.T) {
	was := Labels{Tags: []string{"db", "prod"}, Note: "ask Ada"}
	var many []string
	for i := range MaxTags - 1 {
		many = append(many, fmt.Sprint("t", i))
	}
	note := func(text string) Change { return Change{Note: &text} }
	for _, c := range []struct {
		change Change
		want   string // the labels, or a part of the error
	}{
		{Change{}, "[db prod] ask Ada"},
		{Change{Add: []string{"ward-3", "db", "a"}}, "[a db prod ward-3] ask Ada"},
		{Change{Remove: []string{"db", "never"}}, "[prod] ask Ada"},
		{Change{Tags: &[]string{"z", "y", "z"}}, "[y z] ask Ada"},
		{Change{Tags: &[]string{}}, "[] ask Ada"},
		{Change{Add: []string{"Prod"}}, `like "prod"`},
		{Change{Remove: []string{"Prod"}}, `like "prod"`},
		{Change{Add: []string{""}}, "a tag is missing"},
		{Change{Add: []string{"a,b"}}, "character 2 is ','"},
		{Change{Add: []string{strings.Repeat("x", 33)}}, "at most 32"},
		{Change{Add: many}, "17 tags; the limit is 16"},
		{Change{Add: many, Remove: []string{"db"}}, "t8 t9] ask Ada"},
		{note("\ufeff one\r\ntwo\r\n"), "[db prod] one\ntwo"},
		{note(strings.Repeat("ä", MaxNoteBytes/2+1)), "2002 bytes; the limit is 2000"},
		{note("\xff"), "not valid UTF-8"},
	} {
		next, err := was.With(c.change)
		got := fmt.Sprint(next.Tags, " ", next.Note)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) || !slices.Equal(was.Tags, []string{"db", "prod"}) {
			t.Errorf("%+v: %q, want %q; the old tags are %v", c.change, got, c.want, was.Tags)
		}
	}
}

func TestALaterGuestOfTheNameHasNone(t *testing.T) {
	d := docstore.Document{Version: 9, Body: json.RawMessage(`{"created":7,"tags":["db"]}`)}
	if own, later := Of(d, 7), Of(d, 8); len(own.Tags) != 1 || len(later.Tags) != 0 {
		t.Errorf("%+v, %+v", own, later)
	}
}

func TestSpaceLimits(t *testing.T) {
	// JSON needs six bytes for some characters.
	worst, _ := json.Marshal(Body{Labels: Labels{Tags: slices.Repeat([]string{strings.Repeat("x", 32)}, MaxTags), Note: strings.Repeat("<", MaxNoteBytes)}})
	if len(worst) > docstore.MaxBodyBytes {
		t.Errorf("labels within the limits have %d bytes", len(worst))
	}
	all := []docstore.Document{{Name: "a", Body: make([]byte, MaxTotalBytes-10)}, {Name: "b", Body: make([]byte, 20)}}
	if CheckSpace(all, "b", 20) != nil || CheckSpace(all, "b", 21) == nil || CheckSpace(all, "c", 1) == nil || CheckSpace(all[:1], "c", 10) != nil {
		t.Error("only what grows beyond the limit is to be refused")
	}
}
