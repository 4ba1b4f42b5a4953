package config

import (
	"strings"
	"testing"
)

func TestPlacement(t *testing.T) {
	for total, want := range map[uint64]uint64{256 << 30: 240 << 30, 8 << 30: 7 << 30, 1 << 30: 512 << 20, 0: 0} {
		if got := (Placement{}).Memory(total); got != want {
			t.Errorf("of %d MiB guests get %d", total>>20, got>>20)
		}
	}
	for want, p := range map[string]Placement{
		"":                     {Room: "north", Labels: []string{"ssd"}, MemoryMiB: 1024},
		"placement.room":       {Room: "North Wing"},
		"placement.labels":     {Labels: []string{""}},
		"the limit is 32":      {Labels: make([]string, 33)},
		"placement.memory_mib": {MemoryMiB: 256 << 30}, // bytes
	} {
		if err := p.validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", p, err)
		}
	}
}
