package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

func TestBIOSGuest(t *testing.T) {
	t.Parallel()
	a := newMachine(t, "a")
	a.cfg.Firmware.BIOS = "/nowhere/bios.bin"
	if _, err := Init(a.cfg); err != nil {
		t.Fatal(err)
	}
	a.start()
	a.catchesUp()
	ctx, s := t.Context(), spec()
	s.Hosts, s.Kernel, s.Firmware = []string{"a"}, "", raftstate.FirmwareBIOS
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: s}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.Start(ctx, "g", console.StartRequest{}); !isCode(err, console.CodeRefused) || !strings.Contains(err.Error(), "apt install seabios") {
		t.Errorf("a start without SeaBIOS: %v", err)
	}
	if _, err := a.client.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{Trust: &raftstate.Trust{TPM: true}}}); !isCode(err, console.CodeRefused) {
		t.Errorf("adding a TPM: %v", err)
	}
}
