package cpu

import (
	"strings"
	"testing"
)

// oldSkylake is what the first version that knew of CPU models registered of a host with Linux 5.10: it did not find
// the register XSS, and so started no guest there.
const oldSkylake = "cpu1 vendor=GenuineIntel sig=50654 features=f7fa3203.0f8bfbff.d19f2feb.00000008.bc000400.00000000.00000000.00000000.0000000f.00000121.2c100800.00000100.00000000.00000000.00000000.01003aeb " +
	"xsave=2:100:240,5:40:440,6:200:480,7:400:680,9:8:a80 archcaps=0 bits=46.46.48 caches=11.8.1.40.40.0,12.8.1.40.40.0,23.10.1.400.40.0,33.b.1.9000.40.4 tsc=2992968 events=3 scaling=1 " +
	"msrs=10,34,3a-3b,48,8b,9e,ce,e1,140,174-176,17a-17b,1a0,1fc,200-20f,250,258-259,268-26f,277,2ff,400-407,6e0,4b564d01,4b564d03-4b564d05,c0000081-c0000084,c0000102-c0000103,c0010015,c001011f,c0011029 " +
	"msrlist=0 microcode=0x1 kernel=5.10.0 brand=Intel(R) Xeon(R) Gold 6154 CPU @ 3.00GHz"

// While a cluster is being upgraded, a guest gets a CPU that the host with the older version runs as well: that one
// checks the model before it makes a machine.
func TestHostWithAnOlderVersion(t *testing.T) {
	old, err := ParseHost(oldSkylake)
	if err != nil {
		t.Fatal(err)
	}
	old.Name = "old"
	for _, hosts := range [][]Host{{old}, {old, fixture(t, "skylake-sp")}, {fixture(t, "icelake-sp"), old}} {
		m, err := For(Pair, hosts)
		if err != nil {
			t.Errorf("%s first: %v", hosts[0].Name, err)
			continue
		}
		if m.Features.Has("xsaves") || !m.Features.Has("xsavec") || !m.Features.Has("avx512f") {
			t.Errorf("%s first: the guest sees %s", hosts[0].Name, m.Features)
		}
		if err := old.Check(&m); err != nil {
			t.Errorf("%s first: the older version refuses the CPU: it %v", hosts[0].Name, err)
		}
	}
	// What only the newer one has would be lost there.
	with := fixture(t, "skylake-sp").Model
	if err := old.Check(&with); err == nil || !strings.Contains(err.Error(), "XSS (0xda0)") {
		t.Errorf("a guest with XSAVES: %v", err)
	}
}

// What versions have in common since the first one with CPU models. It may grow only together: an older version refuses
// a state that names a register which is not in its list, and a model with a feature that it does not know. So a new register
// belongs to a new feature, by which hosts with the older version keep it from the guests that they share.
func TestOlderVersionsKnowWhatIsStored(t *testing.T) {
	const registers = "10,34,3a-3b,48,8b,9e,ce,e1,122,140,174-176,17a-17b,1a0,1d9,1fc,200-20f,250,258-259,268-26f,277,2ff,400-407,6e0,da0," +
		"4b564d01,4b564d03-4b564d05,c0000081-c0000084,c0000102-c0000103,c0010015,c001011f,c0011029"
	features := Features{0xf7fa3203, 0x0f8bfbff, 0xfdbf2ffb, 0x1a415f6f, 0xbc816f1c, 0x048c1cb7, 0x00004430, 0x0000003f,
		0x0000000f, 0x006109f1, 0xee500800, 0x00000100, 0x770fd205, 0x78100d67, 0x00000006, 0x01003aeb}
	if lost := features.Without(known); !lost.IsEmpty() {
		t.Errorf("stored models with these features can't be read any more: %#x", lost)
	}
	var old MSRSet
	for _, r := range MSRs {
		if r.Needs != "-" && r.Needs != "" && featureSet(r.Needs).And(features).IsEmpty() {
			continue // older versions never see a guest with it
		}
		old.Add(r.Index)
	}
	if old.String() != registers {
		t.Errorf("older versions know other registers:\n%s\n%s", old, registers)
	}
}

// Linux 4.18 of RHEL 8 advertises registers to guests that KVM does not have (ArchCaps 0x400e6b, with bits 9 to 11),
// and the first version passed that on. Such a guest runs on hosts of both versions, even after a kernel update that
// fixes this.
func TestGuestThatWasShownTooMuch(t *testing.T) {
	const registers = 7 << 9
	old := fixture(t, "icelake-sp")
	shown := old.Model
	shown.ArchCaps |= registers
	if err := old.Check(&shown); err != nil {
		t.Errorf("a host whose kernel does not show that any more: it %v", err)
	}
	facts := Facts{Brand: old.Brand, ArchCaps: shown.ArchCaps, TSCKHz: old.TSCKHz, Events: old.Events, MSRs: old.MSRs}
	host, err := FromLeaves(old.Leaves(0, 1), facts)
	if err != nil {
		t.Fatal(err)
	}
	registered, err := ParseHost(host.Text())
	if err != nil {
		t.Fatal(err)
	}
	if missing := shown.ArchCaps &^ registered.ArchCaps; missing != 0 {
		t.Errorf("hosts with the first version consider an upgraded one unfit: it does not report %#x", missing)
	}
	m, err := For(Pair, []Host{registered})
	if err != nil {
		t.Fatal(err)
	}
	if m.ArchCaps&registers != 0 || m.ArchCaps == 0 {
		t.Errorf("a new guest is shown ARCH_CAPABILITIES %#x", m.ArchCaps)
	}
}
