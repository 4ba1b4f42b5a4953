package hostrules

import (
	"testing"
	"time"
)

// took is 100 flushes; each tenth takes four times as long.
func took(usual time.Duration) []time.Duration {
	all := make([]time.Duration, 100)
	for i := range all {
		all[i] = usual
		if i%10 == 0 {
			all[i] *= 4
		}
	}
	return all
}

func TestDisk(t *testing.T) {
	nvme := Disk{
		Dir: "/var/lib/pollux", For: "state_dir", FileSystem: "ext4", Options: []string{"rw", "relatime"}, FreeBytes: 800 << 30, TotalBytes: 900 << 30, Holes: true,
		Devices: []Device{{Name: "nvme0n1", Model: "SAMSUNG MZQLB960HAJR"}},
		Appends: took(60 * time.Microsecond), Rewrites: took(25 * time.Microsecond),
	}
	disks := []Device{{Name: "sda", Model: "ST1000NM0045", Rotational: true, WriteBack: true, ReportsWriteBack: true}}
	with := func(change func(*Disk)) Disk {
		d := nvme
		change(&d)
		return d
	}
	for _, c := range []struct {
		name string
		d    Disk
		want []answer
	}{
		{"a server's NVMe", nvme, nil},
		{"a notebook's SSD", with(func(d *Disk) { d.Appends, d.Rewrites = took(5*time.Millisecond), took(2*time.Millisecond) }), nil},
		{"a single disk", with(func(d *Disk) {
			d.Devices, d.Appends, d.Rewrites = disks, took(24*time.Millisecond), took(8*time.Millisecond)
		}),
			[]answer{{"warning disk.flush", "slow: 24ms, 99th percentile 96ms"}}},
		{"a USB stick", with(func(d *Disk) {
			d.Devices, d.Appends, d.Rewrites = disks, took(300*time.Millisecond), took(150*time.Millisecond)
		}),
			[]answer{{"failed disk.flush", "Put the directory on an SSD"}}},
		{"disks behind a controller with a cache", with(func(d *Disk) { d.Devices, d.Rewrites = disks, took(90*time.Microsecond) }),
			[]answer{{"warning disk.durable", "battery"}}},
		{"flushes that are swallowed", with(func(d *Disk) { d.Rewrites = took(2 * time.Microsecond) }), []answer{{"failed disk.durable", "sync=disabled"}}},
		{"nobarrier", with(func(d *Disk) { d.Options = append(d.Options, "nobarrier") }), []answer{{"failed disk.durable", "nobarrier"}}},
		{"a cache that is not flushed", with(func(d *Disk) { d.Devices = []Device{{Name: "sdb", ReportsWriteBack: true}} }), []answer{{"failed disk.durable", "/sys/block/sdb/queue/write_cache"}}},
		{"a virtual disk", with(func(d *Disk) { d.Devices = []Device{{Name: "vda", Virtual: true, Rotational: true, WriteBack: true}} }), nil},
		{"in memory", with(func(d *Disk) { d.FileSystem, d.Devices = "tmpfs", nil }), []answer{{"failed disk.durable", "does not survive a power failure"}}},
		{"nearly full", with(func(d *Disk) { d.FreeBytes = 3 << 30 }), []answer{{"warning disk.room", "3 GiB of 900 GiB"}}},
		{"full", with(func(d *Disk) { d.FreeBytes = 100 << 20 }), []answer{{"failed disk.room", "100 MiB"}}},
		{"no holes", with(func(d *Disk) { d.FileSystem, d.Holes = "nfs4", false }), []answer{{"warning disk.room", "nfs4 cannot reclaim space that"}}},
		{"an array without one of its disks", with(func(d *Disk) { d.Devices = append(d.Devices, Device{Name: "md0", Degraded: 1, Virtual: true}) }),
			[]answer{{"warning disk.array", "md0 is missing 1 disk"}}},
		{"not writable", Disk{Dir: "/var/lib", Problem: "permission denied"}, []answer{{"open disk.flush", "as root"}}},
		{"hangs", with(func(d *Disk) { d.Appends, d.Rewrites = nil, nil }), []answer{{"open disk.flush", "iostat"}, {"open disk.durable", ""}}},
	} {
		expect(t, c.name, c.d.Checks(), c.want...)
	}
}
