package conflicts

import (
	"slices"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Running is an operation in progress.
type Running struct {
	Operation   Operation
	Guest, Host string
	Offline     bool             // it works on the disks of a guest that is not running
	Job         hostinfo.DiskJob // zero unless it is a disk job
}

// Facts describe one guest on one reachable host.
type Facts struct {
	Guest, Host string
	GuestRuns   bool
	Jobs        []hostinfo.DiskJob
	Status      ipc.Status // of the guest's primary or replica on the host
	Planned     bool       // the host has claimed the guest's planned backup
	Drill       bool
}

// Running lists the operations in progress on the host.
func (f Facts) Running() (all []Running) {
	add := func(o Operation, j hostinfo.DiskJob) {
		all = append(all, Running{Operation: o, Guest: f.Guest, Host: f.Host, Offline: !f.GuestRuns || o == Restore, Job: j})
	}
	for _, j := range f.Jobs {
		if o, ok := f.classify(j); ok {
			add(o, j)
		}
	}
	if !f.GuestRuns {
		return all
	}
	// A data plane also reports the copy for a snapshot or a clone as a backup.
	if f.copying() && !slices.ContainsFunc(all, func(r Running) bool { return !r.Offline }) {
		add(Backup, hostinfo.DiskJob{})
	}
	if f.Status.Export != nil {
		add(Export, hostinfo.DiskJob{})
	}
	if f.Drill {
		add(Drill, hostinfo.DiskJob{})
	}
	return all
}

func (f Facts) copying() bool { return f.Status.Backup != nil && !f.Status.Backup.Done }

// classify returns false for a job that does not use the guest's disks now.
func (f Facts) classify(j hostinfo.DiskJob) (Operation, bool) {
	switch {
	case j.Done:
		return "", false
	case j.Guest != f.Guest:
		reads := !f.GuestRuns || f.copying() && !j.In(hostinfo.WriteDisks)
		return Clone, j.Of == f.Guest && j.Kind == hostinfo.JobClone && !j.Final && reads
	case j.Kind == hostinfo.JobSnapshot && j.In(hostinfo.CopyMemory) && f.GuestRuns:
		return MemorySnapshot, true
	case j.Kind == hostinfo.JobSnapshot:
		return Snapshot, true
	case j.Kind == hostinfo.JobBackup && f.Planned:
		return PlannedBackup, true
	case j.Kind == hostinfo.JobBackup:
		return Backup, true
	}
	return Restore, true // including the clone that creates this guest
}
