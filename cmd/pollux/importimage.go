package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

// importImageCommand is "guest import" for the daemon, which creates the guest itself.
func importImageCommand() *cobra.Command {
	return &cobra.Command{
		Use: images.ImportCommand, Short: "Convert a library image for the daemon", Hidden: true, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			var job images.ImportJob
			if err := json.NewDecoder(cmd.InOrStdin()).Decode(&job); err != nil {
				return fmt.Errorf("read the job: %w", err)
			}
			out := json.NewEncoder(cmd.OutOrStdout())
			paths := strings.NewReplacer()
			if sandbox.Inside() {
				job, paths = sandboxPaths(job)
			} else if !job.Unconfined {
				if err := importInSandbox(cmd.Context(), job, cmd.OutOrStdout()); err != nil {
					return out.Encode(images.ImportReport{Error: err.Error()})
				}
				return nil
			}
			var lastReport time.Time
			plan, err := importImage(cmd.Context(), job, func(disk int, done, total int64) {
				if time.Since(lastReport) > 200*time.Millisecond {
					lastReport = time.Now()
					// Writing the final report detects a broken pipe.
					_ = out.Encode(images.ImportReport{Disk: disk, Done: done, Total: total})
				}
			})
			if err != nil {
				return out.Encode(images.ImportReport{Error: paths.Replace(err.Error())})
			}
			return out.Encode(images.ImportReport{Plan: plan})
		},
	}
}

func importImage(ctx context.Context, job images.ImportJob, progress func(disk int, done, total int64)) (*images.ImportPlan, error) {
	if s := job.Options.Spec; s != nil {
		job.Options.MemoryBytes, job.Options.CPUs, job.Options.Windows = s.MemoryBytes, s.CPUs, s.CPU.HyperV
	}
	d, archive, err := describeImage(ctx, job)
	if err != nil && job.Describe { // the image may lack only a memory size, which the user enters next
		job.Options.MemoryBytes = 1 << 30
		d, archive, err = describeImage(ctx, job)
	}
	if err != nil {
		return nil, err
	}
	o := importer{
		host: &config.Config{Bridges: job.Bridges}, bridges: map[string]string{}, virtioWin: job.DriverFile, diskBus: diskBus(job.Options.DiskBus),
		given: func(string) bool { return false }, netModel: string(job.Options.NICModel), oldCluster: job.OldCluster,
	}
	if job.NoFUSE {
		o.noSandbox = errors.New("the host has no /dev/fuse")
	}
	plan := &images.ImportPlan{SourceNetworks: []string{}, Changes: []string{}}
	for _, n := range d.Nets {
		plan.SourceNetworks = append(plan.SourceNetworks, n.Network)
	}
	var m *importPlan
	switch {
	case job.Describe:
		m, err = o.planSource(ctx, d, archive)
	case job.Options.Spec != nil:
		var first string
		if first, err = reviewedFirstDisk(ctx, job); err == nil {
			m, err = o.planSpec(ctx, d, archive, job.Options.Spec, first)
		}
	default:
		m, err = o.planNetworks(ctx, d, archive, job.Options.Networks)
	}
	if err == nil {
		err = m.bootErr
	}
	if err == nil && job.Target != "" {
		m.progress, m.folders = progress, job.Folders
		_, err = importDisks(ctx, io.Discard, job.Target, m, func() error { return nil })
	}
	if err != nil {
		return nil, err
	}
	plan.Spec, plan.Verdict, plan.FirstDisk = m.spec, m.verdict(), m.images[0].name
	for _, from := range m.images {
		disk := images.SourceDisk{Name: from.name, File: from.member}
		if from.source != "" && !job.Describe && job.Target == "" {
			bytes, err := diskimage.DataBytes(ctx, from.source, diskimage.Options{Format: from.format, Member: from.member}, int64(job.FreeBytes))
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", from.name, err)
			}
			disk.DataBytes = uint64(bytes)
		}
		plan.SourceDisks = append(plan.SourceDisks, disk)
	}
	actions, changes := splitNotes(m.notes())
	for _, l := range actions {
		plan.Actions = append(plan.Actions, l.What+": "+l.Why)
	}
	for _, l := range changes {
		if job.Options.Spec != nil && (l.What == "disk bus" || l.What == "NIC model") {
			continue // the user has chosen them
		}
		plan.Changes = append(plan.Changes, l.What+": "+l.Why)
	}
	return plan, nil
}

// describeImage reads the VM description of an OVA, or synthesizes one for a disk image.
func describeImage(ctx context.Context, job images.ImportJob) (d *domain.Domain, archive string, err error) {
	o := domain.Options{MemoryBytes: job.Options.MemoryBytes}
	if job.Options.Windows || job.DriverFile != "" {
		o.System = domain.Windows
	}
	if job.Kind == images.OVA {
		if d, archive, err = readDomain(job.File, o); err != nil {
			return nil, "", err
		}
		if d.Kernel != "" || d.Initrd != "" {
			return nil, "", errors.New("the description boots a kernel file of the host, which an uploaded image must not name")
		}
	} else {
		if o.MemoryBytes == 0 {
			return nil, "", errors.New("a disk image does not say how much memory the guest needs: specify it")
		}
		boot, _ := diskimage.FindBoot(ctx, job.File, diskimage.Options{}) // the plan reports an unreadable image
		d = domain.ForDisk(job.File, boot != diskimage.BootsNoEFI, max(1, len(job.Options.Networks)), o)
	}
	d.MemoryBytes, d.CPUs = cmp.Or(o.MemoryBytes, d.MemoryBytes), cmp.Or(job.Options.CPUs, d.CPUs)
	return d, archive, nil
}
