package alertpolicy

import (
	"slices"
	"testing"
)

func TestLine(t *testing.T) {
	alive, overseers := []string{"a", "w", "x", "y"}, []string{"a", "gone", "w"}
	failed := Record{}.Failed("a", 1, "no").Failed("w", 2, "no")
	for what, c := range map[string]struct {
		overseers []string
		r         Record
		want      []string
	}{
		"a small cluster":          {nil, Record{By: "x"}, alive},
		"a large one":              {overseers, Record{}, []string{"a", "w"}},
		"one overseer has failed":  {overseers, Record{}.Failed("a", 1, "no"), []string{"a", "w"}},
		"all of them have":         {overseers, failed, alive},
		"another one gets through": {overseers, failed.Delivered("y", 3), []string{"a", "w", "y"}},
		"no overseer is there":     {[]string{"gone"}, Record{}, alive},
	} {
		if got := Candidates(alive, c.overseers, c.r); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
}
