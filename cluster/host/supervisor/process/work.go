package process

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// tick is the unit of times in /proc/PID/stat: USER_HZ, which is 100 wherever Linux runs guests.
const tick = 10 * time.Millisecond

// Work returns the guest's CPU time in this process, and the bytes that the process has written to disks.
func (p *Process) Work() (cpu time.Duration, written uint64, err error) {
	proc, stat, err := p.stat()
	if err != nil {
		return 0, 0, err
	}
	io, err := proc.IO()
	if err != nil {
		return 0, 0, fmt.Errorf("read what the guest has written: %w", err)
	}
	return time.Duration(stat.GuestTime) * tick, io.WriteBytes, nil
}

// Usage returns the process's resource usage. It reads /proc, so it works even if the process is stalled.
func (p *Process) Usage() (hostinfo.Usage, error) {
	_, stat, err := p.stat()
	if err != nil {
		return hostinfo.Usage{}, err
	}
	guest, all := time.Duration(stat.GuestTime)*tick, time.Duration(stat.UTime+stat.STime)*tick // the total includes guest time
	return hostinfo.Usage{AllMs: all.Milliseconds(), GuestMs: guest.Milliseconds(), MemoryBytes: uint64(stat.ResidentMemory())}, nil
}

func (p *Process) stat() (proc procfs.Proc, stat procfs.ProcStat, err error) {
	if proc, err = procfs.NewProc(p.PID()); err != nil {
		return proc, stat, fmt.Errorf("inspect the guest's process: %w", err)
	}
	if stat, err = proc.Stat(); err != nil {
		return proc, stat, fmt.Errorf("read the guest's CPU time: %w", err)
	}
	return proc, stat, nil
}
