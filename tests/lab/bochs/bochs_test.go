package bochs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// A machine on a network has a clock that waits for the others; one that is alone, or whose clock counts, has not.
func TestBochsClock(t *testing.T) {
	dir := t.TempDir()
	b := Bochs{Bochs: artifacts.Bochs{BIOS: "/bios"}, Model: "tigerlake"}
	s := emulator.Spec{Kernel: kernelFile(t, dir), Initrd: filepath.Join(dir, "vmlinuz"), MemoryMiB: 4096, Console: "/console",
		Disks: []emulator.Disk{{File: filepath.Join(dir, "disk"), Format: "raw", Serial: "data"}}}
	connected, counted := s, s
	connected.NICs = []emulator.NIC{{MAC: "52:54:00:4c:01:02"}}
	counted.Counted = true
	for name, c := range map[string]struct {
		spec  emulator.Spec
		wants []string
		khz   string
	}{
		"alone":     {s, []string{"ips=400000000,", "sync=none,", "guest=2048,", "model=data", "chipset=i440fx\n"}, "400000"},
		"counted":   {counted, []string{"ips=1000000000,", "sync=none,"}, "1000000"},
		"connected": {connected, []string{"ips=100000000,", "sync=slowdown,", "slot1=e1000\n", "mac=52:54:00:4c:01:02, ethmod=tuntap, ethdev=/dev/net/tun:cable,"}, "100000"},
	} {
		config, err := b.configure(c.spec, dir, "127.0.0.1:9", []string{"cable"})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		for _, want := range c.wants {
			if !strings.Contains(config, want) {
				t.Errorf("%s: there is no %q in\n%s", name, want, config)
			}
		}
		// The kernel is given the same rate.
		setup, err := os.ReadFile(filepath.Join(dir, "setup"))
		if err != nil || !strings.HasSuffix(string(setup), " tsc_early_khz="+c.khz+"\x00") {
			t.Errorf("%s: the kernel is not given %s kHz (%v)", name, c.khz, err)
		}
	}
	s.Disks[0].Format = "qcow2"
	if _, err := b.configure(s, dir, "", nil); err == nil {
		t.Error("a disk that Bochs can't read is taken")
	}
}
