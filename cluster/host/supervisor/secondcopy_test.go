package supervisor

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/raftstatetest"
)

func TestAStalledCopyNamesItsCause(t *testing.T) {
	h, _ := newHost(t)
	stopped := raftstatetest.Guest(func(a *raftstate.Assignment) {
		a.Mode, a.Desired, a.Term = raftstate.Stopped, raftstate.DesiredStopped, 5
		a.CurrentDisk = raftstate.DiskCopy{Host: "a", Term: 3}
	})
	for _, c := range []struct {
		processes     []reconcile.Process
		failure, want string
	}{
		{nil, "swtpm is not installed", "swtpm is not installed"},
		{[]reconcile.Process{{}}, "", "the process that sends the disks has not started"},
		{[]reconcile.Process{{Ready: true, Pairs: true}}, "an earlier failure", "b has not accepted the disks"},
	} {
		k := newSupervisor(h, stopped.Guest)
		k.starts.failed(time.Now(), c.failure)
		k.copy.progressAt = time.Now().Add(-2 * copyTimeout)
		k.copyTurn(reconcile.View{
			Host: "a", Guest: stopped, Exists: true, Disk: reconcile.Disk{State: "current", Term: 3},
			Pair: reconcile.Pair{Source: "a", Target: "b"}, Processes: c.processes,
		}, nil)
		if note, _ := k.Note(); !strings.HasSuffix(note, c.want) {
			t.Errorf("the note is %q, want the cause %q", note, c.want)
		}
	}
}
