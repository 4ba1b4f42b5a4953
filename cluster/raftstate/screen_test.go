package raftstate

import (
	"slices"
	"strings"
	"testing"
)

func TestAScreenWaitsForAStop(t *testing.T) {
	yes, no := true, false
	a := Assignment{Guest: "g", Mode: Solo, Desired: DesiredRunning, Spec: Spec{Hosts: []string{"a"}, Firmware: FirmwareUEFI, MemoryBytes: 1 << 30, CPUs: 1}}
	with, refused := a.With(Hardware{Screen: &yes})
	if refused != "" || with.Spec.Screen || !slices.Equal(with.PendingChanges(func(uint64) string { return "" }), []string{"a screen"}) {
		t.Fatalf("of a guest that runs: %+v: %s", with, refused)
	}
	if back, _ := with.With(Hardware{Screen: &no}); !back.Waiting.IsZero() {
		t.Errorf("it is taken back: %+v", back.Waiting)
	}
	with.Mode = Stopped
	if with.applyPending(); !with.Spec.Screen || !slices.Equal(with.Spec.HardwareDifferences(a.Spec), []string{"screen"}) {
		t.Errorf("after its stop: %+v", with.Spec)
	}
	a.Spec.Firmware, a.Spec.Kernel = "", "builtin:ledger"
	a.Spec.Screen = true
	if err := a.Spec.Validate(); err == nil || !strings.Contains(err.Error(), "a screen needs firmware") {
		t.Errorf("without firmware: %v", err)
	}
}
