package supervisor

import (
	"crypto/rand"
	"encoding/binary"
	"net"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// spawn prepares this host for a guest and starts a process.
func (h *Host) spawn(a raftstate.Assignment, boots, preseed bool, resumes raftstate.Term, events func(any)) (*process.Process, error) {
	ctx := h.Tasks.Context()
	copiedHere := a.HasOneCopy() && a.CurrentDisk.Host != h.Config.Name && !boots
	if a.Runs() && a.Primary.Host != h.Config.Name || copiedHere {
		if err := disks.SetAsideImages(ctx, h.Config, a, h.events, h.Log); err != nil {
			return nil, err
		}
	}
	if err := h.Memory.Protect(); err != nil {
		return nil, err
	}
	if err := CheckBootFiles(h.Config, a.Guest, a.Spec); err != nil {
		return nil, err
	}
	if err := disks.Prepare(h.Config, a); err != nil {
		return nil, err
	}
	if reconcile.Superseded(a, h.Config.Name) {
		reused, err := disks.Reuse(h.Config, h.cluster, a)
		for _, path := range reused {
			h.Records.Note(audit.DiskMark, a.Guest, a.Term, map[string]any{"what": "an unowned volume is reused for the resync", "file": path})
		}
		if err != nil {
			return nil, err
		}
	}
	if preseed {
		if err := disks.RecordPreseed(h.Config.GuestDir(a.Guest), a.Spec); err != nil {
			return nil, err
		}
	}
	if err := disks.Allocate(h.Config, a); err != nil {
		return nil, err
	}
	if err := disks.Stamp(h.Config, h.cluster, a); err != nil {
		return nil, err
	}
	taps, err := taps.Prepare(h.Config, a)
	if err != nil {
		return nil, err
	}
	if a.IsTrial() {
		h.processes.RemoveTrialLogs(a.Guest)
	}
	dir := h.Config.GuestDir(a.Guest)
	t := h.Config.Timeouts
	c := ipc.ProcessConfig{
		Guest: a.Guest, Seed: a.Seed, ProcessID: raftstate.ProcessID{Host: h.Config.Name, Incarnation: newIncarnation()}, Spec: a.Spec, Resumes: resumes,
		Disks: disks.Paths(dir, a.Spec), Journal: disks.Journal(dir), Taps: taps,
		StreamListen: net.JoinHostPort(h.Config.ReplicationAddress, "0"), StreamPorts: h.Config.Ports(),
		PKI: h.Config.PKIDir(), EventLog: h.Config.EventLog(), ConsoleLog: disks.ConsoleLog(dir),
		Timeouts: ipc.ProcessTimeouts{Silence: t.Silence.D(), Heartbeat: t.StreamHeartbeat.D()},
		Cluster:  h.cluster, HugePages: h.Config.DataPlane.UsesHugePages(), CachePages: h.Config.DataPlane.DeltaCacheMiB * ipc.PagesPerMiB,
		JournalBytes: h.Config.DataPlane.JournalBytes, TrustDevices: h.Config.DataPlane.TrustBlockDevices,
	}
	for i, address := range h.Config.ReplicationAddresses {
		if i > 0 {
			c.ExtraStreamListen = append(c.ExtraStreamListen, net.JoinHostPort(address, "0"))
		}
	}
	c.Firmware = ipc.FirmwareImage(h.Config.Firmware)
	c.BootFiles = h.bootFiles(a)
	if c.MemoryKey, err = h.memoryKey(a.Guest, resumes); err != nil {
		return nil, err
	}
	return h.processes.Start(ctx, c, events)
}

func newIncarnation() raftstate.Incarnation {
	for {
		var b [8]byte
		rand.Read(b[:])
		if n := binary.LittleEndian.Uint64(b[:]); n != 0 {
			return raftstate.Incarnation(n)
		}
	}
}
