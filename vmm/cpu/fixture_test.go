package cpu

import (
	"os"
	"strings"
	"testing"
)

// fixtures are the hosts of testdata/hosts.txt, the oldest CPU of each vendor first.
var fixtures = []string{"sandybridge", "skylake-sp", "icelake-sp", "zen2", "zen3", "zen4"}

// fixture returns one of them. Package profile derived them from what CPUs report and what kernels make of it.
func fixture(t testing.TB, name string) Host {
	t.Helper()
	b, err := os.ReadFile("testdata/hosts.txt")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(string(b), "\n") {
		text, ok := strings.CutPrefix(line, name+" ")
		if !ok {
			continue
		}
		h, err := ParseHost(text)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		h.Name = name
		return h
	}
	t.Fatalf("there is no host %s", name)
	return Host{}
}

func hosts(t testing.TB, names ...string) []Host {
	var list []Host
	for _, n := range names {
		list = append(list, fixture(t, n))
	}
	return list
}
