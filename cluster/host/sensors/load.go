package sensors

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"github.com/prometheus/procfs/blockdevice"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// sectorBytes is the unit of /proc/diskstats, whatever a disk's own sector size is.
const sectorBytes = 512

// Load monitors how busy this host is. One goroutine samples; readers get its last result without blocking.
type Load struct {
	proc, sys string
	began     int64
	last      atomic.Pointer[loadSample]

	disks, nics devices
	processes   map[raftstate.ProcessID]hostinfo.Usage // the kernel's counters at the last sample
}

type loadSample struct {
	host      hostinfo.Load
	processes map[raftstate.ProcessID]*hostinfo.Usage
	saturated bool
}

// saturatedPercent is the total CPU utilization above which threads regularly wait for a CPU.
const saturatedPercent = 85

// Saturated reports whether the CPUs were nearly all busy between the last two samples. It is false if the last sample
// is older than since.
func (l *Load) Saturated(since time.Duration) bool {
	last := l.last.Load()
	return last != nil && last.host.AtMs >= since.Milliseconds() && last.saturated
}

// NewLoad returns a monitor without samples. proc and sys are the mount points of /proc and /sys.
func NewLoad(proc, sys string) *Load {
	return &Load{proc: proc, sys: sys, began: time.Now().UnixNano()}
}

// Last returns the last sample, or nil if it is older than since. A process's usage counts from its first sample.
// Callers must not modify the results.
func (l *Load) Last(since time.Duration) (*hostinfo.Load, map[raftstate.ProcessID]*hostinfo.Usage) {
	last := l.last.Load()
	if last == nil || last.host.AtMs < since.Milliseconds() {
		return nil, nil
	}
	return &last.host, last.processes
}

// Sample reads the kernel's counters. processes is the cumulative usage of the guests' processes; Sample retains the
// map.
func (l *Load) Sample(now time.Duration, processes map[raftstate.ProcessID]hostinfo.Usage) error {
	fs, err := procfs.NewFS(l.proc)
	if err != nil {
		return fmt.Errorf("inspect this host's load: %w", err)
	}
	stat, err := fs.Stat()
	if err != nil {
		return fmt.Errorf("read this host's CPU time: %w", err)
	}
	c, memory := stat.CPUTotal, ReadMemory(l.proc)
	busy := c.User + c.Nice + c.System + c.IRQ + c.SoftIRQ + c.Steal // User includes guests
	h := hostinfo.Load{
		Began: l.began, AtMs: now.Milliseconds(), CPUs: len(stat.CPU), BusyMs: int64(busy*1000 + 0.5), AllMs: int64((busy+c.Idle+c.Iowait)*1000 + 0.5),
		MemoryBytes: memory.Total << 10, AvailableBytes: memory.Available << 10, Disk: l.disks.add(l.readDisks()), Net: l.nics.add(l.readNICs(fs)),
	}
	if pressure, err := fs.PSIStatsForResource("cpu"); err == nil && pressure.Some != nil {
		h.WaitMs = new(int64(pressure.Some.Total / 1000))
	}
	last := l.last.Load()
	if last == nil {
		last = &loadSample{}
	}
	h.GuestsMs, h.OverheadMs = last.host.GuestsMs, last.host.OverheadMs
	totals := make(map[raftstate.ProcessID]*hostinfo.Usage, len(processes))
	for processID, is := range processes {
		u := &hostinfo.Usage{MemoryBytes: is.MemoryBytes}
		if was, known := l.processes[processID]; known {
			// The kernel measures the total time, but estimates the guest's share from timer ticks, so that share may
			// exceed the total.
			all := is.AllMs - was.AllMs
			guest := min(is.GuestMs-was.GuestMs, all)
			u.AllMs, u.GuestMs = last.processes[processID].AllMs+all, last.processes[processID].GuestMs+guest
			h.GuestsMs, h.OverheadMs = h.GuestsMs+guest, h.OverheadMs+all-guest
		}
		totals[processID] = u
	}
	l.processes = processes
	all := h.AllMs - last.host.AllMs
	l.last.Store(&loadSample{h, totals, last.host.AllMs != 0 && all > 0 && 100*(h.BusyMs-last.host.BusyMs) >= saturatedPercent*all})
	return nil
}

// isPhysical reports whether an entry of /sys is a physical device. Bridges, bonds, taps, volumes, arrays and
// partitions are not: their bytes would count twice.
func (l *Load) isPhysical(class, name string) bool {
	to, err := os.Readlink(filepath.Join(l.sys, class, name))
	return err == nil && !strings.Contains(to, "/devices/virtual/")
}

func (l *Load) readDisks() map[string]hostinfo.Bytes {
	fs, err := blockdevice.NewFS(l.proc, l.sys)
	if err != nil {
		return nil
	}
	disks, _ := fs.ProcDiskstats() // missing disks are simply not counted
	all := map[string]hostinfo.Bytes{}
	for _, d := range disks {
		if l.isPhysical("block", strings.ReplaceAll(d.DeviceName, "/", "!")) {
			all[d.DeviceName] = hostinfo.Bytes{In: d.ReadSectors * sectorBytes, Out: d.WriteSectors * sectorBytes}
		}
	}
	return all
}

func (l *Load) readNICs(fs procfs.FS) map[string]hostinfo.Bytes {
	nics, _ := fs.NetDev() // as above
	all := map[string]hostinfo.Bytes{}
	for name, c := range nics {
		if l.isPhysical("class/net", name) {
			all[name] = hostinfo.Bytes{In: c.RxBytes, Out: c.TxBytes}
		}
	}
	return all
}

// devices sums the traffic of several devices, so that the sum does not jump when one is added, removed, renamed or
// reset.
type devices struct {
	last map[string]hostinfo.Bytes
	sum  hostinfo.Bytes
}

func (d *devices) add(now map[string]hostinfo.Bytes) *hostinfo.Bytes {
	for name, is := range now {
		if was, known := d.last[name]; known && is.In >= was.In && is.Out >= was.Out {
			d.sum.In += is.In - was.In
			d.sum.Out += is.Out - was.Out
		}
	}
	if d.last = now; len(now) == 0 {
		return nil
	}
	return new(d.sum)
}
