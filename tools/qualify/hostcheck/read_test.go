package hostcheck

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
)

// tree makes a system of files; a text that begins with "-> " is a symbolic link.
func tree(t *testing.T, files map[string]string) system {
	t.Helper()
	root := t.TempDir()
	for name, text := range files {
		path := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		var err error
		if to, link := strings.CutPrefix(text, "-> "); link {
			err = os.Symlink(to, path)
		} else {
			err = os.WriteFile(path, []byte(text), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return system(root)
}

func TestCPUsAreRead(t *testing.T) {
	s := tree(t, map[string]string{"proc/cpuinfo": `processor	: 0
vendor_id	: GenuineIntel
model name	: Intel(R) Xeon(R) Gold 6230 CPU @ 2.10GHz
microcode	: 0x5003901
flags		: fpu constant_tsc nonstop_tsc vmx

processor	: 1
vendor_id	: GenuineIntel
model name	: Intel(R) Xeon(R) Gold 6230 CPU @ 2.10GHz
microcode	: 0x5003303
flags		: fpu constant_tsc nonstop_tsc vmx

`})
	p := s.cpuInfo()
	if p.count != 2 || p.vendor != "GenuineIntel" || !strings.HasPrefix(p.name, "Intel(R) Xeon") || len(p.microcode) != 2 || !p.has("vmx") || p.has("svm") {
		t.Errorf("%+v", p)
	}
	if h := s.hypervisor(p, "KVMKVMKVM"); h != "" {
		t.Errorf("a real machine is taken for one of %s", h) // a CPU may return anything for a leaf that it does not have
	}
	p.flags = append(p.flags, "hypervisor")
	if h := s.hypervisor(p, "VMwareVMware"); h != "VMware" {
		t.Errorf("a machine of VMware is taken for one of %q", h)
	}
	if h := s.hypervisor(p, "what?"); h != "an unknown hypervisor" {
		t.Error(h)
	}
}

func TestMemoryIsRead(t *testing.T) {
	s := tree(t, map[string]string{
		"proc/meminfo":                                              "MemTotal:       16384000 kB\nMemAvailable:    8192000 kB\nSwapTotal:        999420 kB\nHugepagesize:       2048 kB\n",
		"proc/sys/vm/nr_hugepages":                                  "512\n",
		"proc/sys/vm/overcommit_memory":                             "2\n",
		"proc/sys/kernel/osrelease":                                 "6.1.0-37-amd64\n",
		"proc/cmdline":                                              "quiet",
		"boot/config-6.1.0-37-amd64":                                "CONFIG_RAS=y\nCONFIG_RAS_CEC=y\n",
		"sys/devices/system/edac/mc/mc0/mc_name":                    "Skylake Socket#0 IMC#0\n",
		"sys/devices/system/edac/mc/mc0/dimm0/dimm_edac_mode":       "SECDED\n",
		"sys/devices/system/edac/mc/mc0/dimm0/dimm_ce_count":        "3\n",
		"sys/devices/system/edac/mc/mc0/dimm3/dimm_edac_mode":       "SECDED\n",
		"sys/devices/system/edac/mc/power/control":                  "auto\n",
		"sys/fs/cgroup/system.slice/pollux.service/memory.swap.max": "0\n",
	})
	m, err := s.memory(cpuInfo{vendor: "GenuineIntel"}, "", "/system.slice/pollux.service")
	if err != nil {
		t.Fatal(err)
	}
	if m.TotalBytes != 16384000<<10 || m.ReservedBytes != 1<<30 || m.Overcommit != 2 || m.SwapBytes == 0 || !m.SwapOff ||
		m.Controllers != 1 || !slices.Equal(m.Modes, []string{"SECDED"}) || !m.HidesCorrected || len(m.Errors) == 0 || m.Errors[0].Corrected != 3 {
		t.Errorf("%+v", m)
	}
	if m, err = s.memory(cpuInfo{}, "", ""); err != nil || m.SwapOff {
		t.Errorf("without a daemon: %+v, %v", m, err)
	}
}

func TestCorrectionIsFoundInFirmwareTables(t *testing.T) {
	structure := func(kind byte, formatted []byte, texts string) []byte {
		b := append([]byte{kind, byte(4 + len(formatted)), 0, 0}, formatted...)
		return append(b, texts...)
	}
	bios := structure(0, make([]byte, 20), "Dell Inc.\x002.19.1\x00\x00")
	baseboard := structure(2, make([]byte, 4), "\x00\x00")
	array := func(use, correction byte) []byte {
		return structure(16, []byte{3, use, correction, 0, 0, 0, 0}, "\x00\x00")
	}
	end := structure(127, nil, "\x00\x00")
	for _, c := range []struct {
		name  string
		table []byte
		want  string
	}{
		{"a server", slices.Concat(bios, baseboard, array(3, 6), end), "multi-bit"},
		{"a desktop", slices.Concat(bios, array(3, 3), end), "none"},
		{"video memory comes first", slices.Concat(bios, array(4, 3), array(3, 5), end), "single-bit"},
		{"unknown", slices.Concat(bios, array(3, 2), end), ""},
		{"none of it", slices.Concat(bios, end), ""},
		{"nothing", nil, ""},
		{"cut in a structure", slices.Concat(bios, array(3, 6)[:6]), ""},
		{"cut in its texts", bios[:30], ""},
		{"a length of nothing", []byte{16, 0, 0, 0, 0, 0, 0, 0}, ""},
	} {
		if got := correction(c.table); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func FuzzCorrection(f *testing.F) {
	f.Add([]byte{16, 11, 0, 0, 3, 3, 6, 0, 0, 0, 0, 0, 0})
	f.Fuzz(func(_ *testing.T, table []byte) { correction(table) })
}

func TestMountIsFound(t *testing.T) {
	const info = `27 1 254:0 / / rw,relatime - ext4 /dev/root rw,errors=remount-ro
40 27 0:30 / /var rw - xfs /dev/mapper/var rw,nobarrier
41 40 0:31 / /var/lib/with\040space rw - btrfs /dev/sdb1 rw
42 27 0:32 / /var rw - ext4 /dev/sdc1 rw
43 27 0:33 / /varied rw - tmpfs tmpfs rw
broken line
`
	for dir, want := range map[string]string{
		"/nowhere/pollux": "/dev/root", "/var/lib/pollux": "/dev/sdc1", "/var/lib/with space/x": "/dev/sdb1", "/": "/dev/root", "/varied": "tmpfs",
	} {
		if m := mountOf(info, dir); m.source != want {
			t.Errorf("%s lies on %+v, want %s", dir, m, want)
		}
	}
	if m := mountOf(info, "/nowhere"); !slices.Contains(m.options, "errors=remount-ro") || !slices.Contains(m.options, "relatime") {
		t.Errorf("options %v", m.options)
	}
}

// A state directory on LVM on a RAID of two disks, one of which is gone.
func TestDisksBelowLayersAreFound(t *testing.T) {
	const real = "sys/devices/virtual/block/"
	s := tree(t, map[string]string{
		"sys/dev/block/253:0":                                           "-> ../../devices/virtual/block/dm-0",
		real + "dm-0/dm/name":                                           "vg-var",
		real + "dm-0/slaves/md0":                                        "-> ../../md0",
		real + "md0/md/degraded":                                        "1",
		real + "md0/slaves/sda2":                                        "-> ../../../../pci/block/sda/sda2",
		"sys/devices/pci/block/sda/sda2/partition":                      "2",
		"sys/devices/pci/block/sda/device/model":                        "ST1000NM0045    ",
		"sys/devices/pci/block/sda/queue/rotational":                    "1",
		"sys/devices/pci/block/sda/queue/write_cache":                   "write through",
		"sys/devices/pci/block/sda/device/scsi_disk/0:0:0:0/cache_type": "write back",
	})
	got := s.devices("sys/dev/block/253:0")
	want := []hostrules.Device{
		{Name: "sda", Model: "ST1000NM0045", Rotational: true, ReportsWriteBack: true},
		{Name: "md0", Degraded: 1, Virtual: true},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if s.devices("sys/dev/block/9:9") != nil {
		t.Error("a device that is not there has disks")
	}
}

func TestNetworkIsRead(t *testing.T) {
	const n = "sys/class/net/"
	s := tree(t, map[string]string{
		"proc/sys/net/bridge/bridge-nf-call-iptables": "1",
		n + "br0/flags": "0x1003", n + "br0/mtu": "1500", n + "br0/bridge/stp_state": "1", n + "br0/bridge/forward_delay": "1500",
		n + "br0/bridge/vlan_filtering": "1", n + "br0/bridge/default_pvid": "1",
		n + "br0/brif/bond0": "", n + "br0/brif/px0": "", n + "br0/brif/veth1": "",
		n + "bond0/flags": "0x1403", n + "bond0/carrier": "1", n + "bond0/speed": "20000", n + "bond0/mtu": "1500", n + "bond0/duplex": "full", n + "bond0/lower_eno1": "-> ../eno1",
		n + "eno1/device/driver":       "-> ../../../bus/pci/drivers/ixgbe",
		n + "px0/tun_flags":            "0x5002",
		n + "veth1/flags":              "0x1003",
		n + "docker0/bridge/stp_state": "0", n + "docker0/brif/veth1": "",
		n + "eno2/flags": "0x1002", n + "eno2/carrier": "0", n + "eno2/mtu": "9000", n + "eno2/speed": "-1", n + "eno2/device/driver": "-> ../../../bus/pci/drivers/ixgbe",
		n + "eno2/statistics/rx_errors": "5", n + "eno2/statistics/rx_packets": "100",
	})
	features := func(name string) map[string]feature {
		return map[string]feature{"tx-tcp-segmentation": {available: name == "eno2"}, "rx-gro": {available: true, on: true}, "tx-esp-segmentation": {available: true}}
	}
	here := interfaceByAddress{"10.1.0.1": "eno2", "10.0.0.1": "br0", "127.0.0.1": "lo"}

	// Without a configuration there is the bridge that leads out.
	free := s.network(nil, here, features)
	if !free.Firewalled || len(free.Links) != 0 || len(free.Bridges) != 1 {
		t.Fatalf("%+v", free)
	}
	b := free.Bridges[0]
	if b.Name != "br0" || !b.Up || !b.STP || b.DelaySeconds != 15 || !b.VLANs || b.VLAN != 1 || len(b.Ports) != 1 {
		t.Fatalf("%+v", b)
	}
	if p := b.Ports[0]; p.Name != "bond0" || !p.Up || p.Mbps != 20000 || p.HalfDuplex || p.DisabledOffloads != nil {
		t.Errorf("%+v", p)
	}

	cfg := config.Config{Bridges: map[string]string{"lan": "br7", "x": "eno1"}, ClusterAddress: "127.0.0.1:7700", GossipAddress: "10.1.0.1:7701", ReplicationAddresses: []string{"10.1.0.1", "10.9.0.1"}}
	named := s.network(&cfg, here, features)
	if !slices.Equal(named.Absent, []string{"10.9.0.1"}) || len(named.Links) != 1 || len(named.Bridges) != 2 || named.Bridges[0].Missing == "" || named.Bridges[1].Missing == "" {
		t.Fatalf("%+v", named)
	}
	if l := named.Links[0]; l.Name != "eno2" || l.Use != "replication" || l.Up || l.Mbps != 0 || l.Driver != "ixgbe" || l.Virtual || l.RxErrors != 5 || !slices.Equal(l.DisabledOffloads, []string{"tx-tcp-segmentation"}) {
		t.Errorf("%+v", l)
	}
}

func TestPowerIsRead(t *testing.T) {
	s := tree(t, map[string]string{
		"sys/class/watchdog/watchdog0/identity": "iTCO_wdt\n", "sys/class/watchdog/watchdog0/state": "active\n", "dev/wd": "",
	})
	agent := filepath.Join(t.TempDir(), "fence_on")
	if err := os.WriteFile(agent, []byte("#!/bin/sh\ngrep -q action=status || exit 1\necho 'Status: ON'\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	retries := 0
	device := func(path string) config.FenceDevice {
		return config.FenceDevice{Agent: path, Timeout: config.Duration(60e9), Retries: &retries}
	}
	cfg := config.Config{Fencing: config.Fencing{Watchdog: "/dev/watchdog", Hosts: map[string]config.FenceDevice{"b": device(agent), "c": device("/nowhere/fence_none")}}}
	p := s.power(t.Context(), &cfg, true)
	if len(p.Devices) != 1 || p.Devices[0] != (hostrules.WatchdogDevice{Device: "/dev/watchdog0", Identity: "iTCO_wdt", Armed: true, Ours: true}) {
		t.Errorf("%+v", p.Devices)
	}
	if len(p.Fences) != 2 || p.Fences[0].Power != "on" || p.Fences[0].Error != "" || p.Fences[1].Error == "" {
		t.Errorf("%+v", p.Fences)
	}
	bare := tree(t, map[string]string{"dev/wd": ""})
	if p := bare.power(t.Context(), &config.Config{Fencing: config.Fencing{Watchdog: "/dev/wd"}}, false); len(p.Devices) != 1 || p.Devices[0].Device != "/dev/wd" {
		t.Errorf("a driver that does not describe itself: %+v", p.Devices)
	}
}

func TestLimitsAreRead(t *testing.T) {
	s := tree(t, map[string]string{
		"proc/41/limits":      "Limit                     Soft Limit           Hard Limit           Units\nMax open files            1024                 524288               files\n",
		"proc/self/limits":    "Max open files            1024                 unlimited            files\n",
		"proc/sys/fs/file-nr": "2400\t0\t9223372036854775807\n",
	})
	if l := s.limits(41); l.Files != 524288 || !l.Daemon || l.SystemOpen != 2400 {
		t.Errorf("%+v", l)
	}
	if l := s.limits(0); l.Files < 1<<40 || l.Daemon {
		t.Errorf("%+v", l)
	}
}

// Everything that was written to measure the disk is gone.
func TestFlushesLeaveNothing(t *testing.T) {
	dir := t.TempDir()
	d := system("/").disk(t.Context(), filepath.Join(dir, "not", "there"), "state_dir")
	if d.Problem != "" || d.Dir != dir || len(d.Appends) == 0 || len(d.Rewrites) == 0 || d.FileSystem == "" || d.TotalBytes == 0 {
		t.Errorf("%+v", d)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v is left, %v", left, err)
	}
	if d := system("/").disk(t.Context(), "/proc/sys", "state_dir"); d.Problem == "" {
		t.Error("/proc/sys can be written")
	}
}

func TestGuestSizes(t *testing.T) {
	for _, c := range []struct {
		hostCPUs  int
		load      string
		available uint64
		want      []int
	}{
		{40, "0.10 0.2 0.3 1/900 1", 64 << 30, []int{1, 2, 4, 8, 16, 32}},
		{40, "31.50 20 20 1/900 1", 64 << 30, []int{1, 2, 4, 8}},
		{4, "9.00 9 9 1/900 1", 64 << 30, []int{1}},
		{2, "", 64 << 30, []int{1, 2}},
		{40, "0.1", 64 << 20, nil},
	} {
		if got := guestSizes(c.hostCPUs, c.load, c.available); !slices.Equal(got, c.want) {
			t.Errorf("%d CPUs, load %s: %v, want %v", c.hostCPUs, c.load, got, c.want)
		}
	}
}
