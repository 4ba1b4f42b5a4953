package main

import (
	"context"
	"errors"
	"slices"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// An import moves the bootable disk to the front, and which one that is depends on the firmware and the system. A user
// who edits those in a reviewed spec must still get the reviewed order.

// reviewedFirstDisk returns the name of the source disk that is the first disk in the job's spec, or "" if there is
// none.
func reviewedFirstDisk(ctx context.Context, job images.ImportJob) (string, error) {
	spec := job.Options.Spec
	if job.Options.FirstDisk != "" || len(spec.Disks) == 0 {
		return job.Options.FirstDisk, nil
	}
	// The review may have used the OS in the spec, or the one in the description.
	var candidates, sameSize []string
	for _, windows := range slices.Compact([]bool{false, spec.CPU.HyperV || job.DriverFile != ""}) {
		job.Options.Windows, job.DriverFile = windows, ""
		d, archive, err := describeImage(ctx, job)
		m := &importPlan{}
		if err == nil {
			err = new(importer).planDisks(ctx, m, d.Disks, archive)
		}
		if err != nil {
			return "", err
		}
		m.findBootDisk(ctx, d, "")
		sameSize = m.namesOfSize(spec.Disks[0])
		if first := m.images[0].name; slices.Contains(sameSize, first) {
			candidates = append(candidates, first)
		}
	}
	if candidates = slices.Compact(candidates); len(candidates) == 0 {
		candidates = sameSize
	}
	if len(candidates) > 1 {
		return "", errors.New("the image has several disks of the size of disk 0: set first_disk to that of the plan that the spec is from")
	}
	return append(candidates, "")[0], nil // ImportPlan.Adopt rejects a size that no disk has
}

// namesOfSize returns the names of the source disks that have the same size as disk.
func (m *importPlan) namesOfSize(disk raftstate.DiskSpec) (names []string) {
	for i, d := range m.spec.Disks {
		if d.SizeBytes == disk.SizeBytes {
			names = append(names, m.images[i].name)
		}
	}
	return names
}
