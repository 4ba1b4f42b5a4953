package cosign

import (
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit/seal"
)

// In a large cluster some members keep all logs. The others copy nothing, have their own cosigned all the same, and can make an archive of all.
func TestSomeKeepAllLogs(t *testing.T) {
	c := newCluster(t)
	c.overseers = []string{"a", "w"}
	c.refuses = func(from, to, what string) bool {
		if what == HeadsCall && from == "y" && to == "x" {
			t.Error("y asks x, and neither keeps the other's logs")
		}
		return false
	}
	a, w, x, y := c.add("a").start(), c.add("w").start(), c.add("x").start(), c.add("y").start()
	x.recordOperation("jane")
	y.recordOperation("otto")
	for _, overseer := range []*machine{a, w} {
		for _, m := range []*machine{x, y} {
			c.eventually(m.name+" has the cosignature of "+overseer.name, func() bool {
				return slices.ContainsFunc(m.Status().Logs, func(l LogStatus) bool {
					return l.Head.Log.Kind == seal.Events && l.Cosigned == l.Head.Size && l.Head.Size > 0 &&
						slices.ContainsFunc(l.Cosigners, func(o seal.Cosigner) bool { return o.Key == overseer.key.Key })
				})
			})
		}
		c.eventually(overseer.name+" keeps all logs", func() bool { return len(overseer.Copied()) == 3 })
	}
	if len(x.Caveats()) != 1 {
		t.Errorf("a member without copies does not report that: %q", x.Caveats())
	}
	if copied := slices.Concat(x.Copied(), y.Copied()); len(copied) > 0 {
		t.Errorf("x and y have copies of %v", copied)
	}
	if _, events := x.proven(keysOf(a, w, x, y)); !strings.Contains(events, "jane") || !strings.Contains(events, "otto") {
		t.Errorf("the archive of x has only %s", events)
	}
}

// Copied are the other members of whose event logs it has a copy.
func (m *machine) Copied() (members []string) {
	for _, c := range m.Copies(seal.Events) {
		if c.Member != m.name {
			members = append(members, c.Member)
		}
	}
	return members
}
