package pair

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// What Pollux does about a fault.
const (
	stays      = "Keeps the guest in place"
	goesSolo   = "Continues without the replica"
	switches   = "Switches over"
	failsOver  = "Fails over"
	eitherHost = "Continues on either host alone"
	otherLink  = "Uses the other link"
)

// faultRow is what the manual promises for all combinations of its parts, kinds and places, in every mode.
type faultRow struct {
	parts, kinds, places []string
	response             string
	wait, mirrorWait     float64 // the longest that a client may wait, in seconds; 0: until the fault ends
	slow                 bool    // service may drop below half
}

func of(all ...string) []string { return all }

var faultTable = []faultRow{
	{of(ipc.PartDisk), of(hangs), of(onPrimary), failsOver, 9, 11, true},
	{of(ipc.PartDisk), of(failing), of(onPrimary), failsOver, 0.5, 0.5, false},
	{of(ipc.PartDisk), of(slower, intermittent), of(onPrimary), switches, 2, 2, true},
	{of(ipc.PartDisk), of(slower, intermittent), of(onBoth), stays, 2, 2, true},
	{of(ipc.PartDisk, ipc.PartCPU), of(hangs), of(onBoth), stays, 0, 0, true},
	{of(ipc.PartDisk, ipc.PartJournal, stateDir), of(hangs), of(onReplica), goesSolo, 6, 6, false},
	{of(ipc.PartDisk, ipc.PartJournal, stateDir), of(failing), of(onReplica), goesSolo, 0.5, 0.5, false},
	{of(ipc.PartDisk, ipc.PartJournal, stateDir), of(slower, intermittent), of(onReplica), stays, 4, 4, true},
	{of(ipc.PartJournal, stateDir), of(hangs, slower, intermittent, failing), of(onPrimary), stays, 0.1, 0.1, false},
	{of(ipc.PartCPU), of(hangs), of(onPrimary), failsOver, 0.5, 11, true},
	{of(ipc.PartCPU), of(stallsOnce), of(onPrimary), eitherHost, 0.5, 3.5, false},
	{of(ipc.PartCPU), of(slower, intermittent), of(onPrimary), switches, 0.5, 0.5, true},
	{of(ipc.PartCPU), of(hangs, stallsOnce), of(onReplica), goesSolo, 0.5, 0.5, false},
	{of(ipc.PartCPU), of(slower, intermittent), of(onReplica, onBoth), stays, 0.5, 0.5, true},
	{of(ipc.PartLink), of(hangs), of(onBoth), eitherHost, 0.5, 0.5, false},
	{of(ipc.PartLink), of(oneWay), of(onPrimary, onReplica), eitherHost, 0.5, 0.5, false},
	{of(ipc.PartLink), of(failing), of(onBoth), eitherHost, 6, 6, true},
	{of(ipc.PartLink), of(slower, intermittent), of(onBoth), stays, 0.5, 0.5, true},
	{of(sharedLink), of(failing), of(onReplica), goesSolo, 6, 6, true},
	{of(sharedLink), of(failing), of(onPrimary), eitherHost, 6, 6, true},
	{of(firstLink), of(hangs, slower, intermittent, failing), of(onBoth), otherLink, 0.5, 0.5, true},
	{of(clusterLink), of(hangs, slower, intermittent, failing, oneWay), of(onPrimary, onReplica, onWitness), stays, 0.1, 0.1, false},
	{of(stateDir), of(hangs, slower, intermittent, failing), of(onWitness), stays, 0.1, 0.1, false},
	{of(ipc.PartCPU), of(hangs, slower, intermittent), of(onWitness), stays, 0.1, 0.1, false},
}

func (r faultRow) cells() (all []cell) {
	for _, part := range r.parts {
		for _, kind := range r.kinds {
			for _, place := range r.places {
				c := cell{part, kind, place, 20 * time.Second}
				if kind == hangs && r.response != stays {
					c.lasts = 36 * time.Second // beyond store.DefaultHangLimit
				}
				all = append(all, c)
			}
		}
	}
	return all
}

// onServers runs a script on a guest under load.
func onServers(t *testing.T, s stage, mode raftstate.OutputMode, twoLinks bool, script func(*world)) {
	t.Helper()
	onSeededServers(t, s, 1, mode, twoLinks, script)
}

