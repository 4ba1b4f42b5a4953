package member

import (
	"runtime"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
)

// requireError fails the test unless an operation has failed with the given code and a message that contains all of
// wantTexts.
func requireError(t *testing.T, what string, err error, code console.Code, wantTexts ...string) {
	t.Helper()
	if !isCode(err, code) {
		t.Errorf("%s: %v", what, err)
		return
	}
	for _, w := range wantTexts {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%s: %q has no %q", what, err, w)
		}
	}
}

// What no host can provide is refused when it is requested, and what prevents a guest's start is reported as soon as
// its host knows it.
func TestOperationsThatCanOnlyFail(t *testing.T) {
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	uplinktest.Must(t, netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	a, b, w := trio(t)
	ctx := t.Context()
	for _, m := range []*machine{a, b} {
		m.stop()
		m.cfg.Bridges = map[string]string{"lan": "br-" + m.cfg.Name}
		m.start()
		m.catchesUp()
	}
	for _, m := range []*machine{a, b, w} {
		m.counts(3)
	}
	with := func(change func(*raftstate.Spec)) raftstate.Spec {
		s := spec()
		change(&s)
		return s
	}
	lan := with(func(s *raftstate.Spec) { s.Nets = []raftstate.NetSpec{{MAC: "52:54:00:00:00:01", Bridge: "lan"}} })
	for _, dry := range []bool{true, false} {
		for what, try := range map[string]struct {
			spec      raftstate.Spec
			code      console.Code
			wantTexts []string
		}{
			"a bridge that no host has": {lan, console.CodeRefused, []string{`a: NIC 0: this host has no bridge "br-a"`, `b: NIC 0: this host has no bridge "br-b"`, "ip link add"}},
			"too much memory":           {with(func(s *raftstate.Spec) { s.MemoryBytes = raftstate.MaxMemoryBytes }), console.CodeRefused, []string{"a and b: the guest needs 4 TiB of memory, but this host has "}},
			"an unknown host":           {with(func(s *raftstate.Spec) { s.Hosts[1] = "z" }), console.CodeInvalid, []string{`"z" is not a host of this cluster`, "a and b"}},
			"a witness":                 {with(func(s *raftstate.Spec) { s.Hosts[1] = "w" }), console.CodeInvalid, []string{`"w" is a witness, not a host`, "witness"}},
		} {
			_, err := w.client.Create(ctx, console.CreateRequest{Name: "g", Spec: try.spec, DryRun: dry})
			requireError(t, what, err, try.code, try.wantTexts...)
		}
	}
	many := with(func(s *raftstate.Spec) { s.CPUs = raftstate.MaxCPUs })
	if g, err := a.client.Create(ctx, console.CreateRequest{Name: "many", Spec: many, DryRun: true}); err != nil || runtime.NumCPU() < raftstate.MaxCPUs && !strings.Contains(strings.Join(g.Warnings, "\n"), "a and b: the guest has 64 vCPUs") {
		t.Errorf("many CPUs: %+v %v", g, err)
	}

	// One of two hosts has the bridge: the guest runs there, and the caller is warned that it is not protected.
	uplinktest.Bridge(t, "br-a")
	lan.Hosts = []string{"b", "a"}
	_, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: lan, Start: true})
	requireError(t, "a start without a bridge", err, console.CodeRefused, "b would start the guest, but can't: ", `"br-b"`)
	g, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: lan})
	if err != nil || len(g.Warnings) != 1 || !strings.Contains(g.Warnings[0], "is unprotected until this is fixed: b: ") {
		t.Fatalf("%+v %v", g, err)
	}
	start := func() error {
		_, err := w.client.Start(ctx, "g", console.StartRequest{})
		return err
	}
	if g, err := w.client.Start(ctx, "g", console.StartRequest{DryRun: true}); err != nil || len(g.Warnings) != 1 || !strings.Contains(g.Warnings[0], `no bridge "br-b"`) {
		t.Errorf("a dry run of the start: %+v %v", g, err)
	}
	err = start()
	requireError(t, "start", err, console.CodeTimeout, "the start is recorded", `b: NIC 0: this host has no bridge "br-b"`)
	uplinktest.Bridge(t, "br-b")
	if err := start(); err != nil {
		t.Errorf("once there is a bridge: %v", err)
	}
	a.sees("protected", protectedBy("b", "a"))
	a.stops()

	// An increase in memory is checked like the memory of a new guest.
	for _, dry := range []bool{true, false} {
		_, err := a.client.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{MemoryBytes: raftstate.MaxMemoryBytes}, DryRun: dry})
		requireError(t, "guest set", err, console.CodeRefused, "a", "4 TiB of memory, but this host has ")
	}
	if g, err := a.client.SetHardware(ctx, "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{CPUs: raftstate.MaxCPUs}}); err != nil || runtime.NumCPU() < raftstate.MaxCPUs && len(g.Warnings) != 1 || g.Spec.CPUs != raftstate.MaxCPUs {
		t.Errorf("more CPUs than there are: %+v %v", g, err)
	}
	a.deletes()

	// A process that exits as soon as it is started reports why.
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: with(func(s *raftstate.Spec) { s.Cmdline = "broken" })}); err != nil {
		t.Fatal(err)
	}
	err = start()
	requireError(t, "a process that ends", err, console.CodeTimeout, "a: the guest's kernel is no kernel")
}
