package main

import (
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestAnIncompleteExportFails(t *testing.T) {
	for l, fails := range map[console.HistoryLog]bool{
		{Name: "b", Through: 7}: false,
		{Name: "b", Through: 7, Missing: "it was removed", Copied: true}: false,
		{Name: "b", Missing: "it does not respond"}:                      true,
		{Name: "b", Through: 7, Missing: "the connection broke"}:         true,
	} {
		if err := checkComplete(&console.HistoryEnd{Logs: []console.HistoryLog{{Name: "a"}, l}}, "all.csv"); (err != nil) != fails {
			t.Errorf("%+v: %v", l, err)
		}
	}
}
