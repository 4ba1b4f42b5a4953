package main

import (
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/drivers"
)

func virtioWinFlag(f *pflag.FlagSet, iso *string) {
	f.StringVar(iso, "virtio-win", "", "virtio-win ISO image from which to install disk and network drivers into the imported Windows")
}

// plannedDrivers is the subject of a preliminary note, which the result of the installation replaces.
const plannedDrivers = "drivers"

// planDrivers plans to install drivers from iso on the first disk, unless iso is empty.
func (m *importPlan) planDrivers(iso string) error {
	if iso == "" {
		return nil
	}
	if len(m.images) == 0 || m.images[0].source == "" {
		return usagef("--virtio-win: the source VM's first disk has no image to install drivers into")
	}
	if err := drivers.Check(iso); err != nil {
		return fmt.Errorf("--virtio-win: %w", err)
	}
	m.virtioWin = iso
	m.addNote(plannedDrivers, "drivers from %s are installed on disk %s after it is imported. Compatibility with its Windows is checked only then", iso, m.images[0].name)
	return nil
}

// importWindows is diskimage.Import for a disk that gets the drivers of an ISO.
func importWindows(ctx context.Context, iso, image, path string, o diskimage.Options) (i diskimage.Info, err error) {
	medium, err := drivers.Open(ctx, iso)
	if err != nil {
		return i, err
	}
	defer medium.Close()
	d, err := diskimage.Prepare(ctx, image, path, o)
	if err != nil {
		return i, err
	}
	defer d.Close()
	change, err := medium.Prepare(ctx, d.Disk())
	if err != nil {
		return i, d.Abandon(fmt.Errorf("%s: %w", image, err))
	}
	if err := d.Change(change.Apply); err != nil {
		return i, err
	}
	i, err = d.Commit()
	for _, l := range change.Notes {
		i.Notes = append(i.Notes, l.What+": "+l.Why+".")
	}
	return i, err
}
