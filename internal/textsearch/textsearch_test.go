package textsearch

import (
	"slices"
	"strings"
	"testing"
)

func TestSearch(t *testing.T) {
	doc := func(title, body string) Document { return Document{{title, 4}, {body, 1}} }
	x := New([]Document{
		doc("Backups", "Create one before you restore a guest."),
		doc("Restoring", "Choose a backup."),
		doc("Space", "A full copy needs another disk."),
		doc("Space", "Another copy needs a full disk."),
		doc("", ""),
		doc("Power off", "Set api_address to port 7702."),
	}, "guest vm")
	for query, want := range map[string][]int{
		"RESTORED":            {1, 0}, // stemmed, and the title wins
		"how do I restore it": {1, 0},
		"vm":                  {0},
		"disk is full":        {3, 2},
		"space":               {2, 3},
		"off":                 {5},
		"--api-address=:7702": {5},
		"backup zebra":        {0, 1},
		"":                    nil,
		"the of a":            nil,
		"\xff(*[ 日本":          nil,

		strings.Repeat(" ", MaxQueryBytes) + "backup":            nil,
		"a0 a1 a2 a3 a4 a5 a6 a7 a8 a9 b0 b1 b2 b3 b4 b5 backup": nil,
	} {
		var got []int
		for _, h := range x.Search(query) {
			got = append(got, h.Doc)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q finds %v, want %v", query, got, want)
		}
	}
	if got := x.Search("backup backups zebra")[0].Coverage; got != 0.5 {
		t.Errorf("coverage is %v, want 0.5", got)
	}
	if hits := New(nil).Search("backup"); hits != nil {
		t.Errorf("an empty index finds %v", hits)
	}
}
