package admission

import (
	"strings"
	"testing"
)

func TestCapacityForACopy(t *testing.T) {
	source := capacity{Disks: []diskCapacity{{Bytes: 10 * gib}, {Bytes: 2 * gib}}, MemoryBytes: 4 * gib}
	for _, c := range []struct {
		name string
		host capacity
		want string // what is missing
	}{
		{"capacity for all", capacity{Disks: make([]diskCapacity, 2), FreeBytes: 12 * gib, AvailableBytes: 4 * gib}, ""},
		{"too little on the disk", capacity{Disks: make([]diskCapacity, 2), FreeBytes: 11 * gib, AvailableBytes: 4 * gib, StateDir: "/s"}, "need 12288 MiB more, but 11264 are left in /s"},
		{"an old copy is there", capacity{Disks: []diskCapacity{{Bytes: 9 * gib}, {Bytes: 3 * gib}}, FreeBytes: gib, AvailableBytes: 4 * gib}, ""},
		{"a device of its own", capacity{Disks: []diskCapacity{{Device: true}, {}}, FreeBytes: 2 * gib, AvailableBytes: 4 * gib}, ""},
		{"too little memory", capacity{Disks: make([]diskCapacity, 2), FreeBytes: 12 * gib, AvailableBytes: 3 * gib}, "needs 4096 MiB of memory, but 3072 are available"},
		{"it holds a copy", capacity{Disks: make([]diskCapacity, 2), FreeBytes: 12 * gib, AvailableBytes: gib, MemoryBytes: 3 * gib}, ""},
		{"its memory is not known", capacity{Disks: make([]diskCapacity, 2), FreeBytes: 12 * gib}, ""},
	} {
		if got := strings.Join(c.host.shortages(source), "; "); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}

func TestOneDeviceOnTwoHosts(t *testing.T) {
	if got := sameDevice("a", []string{"", "wwid naa.1"}, "b", []string{"wwid naa.1", ""}); !strings.Contains(got, "disk 1 of the guest is on the same device on a and on b") {
		t.Errorf("%q", got)
	}
	for _, there := range [][]string{nil, {"", ""}, {"", "wwid naa.2"}} {
		if got := sameDevice("a", []string{"", "wwid naa.1"}, "b", there); got != "" {
			t.Errorf("%q and %q", there, got)
		}
	}
}
