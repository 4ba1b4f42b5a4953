package dataplane

import (
	"reflect"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

func TestSwitchFramesAreReported(t *testing.T) {
	var s switchFrames
	var noted []ipc.SwitchFrames
	sent := []uint64{0, 0}
	poll := func(at time.Duration) []ipc.SwitchFrames {
		return s.sample(at, 2, func(i int) (uint64, string) { return sent[i], "spanning tree" }, func(f ipc.SwitchFrames) { noted = append(noted, f) })
	}
	if got := poll(time.Hour); got != nil {
		t.Errorf("reported for a quiet guest: %v", got)
	}
	sent[1] = 3
	want := []ipc.SwitchFrames{{Card: 1, Frames: 3, Protocol: "spanning tree"}}
	if got := poll(time.Hour + time.Second); !reflect.DeepEqual(got, want) || !reflect.DeepEqual(noted, want) {
		t.Errorf("reported %v, noted %v", got, noted)
	}
	sent[1] = 4
	if got := poll(time.Hour + time.Minute); len(got) != 1 || got[0].Frames != 4 || len(noted) != 1 {
		t.Errorf("reported %v, noted %v", got, noted)
	}
	if got := poll(time.Hour + time.Minute + switchFramesReportTime); got != nil {
		t.Errorf("reported forever: %v", got)
	}
	sent[1] = 5
	if got := poll(3 * time.Hour); len(got) != 1 || len(noted) != 1 {
		t.Errorf("reported %v, noted %v", got, noted)
	}
}
