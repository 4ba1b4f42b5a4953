package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/devices"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
	"github.com/pollux-ha/pollux/tools/v2v/drivers"
	"github.com/pollux-ha/pollux/tools/v2v/linux"
)

// adaptation makes the copied disks bootable. Its changes stay in memory until the guest can be created.
type adaptation struct {
	*importPlan
	status io.Writer
	disks  []linux.Disk    // each with its pending changes
	medium *drivers.Medium // nil if there is no driver ISO
	editor *drivers.Editor // opened on demand
}

func (m *importPlan) newAdaptation(ctx context.Context, status io.Writer) (a *adaptation, err error) {
	a = &adaptation{importPlan: m, status: status}
	if m.virtioWin != "" {
		if a.medium, err = drivers.Open(ctx, m.virtioWin); err != nil {
			return nil, err
		}
		a.editor, a.medium.SecureBoot = a.medium.Editor, m.spec.Trust.SecureBoot
	}
	return a, nil
}

func (a *adaptation) close() {
	if a.medium != nil {
		a.medium.Close()
	} else if a.editor != nil {
		a.editor.Close()
	}
}

func (a *adaptation) openEditor() error {
	if a.editor == nil && a.noSandbox == nil {
		a.editor, a.noSandbox = drivers.NewEditor()
	}
	return a.noSandbox
}

// add adds the next disk; nil stands for an empty disk. Drivers are installed immediately, so that a failure is
// reported before the other disks are copied.
func (a *adaptation) add(ctx context.Context, copied *diskimage.Prepared) error {
	const emptyBytes = 1 << 20 // a placeholder that keeps the device names in order
	content := io.NewSectionReader(bytes.NewReader(make([]byte, emptyBytes)), 0, emptyBytes)
	if copied != nil {
		content = copied.Disk()
	}
	sector, _ := a.spec.Disks[len(a.disks)].Blocks()
	a.disks = append(a.disks, linux.Disk{Draft: sandbox.NewDraft(content, content.Size(), sandbox.Limits{Changed: linux.MaxChanged}), SectorBytes: sector})
	if len(a.disks) > 1 || a.medium == nil {
		return nil
	}
	a.removeNote(plannedDrivers)
	change, err := a.medium.Prepare(ctx, a.reader(0))
	if f := &a.facts; errors.Is(err, drivers.ErrSignature) && f.Bus != raftstate.BusVirtio && f.Model != raftstate.NICVirtio && !f.OldCluster {
		f.VirtioWin = false
		a.addNote("virtio drivers", "none were installed: %v", errors.Unwrap(errors.Unwrap(err)))
		a.choose()
		return nil
	} else if err != nil {
		return fmt.Errorf("disk 0: %w", err)
	}
	if err = a.apply(0, change); a.spec.Firmware != raftstate.FirmwareUEFI {
		a.removeNote(drivers.BootLoader)
	}
	return err
}

func (a *adaptation) reader(disk int) *io.SectionReader {
	return io.NewSectionReader(a.disks[disk], 0, a.disks[disk].Size())
}

func (a *adaptation) apply(disk int, change *drivers.Change) error {
	a.remarks = append(a.remarks, change.Notes...)
	if offset := change.ClockOffset; offset != nil && a.guessedClock {
		a.spec.Clock, a.spec.ClockOffset = raftstate.ClockUTC, *offset
		a.removeNote(timeZone)
		a.addNote(timeZone, "the hardware clock starts at UTC%s, as Windows expects", time.Time{}.In(time.FixedZone("", int(*offset))).Format("-07:00"))
	}
	return change.Apply(a.disks[disk])
}

// hasPartition reports whether a disk has a partition for the given use.
func (a *adaptation) hasPartition(disk int, use diskimage.Use) bool {
	table, _ := diskimage.Partitions(a.reader(disk)) // an unreadable table counts as empty
	return slices.ContainsFunc(table, func(p diskimage.Partition) bool { return p.Use == use })
}

// adapt runs once all disks have been added. Whatever it cannot check or change becomes a note. Only a known failure to
// boot is an error.
func (a *adaptation) adapt(ctx context.Context) error {
	if a.spec.Firmware == "" {
		return nil
	}
	for _, step := range []func(context.Context) error{a.adaptWindows, a.adaptLinux, a.addFallbackLoader} {
		if err := cmp.Or(step(ctx), ctx.Err()); err != nil {
			return err
		}
	}
	a.adapted = true
	if a.choose(); a.choice.Outlook == devices.Fails && a.facts.Bus == "" {
		return fmt.Errorf("the guest would not boot: %s. To import it as it is, specify --disk-bus", a.choice.Obstacle)
	}
	return nil
}

func (a *adaptation) adaptWindows(ctx context.Context) error {
	f := &a.facts
	if f.System == domain.Linux || f.VirtioWin || a.choice.Bus == raftstate.BusVirtio {
		return nil
	}
	var change *drivers.Change
	err := a.openEditor()
	if err == nil {
		change, err = a.editor.EnableBuiltIn(ctx, a.reader(0))
	}
	if err == nil {
		f.System, f.Unchecked = domain.Windows, nil
		return a.apply(0, change)
	}
	if f.System == domain.Windows {
		f.Unchecked = err
	}
	return nil
}

func (a *adaptation) adaptLinux(ctx context.Context) (err error) {
	f := &a.facts
	if !a.inspects() {
		return nil
	}
	if !a.convert && !a.hasPartition(0, diskimage.ForOthers) && !a.hasPartition(0, diskimage.ForEFI) {
		f.Unchecked = errors.New("the boot disk has no partitions")
		return nil
	}
	fmt.Fprintln(a.status, "Inspecting the system's drivers.")
	switch f.Linux, f.Unchecked = linux.Inspect(ctx, a.disks); {
	case !a.convert:
		return nil
	case f.Unchecked != nil:
		return fmt.Errorf("--convert: inspect the system: %w", f.Unchecked)
	case !f.Convertible():
		a.addNote("conversion", "skipped, because the system needs none or has no virtio 1.0 drivers to convert to")
		return nil
	}
	fmt.Fprintln(a.status, "Converting the system with virt-v2v.")
	if f.Linux, err = linux.Convert(ctx, a.disks, a.spec.Firmware == raftstate.FirmwareUEFI); err != nil {
		return fmt.Errorf("--convert: %w", err)
	}
	f.Converted = true
	a.addNote("conversion", "virt-v2v has rebuilt the initramfs, adapted device names and removed the old hypervisor's tools. The first boot tries to install qemu-guest-agent")
	return nil
}

func (a *adaptation) addFallbackLoader(ctx context.Context) error {
	if a.spec.Firmware != raftstate.FirmwareUEFI {
		return nil
	}
	var failure error
	for disk := range a.disks {
		if !a.hasPartition(disk, diskimage.ForEFI) {
			continue
		}
		var change drivers.Change
		boots, err := false, a.openEditor()
		if err == nil {
			boots, err = a.editor.AddFallbackLoader(ctx, a.reader(disk), &change)
		}
		if failure = cmp.Or(failure, err); boots {
			return a.apply(disk, &change)
		}
	}
	a.removeNote(drivers.BootLoader)
	if a.noBootLoader = true; failure != nil {
		a.addAction(drivers.BootLoader, "EFI/BOOT/BOOTX64.EFI could not be checked with mtools: %v. If it is missing, add a boot entry in the firmware's menu", failure)
	} else {
		a.addAction(drivers.BootLoader, "none was found on an EFI partition: add a boot entry in the firmware's menu, or try `pollux guest set NAME --firmware bios`")
	}
	return nil
}
