package api

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
)

func TestQuestionsAboutWhatDoesNotExist(t *testing.T) {
	logged := []audit.Event{{Kind: "takeover", Guest: "deleted", Actor: "daemon"}, {Kind: "of-old", Guest: "Former Name"}}
	has := func(f audit.Filter) (bool, error) {
		if slices.ContainsFunc(logged, f.Match) {
			return true, nil
		}
		return false, nil
	}
	exists := func(guest string) bool { return guest == "ehr" }
	for _, c := range []struct {
		name    string
		q       console.EventQuery
		warns   string
		refused string
	}{
		{"all", console.EventQuery{}, "", ""},
		{"a guest that has done nothing yet", console.EventQuery{Guest: "ehr"}, "", ""},
		{"a deleted guest", console.EventQuery{Guest: "deleted"}, "", ""},
		{"one from before there were rules for names", console.EventQuery{Guest: "Former Name"}, "", ""},
		{"a slip of the pen", console.EventQuery{Guest: "her"}, `no guest "her"`, ""},
		{"no name of a guest", console.EventQuery{Guest: "../ehr"}, "", "no guest can have this name"},
		{"a kind that has not happened yet", console.EventQuery{Kinds: []string{"surrender"}}, "", ""},
		{"a kind of an earlier version", console.EventQuery{Kinds: []string{"of-old"}}, "", ""},
		{"lines that were changed", console.EventQuery{Kinds: []string{"damaged"}}, "", ""},
		{"no kind", console.EventQuery{Kinds: []string{"takover"}}, "", `no events of kind "takover"`},
		{"one of two kinds", console.EventQuery{Kinds: []string{"takover", "fault"}}, `no events of kind "takover". The kinds are access, `, ""},
		{"who has done something", console.EventQuery{Actor: "daemon"}, "", ""},
		{"who has not", console.EventQuery{Actor: "jane"}, `no event by "jane"`, ""},
	} {
		warnings, err := checkEventQuery(&c.q, exists, has)
		if got := strings.Join(warnings, "; "); !strings.Contains(got, c.warns) || (got == "") != (c.warns == "") {
			t.Errorf("%s: warnings %q", c.name, got)
		}
		if (err == nil) != (c.refused == "") || err != nil && (!strings.Contains(err.Error(), c.refused) || !errors.Is(err, &console.Error{Code: console.CodeInvalid})) {
			t.Errorf("%s: %v", c.name, err)
		}
	}
}
