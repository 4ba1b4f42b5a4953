package api

import (
	"fmt"
	"strings"
	"testing"
)

func TestWaves(t *testing.T) {
	after := map[string][]string{"app": {"db", "cache"}, "db": {"directory"}, "web": {"app"}, "egg": {"hen"}, "hen": {"egg"}}
	for guests, want := range map[string]string{
		"app db directory other web": "[[directory other] [db] [app] [web]]",
		"directory web":              "[[directory] [web]]", // by way of two that are not chosen
		"app other":                  "[[app other]]",
		"egg hen":                    "[[hen] [egg]]",
	} {
		if got := fmt.Sprint(waves(strings.Fields(guests), func(name string) []string { return after[name] })); got != want {
			t.Errorf("%s: %s, want %s", guests, got, want)
		}
	}
}
