package replicafsm

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestRefusesPreseed(t *testing.T) {
	a, b, c := raftstate.ProcessID{Host: "a", Incarnation: 1}, raftstate.ProcessID{Host: "b", Incarnation: 1}, raftstate.ProcessID{Host: "c", Incarnation: 1}
	for name, test := range map[string]struct {
		change func(*Core, *Opened)
		want   string
	}{
		"two others hold the guest":   {func(*Core, *Opened) {}, ""},
		"a primary of another term":   {func(_ *Core, e *Opened) { e.Term-- }, "not the newest"},
		"this host's log is behind":   {func(c *Core, _ *Opened) { c.reportedTerm++ }, "not the newest"},
		"another host's certificate":  {func(_ *Core, e *Opened) { e.Host = "b" }, "the primary of"},
		"the replica calls":           {func(_ *Core, e *Opened) { e.Host, e.Primary = "b", b }, "the primary of"},
		"for an earlier process":      {func(_ *Core, e *Opened) { e.Replica.Incarnation++ }, "this is"},
		"the guest is alone":          {func(c *Core, _ *Opened) { c.a.Mode = raftstate.Solo }, "two other hosts"},
		"this host has the replica":   {func(c *Core, _ *Opened) { c.a.Replica.Host = "c" }, "two other hosts"},
		"it has the current disk":     {func(c *Core, _ *Opened) { c.a.CurrentDisk.Host = "c" }, "current"},
		"it may have a newer one":     {func(k *Core, _ *Opened) { k.a.Unproven = []raftstate.Claim{{ProcessID: c}} }, "current"},
		"an image that could resume":  {func(c *Core, _ *Opened) { c.img.touched = true }, "memory"},
		"the process is about to end": {func(c *Core, _ *Opened) { c.state = Ended }, "memory"},
	} {
		core, e := New("g", c), Opened{Host: "a", Term: 3, Primary: a, Replica: c}
		core.Step(Applied{raftstate.Assignment{Guest: "g", Term: 3, Mode: raftstate.Protected, Primary: a, Replica: b, CurrentDisk: raftstate.DiskCopy{Host: "a"}}})
		test.change(core, &e)
		if why := core.WhyNoPreseed(e); (why == "") != (test.want == "") || !strings.Contains(why, test.want) {
			t.Errorf("%s: %q", name, why)
		}
	}
}
