package main

import (
	"slices"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tests/lab/loads"
)

func TestUsage(t *testing.T) {
	load := loads.Options{Transactions: 1, Images: 1, Side: 1}
	good := options{Options: load, requests: 2000, runs: 3}
	for _, test := range []struct {
		what   string
		o      options
		output string
		names  []string
	}{
		{"an unknown system", good, "table", []string{"colo", "xen"}},
		{"COLO with a disk", options{Options: load, server: loads.Postgres, disk: true, requests: 2000, runs: 3}, "table", []string{"colo"}},
		{"no run", options{Options: load, requests: 2000}, "table", nil},
		{"too few requests", options{Options: load, requests: 3, runs: 1}, "json", nil},
		{"no image", options{requests: 2000, runs: 3}, "table", nil},
		{"an unknown format", good, "yaml", nil},
	} {
		if code, err := run(t.Context(), test.o, test.output, test.names); code != 2 || err == nil {
			t.Errorf("%s: %d, %v", test.what, code, err)
		}
	}
}

func TestModes(t *testing.T) {
	var o options
	if err := o.setModes("always-lockstep,lockstep"); err != nil || !slices.Equal(o.modes, []raftstate.OutputMode{raftstate.AlwaysLockstep, raftstate.Lockstep}) {
		t.Errorf("two modes: %v, %v", o.modes, err)
	}
	if err := o.setModes(""); err != nil || len(o.modes) != 0 {
		t.Errorf("no mode: %v, %v", o.modes, err)
	}
	if o.setModes("colo") == nil {
		t.Error("an unknown mode is accepted")
	}
}

func TestMedian(t *testing.T) {
	for want, values := range map[float64][]float64{7: {7}, 2: {90, 1, 2}, 3: {4, 90, 1, 2}} {
		if got := loads.Median(values); got != want {
			t.Errorf("median(%v) = %v, want %v", values, got, want)
		}
	}
}
