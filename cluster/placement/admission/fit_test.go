package admission

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

const gib = 1 << 30

func TestWhatAHostHasForANewGuest(t *testing.T) {
	host := capacity{
		TotalBytes: 8 * gib, AvailableBytes: 4 * gib, CPUs: 4, FreeBytes: 50 * gib, StateDir: "/s",
		Disks: make([]diskCapacity, 2), Lacks: []string{"card", "kernel"}, Nets: []string{"card"},
	}
	disks := func(gibs ...uint64) (all []raftstate.DiskSpec) {
		for _, n := range gibs {
			all = append(all, raftstate.DiskSpec{SizeBytes: n * gib})
		}
		return all
	}
	readOnly := disks(200)
	readOnly[0].ReadOnly = true
	device := host
	device.Disks = []diskCapacity{{Device: true}, {}}
	image := host
	image.Disks = []diskCapacity{{Bytes: 30 * gib}, {}}
	unknown := capacity{Disks: make([]diskCapacity, 2)}
	for _, c := range []struct {
		name         string
		host         capacity
		spec         raftstate.Spec
		never, tight string
	}{
		{"it has all", host, raftstate.Spec{MemoryBytes: 4 * gib, CPUs: 4, Disks: disks(20, 30)}, "", ""},
		{"is overcommitted", host, raftstate.Spec{MemoryBytes: 64 * gib}, "64 GiB of memory, but this host has 8 GiB", ""},
		{"more memory than is left", host, raftstate.Spec{MemoryBytes: 5 * gib}, "", "5 GiB of memory, but 4 GiB are available now"},
		{"more vCPUs", host, raftstate.Spec{CPUs: 8}, "", "8 vCPUs, but this host has 4"},
		{"disks that could never be full", host, raftstate.Spec{Disks: disks(60, 60)}, "", "120 GiB, but 50 GiB are left in /s"},
		{"disks that don't fit now", host, raftstate.Spec{Disks: disks(60)}, "", "60 GiB, but 50 GiB are left in /s"},
		{"an existing image already takes space", image, raftstate.Spec{Disks: disks(60)}, "", ""},
		{"a device needs no space", device, raftstate.Spec{Disks: disks(4000)}, "", ""},
		{"a read-only disk is there or not", host, raftstate.Spec{Disks: readOnly}, "", ""},
		{"nothing is known", unknown, raftstate.Spec{MemoryBytes: 64 * gib, CPUs: 64, Disks: disks(4000)}, "", ""},
	} {
		never, tight := c.host.checkSize(c.spec)
		for what, p := range map[string]struct{ got, want string }{"never": {strings.Join(never, "; "), c.never}, "tight": {strings.Join(tight, "; "), c.tight}} {
			if !strings.Contains(p.got, p.want) || (p.got == "") != (p.want == "") {
				t.Errorf("%s: %s: %q", c.name, what, p.got)
			}
		}
	}
	if f := host.fits(raftstate.Spec{}); strings.Join(f.blockers, "") != "card" || strings.Join(f.pending, "") != "kernel" {
		t.Errorf("%+v", f)
	}
}

func TestWhichOperationsAreRefused(t *testing.T) {
	well, noBridge, noKernel, slow := fit{}, fit{blockers: []string{"no bridge"}}, fit{pending: []string{"no kernel"}}, fit{warnings: []string{"slow"}}
	for _, c := range []struct {
		name    string
		fits    []fit
		starts  string
		refused string
		warns   []string
	}{
		{"all is well", []fit{well, well}, "a", "", nil},
		{"no host has the bridge", []fit{noBridge, noBridge}, "", "a and b: no bridge", nil},
		{"its only host has not", []fit{noBridge}, "", "a: no bridge", nil},
		{"each lacks something else", []fit{noBridge, {blockers: []string{"no memory"}}}, "", "a: no bridge\nb: no memory", nil},
		{"one of two has it", []fit{well, noBridge}, "a", "", []string{"is unprotected until this is fixed: b: no bridge"}},
		{"two of three have it", []fit{well, well, noBridge}, "a", "", []string{"c: no bridge"}},
		{"the one that starts it has not", []fit{noBridge, well}, "a", "a would start the guest, but can't: no bridge", nil},
		{"it is not to start yet", []fit{noBridge, well}, "", "", []string{"is unprotected until this is fixed: a: no bridge"}},
		{"files come later", []fit{noKernel, noKernel}, "", "", []string{"before the guest runs there: a and b: no kernel"}},
		{"also where it is to start at once", []fit{noKernel, well}, "a", "", []string{"before the guest runs there: a: no kernel"}},
		{"it will be slow", []fit{slow, slow}, "a", "", []string{"a and b: slow"}},
	} {
		warnings, refused := combineFits([]string{"a", "b", "c"}[:len(c.fits)], c.fits, c.starts)
		if !strings.HasPrefix(refused, c.refused) || (refused == "") != (c.refused == "") || len(warnings) != len(c.warns) {
			t.Errorf("%s: refused %q, warnings %q", c.name, refused, warnings)
			continue
		}
		for i, w := range c.warns {
			if !strings.HasSuffix(warnings[i], w) {
				t.Errorf("%s: %q", c.name, warnings[i])
			}
		}
	}
}
