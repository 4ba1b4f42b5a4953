package surface

import (
	"strings"
	"testing"
)

func TestBrokenKeys(t *testing.T) {
	const released = "@cli a.Guest a.Guest;a.Guest disks []a.Disk;a.Disk size number;a.Disk base a.Disk optional"
	lines := func(s string) []string { return strings.Split(strings.ReplaceAll(s, " ", "\t"), ";") }
	for _, c := range []struct{ from, to, want string }{
		{"a.", "b.", ""},
		{" optional", "", ""},
		{"size number", "size number;a.Disk bus string", ""},
		{"size", "bytes", "cli a.Guest.disks[].size is gone"},
		{"number", "string", "cli a.Guest.disks[].size was number and is string"},
		{"number", "number optional", "cli a.Guest.disks[].size has become optional"},
		{"[]", "{}", "cli a.Guest.disks was []a.Disk and is {}a.Disk"},
		{"@cli a.Guest a.Guest", "@cli a.Disk a.Disk", "cli a.Guest is gone"},
	} {
		if got := strings.Join(BrokenKeys(lines(released), lines(strings.ReplaceAll(released, c.from, c.to))), "; "); got != c.want {
			t.Errorf("%q becomes %q: %q, want %q", c.from, c.to, got, c.want)
		}
	}
}
