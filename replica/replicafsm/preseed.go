package replicafsm

import (
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// WhyNoPreseed returns the reason why the peer may not pre-seed the guest's disks here before a replica move or while the
// guest is stopped, or "" if it may. Two other hosts must hold a running guest, and this process must have no image, because the disks would no longer
// match it if a stream resumed.
func (c *Core) WhyNoPreseed(e Opened) string {
	a, here := c.a, c.self.Host
	switch {
	case !c.hasAssignment || e.Term != a.Term || e.Term != c.Term():
		return fmt.Sprintf("term %d is not the newest that was applied here: try again", e.Term)
	case a.Runs() && (e.Host != e.Primary.Host || e.Primary != a.Primary):
		return fmt.Sprintf("the primary of term %d is %v", a.Term, a.Primary)
	case !a.Runs() && (e.Host != a.CurrentDisk.Host || !a.AwaitsCopy(here)):
		return fmt.Sprintf("no copy from %s to this host has begun in term %d", e.Host, a.Term)
	case e.Replica != c.self:
		return fmt.Sprintf("this is %v", c.self)
	case a.Runs() && (a.Mode != raftstate.Protected || a.Primary.Host == here || a.Replica.Host == here):
		return "the guest is not protected by two other hosts"
	case a.CurrentDisk.Host == here || slices.ContainsFunc(a.Unproven, func(u raftstate.Claim) bool { return u.ProcessID.Host == here }):
		return "this host's disk may be the current one"
	case c.state != Waiting || c.img.touched:
		return "this process has held the guest's memory"
	}
	return ""
}
