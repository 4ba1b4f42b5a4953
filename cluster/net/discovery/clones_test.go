package discovery

import (
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Two machines that run as one member contradict each other without end. Each word must not cost a goroutine that lasts as long as they do.
func TestAMemberIsCheckedOnce(t *testing.T) {
	var c cloneTracker
	if !c.begin("b") || c.begin("b") || !c.begin("w") {
		t.Error("b is checked twice, or w is not")
	}
	if all := c.faults(); len(all) != 0 {
		t.Errorf("nothing is known yet: %v", all)
	}
	c.confirm("b", "b runs twice")
	if all := c.faults(); len(all) != 1 || all[0] != (alarms.Fault{Code: alarms.MemberCloned, Subject: "copy of b", Text: "b runs twice"}) {
		t.Errorf("%v", all)
	}
	c.end("b")
	if all := c.faults(); len(all) != 0 || !c.begin("b") {
		t.Errorf("it is over: %v", all)
	}
}
