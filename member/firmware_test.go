package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Starting a guest whose host has no firmware for it reports at once which package is needed.
func TestMissingFirmwareIsReportedAtOnce(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	a.cfg.Firmware = config.Firmware{Code: "/nowhere/code.fd", Vars: "/nowhere/vars.fd", SWTPM: "/nowhere/swtpm"}
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	s := spec()
	s.Hosts, s.Kernel, s.Firmware = []string{"a"}, "", raftstate.FirmwareUEFI
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: s}); err != nil {
		t.Fatal(err)
	}
	for _, dry := range []bool{true, false} {
		_, err := a.client.Start(t.Context(), "g", console.StartRequest{DryRun: dry})
		if !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "apt install ovmf") || !strings.Contains(err.Error(), "/nowhere/code.fd") {
			t.Errorf("dry run %v: %v", dry, err)
		}
	}
	if g := a.sees("it is not meant to run", func(*console.Guest) bool { return true }); g.Desired != raftstate.DesiredStopped {
		t.Errorf("%+v", g)
	}

	// And so does who gives it a TPM, which it keeps.
	g, err := a.client.SetHardware(t.Context(), "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{Trust: &raftstate.Trust{TPM: true}}})
	if err != nil || !g.Spec.Trust.TPM || !strings.Contains(strings.Join(g.Warnings, "\n"), "apt install swtpm") {
		t.Errorf("%+v: %v", g, err)
	}
	if _, err := a.client.SetHardware(t.Context(), "g", console.SetHardwareRequest{Reset: true, Hardware: raftstate.Hardware{Trust: &raftstate.Trust{}}}); !isCode(err, console.CodeRefused) {
		t.Errorf("the TPM is taken away: %v", err)
	}
}
