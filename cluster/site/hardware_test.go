package site

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestHardwareFollowsTheGuest(t *testing.T) {
	const mib = 1 << 20
	nic := func(last int, bridge string) raftstate.NetSpec {
		return raftstate.NetSpec{MAC: fmt.Sprint("52:54:00:00:00:0", last), Bridge: bridge}
	}
	here := raftstate.Spec{
		Hosts: []string{"s"}, Kernel: "builtin:ledger", MemoryBytes: 32 * mib, CPUs: 1,
		Disks: []raftstate.DiskSpec{{SizeBytes: 16 * mib}, {SizeBytes: 8 * mib}}, Nets: []raftstate.NetSpec{nic(1, "br0"), nic(2, "br1")},
	}
	there := here.Clone()
	there.MemoryBytes, there.CPUs, there.NextDiskID = 64*mib, 2, 6
	there.Disks = []raftstate.DiskSpec{{SizeBytes: 32 * mib, Bus: raftstate.BusNVMe}, {SizeBytes: 4 * mib, ID: 5, Storage: "bulk"}}
	there.Nets = []raftstate.NetSpec{nic(1, "lan"), nic(3, "lan"), nic(4, "dmz")}
	none := func(string) bool { return false }
	if _, err := (Mapping{}).NextHardware(here, there, none); err == nil || !strings.Contains(err.Error(), "new NIC on dmz") {
		t.Errorf("without a mapping: %v", err)
	}
	m, a := Mapping{Bridges: map[string]string{"dmz": "br2"}, Storage: map[string]string{"bulk": "pool"}}, raftstate.Assignment{Mode: raftstate.Stopped, Desired: raftstate.DesiredStopped, Spec: here}
	for round := 0; ; round++ {
		h, err := m.NextHardware(a.Spec, there, none)
		if err == nil && h.IsZero() {
			break
		}
		var refused string
		if a, refused = a.With(h); err != nil || refused != "" || round > 2 {
			t.Fatalf("round %d: %+v: %v %s", round, h, err, refused)
		}
		a.Spec, a.Waiting = a.Next(), raftstate.Hardware{}
	}
	s := a.Spec
	got := fmt.Sprintf("%d %d", s.MemoryBytes/mib, s.CPUs)
	for _, d := range s.Disks {
		got += fmt.Sprintf(" %d:%s:%s", d.SizeBytes/mib, d.Bus, d.Storage)
	}
	for _, n := range s.Nets {
		got += " " + n.MAC[15:] + ":" + n.Bridge
	}
	if want := "64 2 32:nvme: 4::pool 01:br0 03:br0 04:br2"; got != want || s.DiskSerial(1) != there.DiskSerial(1) {
		t.Errorf("got %s, want %s", got, want)
	}
}
