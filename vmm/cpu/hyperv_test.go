package cpu

import (
	"errors"
	"strings"
	"testing"
)

func TestModelForWindows(t *testing.T) {
	for _, name := range []string{"skylake-sp", "zen2"} {
		host := fixture(t, name)
		m, err := Choose(Pair, true, []Host{host})
		if err != nil {
			t.Fatal(err)
		}
		if again, err := ParseModel(m.Text()); err != nil || !again.HyperV || again.Digest() != m.Digest() {
			t.Errorf("%s: %q is read as %+v, %v", name, m.Text(), again, err)
		}
		if strings.HasPrefix(m.Text(), textVersion+" ") {
			t.Errorf("%s: earlier versions would take %q for a model of theirs", name, m.Text())
		}
		if m.Features.Has("xsavec") != m.Features.Has("xsaves") || m.Features.Has("kvm_pv_eoi") {
			t.Errorf("%s: the guest sees %s", name, m.Features)
		}
		var hypervisor []string
		for _, l := range m.Leaves(0, 2) {
			switch {
			case l.Function == 0x4000_0001:
				hypervisor = append(hypervisor, registersText(l.EAX))
			case l.Function&^0xff00 == 0x4000_0000: // where guests probe for one
				hypervisor = append(hypervisor, registersText(l.EBX, l.ECX, l.EDX))
			}
		}
		if got := strings.Join(hypervisor, ", "); got != "Microsoft Hv, Hv#1" {
			t.Errorf("%s: the guest finds %q", name, got)
		}
	}
}

// A host advertises the interface in a form that earlier versions can parse, and a host of such a version is rejected
// with an explanation.
func TestHyperVAndOlderVersions(t *testing.T) {
	old, err := ParseHost(oldSkylake)
	if err != nil {
		t.Fatal(err)
	}
	old.Name = "old"
	host := fixture(t, "skylake-sp")
	if !host.OffersHyperV() || !strings.HasPrefix(host.Text(), textVersion+" ") || strings.Count(host.Text(), "=") != strings.Count(oldSkylake, "=") {
		t.Errorf("earlier versions can't read %q", host.Text())
	}
	if _, err := Choose(Pair, true, []Host{host, old}); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "old does not offer Hyper-V's interface") {
		t.Errorf("a guest for Windows on both: %v", err)
	}
	if _, err := ParseHost(hyperVVersion + strings.TrimPrefix(oldSkylake, textVersion)); err == nil {
		t.Error("a host is taken for a guest's model")
	}
}
