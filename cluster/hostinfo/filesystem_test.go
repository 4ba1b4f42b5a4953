package hostinfo

import (
	"strings"
	"testing"
)

func TestSpaceFaults(t *testing.T) {
	days := func(d float64) *float64 { return &d }
	well := FileSystem{Path: "/srv", For: []string{"guest ehr", "guest lab"}, TotalBytes: 1 << 40, FreeBytes: 100 << 30, Inodes: 1e6, FreeInodes: 1e5}
	for _, c := range []struct {
		name   string
		change func(*FileSystem)
		want   string
	}{
		{"well", func(*FileSystem) {}, ""},
		{"full in a year", func(f *FileSystem) { f.DaysLeft = days(365) }, ""},
		{"full in days", func(f *FileSystem) { f.DaysLeft = days(9.2) }, "/srv (guest ehr, guest lab) will be full in 9 days"},
		{"full in hours", func(f *FileSystem) { f.DaysLeft = days(0.5) }, "in 12 hours"},
		{"full", func(f *FileSystem) { f.FreeBytes, f.DaysLeft = 3<<20, days(0) }, "only 3 MiB are left in /srv"},
		{"small", func(f *FileSystem) {
			f.TotalBytes, f.FreeBytes, f.Inodes, f.FreeInodes = 50<<20, 48<<20, 900, 800
		}, ""},
		{"small and full", func(f *FileSystem) { f.TotalBytes, f.FreeBytes = 50<<20, 2<<20 }, "only 2 MiB are left"},
		{"without inodes", func(f *FileSystem) { f.FreeInodes = 12 }, "only 12 inodes"},
		{"that needs no inodes", func(f *FileSystem) { f.Inodes, f.FreeInodes = 0, 0 }, ""},
	} {
		f := well
		c.change(&f)
		if got := f.Warning(); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: %q", c.name, got)
		}
	}
}