func onSeededServers(t *testing.T, s stage, seed uint64, mode raftstate.OutputMode, twoLinks bool, script func(*world)) {
	t.Helper()
	s.quiet, s.setUp = true, func(w *world) { w.hardware, w.mode, w.twoLinks = &hardware{}, mode, twoLinks }
	w := s.run(t, seed, []incident{{kind: "script", script: script}}, *trace)
	if w.failed != nil {
		t.Errorf("%s: %s", w.failed.rule, w.failed.what)
	}
	if t.Failed() {
		t.Log(w.traceTail(80))
	}
}

func runFaults(t *testing.T, wanted func(cell, raftstate.OutputMode) bool) {
	t.Helper()
	t.Setenv("TMPDIR", "/dev/shm")
	s := newStage(t)
	for _, r := range faultTable {
		for _, c := range r.cells() {
			for _, mode := range []raftstate.OutputMode{"", raftstate.AlwaysLockstep, raftstate.Mirror} {
				if !wanted(c, mode) {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/%s/%s", c.part, c.kind, c.place, mode.Named()), func(t *testing.T) {
					onServers(t, s, mode, c.part == firstLink, func(w *world) { r.check(t, c, mode, w.observe(c)) })
				})
			}
		}
	}
}

// check adds to the checks of every schedule, which find lost writes, needless reboots and protection that does not return.
func (r faultRow) check(t *testing.T, c cell, mode raftstate.OutputMode, o observation) {
	t.Helper()
	t.Logf("longest wait %v, service %d %%, alarm after %v, %v", o.wait.Round(time.Millisecond), o.service(), o.alarmAfter, o.decisions)
	if o.usual < 1000 || o.epochs < 1000 && !mode.RunsReplica() {
		t.Errorf("the load is only %d replies and %d epochs a second", o.usual, o.epochs)
	}
	limit, restarts := r.wait, 0
	if mode == raftstate.Mirror {
		if limit = r.mirrorWait; r.response == failsOver {
			restarts = 1
		}
	}
	if limit != 0 && o.wait.Seconds() > limit || o.restarts != restarts {
		t.Errorf("a wait of %v and %d restarts, want at most %v s and %d", o.wait, o.restarts, limit, restarts)
	}
	frozen := c.part == ipc.PartCPU && limit == 0 // neither host can raise an alarm; the witness reports the guest as down
	if o.service() < 50 && !r.slow || o.service() < 20 && !frozen && (o.alarmAfter == 0 || o.alarmAfter > 30*time.Second) {
		t.Errorf("replies a second: %v, alarm after %v", o.replies, o.alarmAfter)
	}
	if o.wrongAlarm != "" {
		t.Errorf("an alarm blames a healthy part: %s", o.wrongAlarm)
	}
	if !o.shows(r.response) {
		t.Errorf("decisions: %v, want: %s", o.decisions, r.response)
	}
}

func (o observation) shows(response string) bool {
	failovers, switchovers, solos := o.decisions[raftstate.Promote]+o.decisions[raftstate.Surrender], o.decisions[raftstate.Switchover], o.decisions[raftstate.GoSolo]
	switch response {
	case goesSolo:
		return !o.moved && solos > 0
	case switches:
		return switchovers == 1 && failovers == 0
	case failsOver:
		return switchovers == 0 && failovers == 1
	case eitherHost:
		return switchovers == 0 && failovers+solos > 0
	case otherLink:
		return len(o.decisions) == 0 && o.replies[len(o.replies)-1] > o.usual/2
	}
	return len(o.decisions) == 0
}

func TestFaultTable(t *testing.T) {
	runFaults(t, func(cell, raftstate.OutputMode) bool { return true })
}

// TestFaultSample runs one cell for each mechanism.
func TestFaultSample(t *testing.T) {
	sample := [][3]string{
		{ipc.PartDisk, hangs, onReplica}, {ipc.PartDisk, hangs, onPrimary}, {ipc.PartDisk, slower, onPrimary}, {ipc.PartDisk, slower, onBoth},
		{ipc.PartCPU, intermittent, onPrimary}, {ipc.PartCPU, intermittent, onReplica}, {ipc.PartLink, failing, onBoth}, {firstLink, slower, onBoth},
	}
	runFaults(t, func(c cell, mode raftstate.OutputMode) bool {
		return mode == "" && slices.Contains(sample, [3]string{c.part, c.kind, c.place}) || mode == raftstate.Mirror && c.kind == stallsOnce && c.place == onPrimary
	})
}
