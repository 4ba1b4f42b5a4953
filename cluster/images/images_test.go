package images

import (
	"slices"
	"strings"
	"testing"
)

func TestNew(t *testing.T) {
	sum := strings.Repeat("aB", 32)
	for _, c := range []struct {
		name string
		size int64
		sum  string
		want string // in the error
	}{
		{"Win11_24H2+x64.ISO", 32 << 30, " " + sum + "\n", ""},
		{"a.iso", 32<<30 + 1, "", "the limit is 32"},
		{"a.OVA", 4 << 40, sum, ""},
		{"a.raw.xz", 1, sum, ""},
		{"a.iso.xz", 1, "", "must end in"},
		{"a.vhdx", 4<<40 + 1, "", "the limit is 4"},
		{"a.iso", 0, "", "empty"},
		{"a.iso", -1, "", "unknown"},
		{"a.iso", 1, sum[:32], "64 hexadecimal digits"},
		{"a.exe", 1, "", "must end in .iso"},
		{"Debian 12 (1).iso", 1, "", "a space"},
		{"../a.iso", 1, "", "begins with"},
		{"-a.iso", 1, "", "begins with"},
		{"a/b.iso", 1, "", "character 2"},
		{"", 1, "", "missing"},
		{strings.Repeat("a", 125) + ".iso", 1, "", "at most 128"},
	} {
		i, err := New(c.name, c.size, c.sum)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) || err == nil && i.SHA256 != strings.ToLower(sum) {
			t.Errorf("%q: %+v, %v", c.name, i, err)
		}
	}
}

func TestSpares(t *testing.T) {
	for _, c := range []struct{ name, holders, hosts, down, want string }{
		{"a pair", "a", "a b", "", "b"},
		{"enough copies", "a b", "a b c", "", ""},
		{"a holder is down", "a b", "a b c", "b", ""},
		{"a holder was removed", "a b", "a c", "", "c"},
		{"a candidate is down", "a", "a b c", "b", "c"},
		{"no candidate", "a", "a b", "b", ""},
		{"no source", "a", "b c", "", ""},
	} {
		i := Image{Kind: ISO, Hosts: strings.Fields(c.holders)}
		if got := i.Spares(strings.Fields(c.hosts), func(h string) bool { return h != c.down }); !slices.Equal(got, strings.Fields(c.want)) {
			t.Errorf("%s: %v", c.name, got)
		}
	}
}
