// Package drivers makes an imported disk bootable: it enables Windows' own disk drivers, installs those of a virtio-win
// ISO, and adds UEFI's fallback loader.
//
// The ntfs-3g, hivex, mtools and xorriso tools do the work in a sandbox, on copy-on-write overlays (sandbox.Draft). The
// disk is written only after every step has succeeded.
package drivers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/tools/v2v/domain"
)

const (
	maxPartitions = 128
	maxHive       = 512 << 20
	maxListing    = 16 << 20 // limit on a tool's output
)

// Change is a prepared set of writes that makes a disk bootable in a guest.
type Change struct {
	// Notes describe what was done, and what the user must still do.
	Notes []domain.Left
	// ClockOffset is how many seconds Windows expects the RTC to be ahead of UTC, or nil if unknown.
	ClockOffset *int32
	parts       []*part
}

// Apply writes the change to the disk that it was prepared for.
func (c *Change) Apply(disk io.WriterAt) error {
	for _, p := range c.parts {
		if err := p.draft.Apply(io.NewOffsetWriter(disk, p.At)); err != nil {
			return fmt.Errorf("write the drivers to partition %d: %w", p.Number, err)
		}
	}
	return nil
}

func (c *Change) addNote(what, why string, a ...any) {
	c.Notes = append(c.Notes, domain.Left{What: what, Why: fmt.Sprintf(why, a...)})
}

// addAction adds a note that the user must act on.
func (c *Change) addAction(what, why string, a ...any) {
	c.addNote(what, why, a...)
	c.Notes[len(c.Notes)-1].Action = true
}

// Editor prepares changes to raw disks, which it only reads.
type Editor struct{ box *sandbox.Box }

// NewEditor opens a sandbox.
func NewEditor() (*Editor, error) {
	box, err := sandbox.Open()
	if err != nil {
		return nil, err
	}
	return &Editor{box}, nil
}

// Close closes the sandbox. Prepared changes stay valid.
func (m *Editor) Close() { m.box.Close() }

// part is a partition that is exposed to the tools in the sandbox.
type part struct {
	diskimage.Partition
	box   *sandbox.Box
	draft *sandbox.Draft
	path  string
	hide  func()
}

func (m *Editor) show(disk io.ReaderAt, p diskimage.Partition) *part {
	d := sandbox.NewDraft(io.NewSectionReader(disk, p.At, p.Size), p.Size, sandbox.Limits{Changed: 2*maxHive + 2*maxDrivers})
	path, hide := m.box.Show(d)
	return &part{p, m.box, d, path, hide}
}

// Prepare returns the change that installs the drivers on a raw Windows disk. It only reads the disk.
func (m *Medium) Prepare(ctx context.Context, disk *io.SectionReader) (_ *Change, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("inject drivers: %w", err)
		}
	}()
	c, err := m.editWindows(ctx, disk, m.install)
	if err != nil {
		return nil, err
	}
	boots, err := m.AddFallbackLoader(ctx, disk, c)
	if !boots {
		c.addNote(BootLoader, "this disk has no UEFI boot loader. Unless another disk has one, the guest boots only with `--firmware bios`")
	}
	return c, err
}

func partitions(disk *io.SectionReader) ([]diskimage.Partition, error) {
	table, err := diskimage.Partitions(disk)
	if err != nil {
		return nil, err
	}
	if len(table) > maxPartitions {
		return nil, fmt.Errorf("the disk has %d partitions; the limit is %d", len(table), maxPartitions)
	}
	for _, p := range table {
		if p.At > disk.Size()-p.Size {
			return nil, fmt.Errorf("partition %d extends beyond the end of the disk: the image may be truncated", p.Number)
		}
	}
	return table, nil
}

func (m *Editor) editWindows(ctx context.Context, disk *io.SectionReader, edit func(context.Context, *volume, *Change) error) (*Change, error) {
	table, err := partitions(disk)
	if err != nil {
		return nil, err
	}
	c := &Change{}
	v, others, err := m.findWindows(ctx, disk, table)
	if err != nil {
		return nil, err
	}
	defer v.hide()
	c.parts = append(c.parts, v.part)
	if err = v.checkClean(ctx); err == nil {
		err = edit(ctx, v, c)
	}
	if err != nil {
		return nil, fmt.Errorf("partition %d: %w", v.Number, err)
	}
	for _, why := range others {
		c.addNote("not modified", "%s", why)
	}
	return c, nil
}

// findWindows returns the only volume that contains Windows. others has a message for each partition that could not be
// examined.
func (m *Editor) findWindows(ctx context.Context, disk io.ReaderAt, table []diskimage.Partition) (_ *volume, others []string, err error) {
	var found []*volume
	defer func() {
		for i := 0; err != nil && i < len(found); i++ {
			found[i].hide()
		}
	}()
	advice := "Specify the Windows boot disk. Logical partitions are not searched"
	for _, p := range table {
		var name [8]byte // the file system's OEM ID, in its boot sector
		if _, err := io.NewSectionReader(disk, p.At, p.Size).ReadAt(name[:], 3); err != nil && !errors.Is(err, io.EOF) {
			return nil, nil, fmt.Errorf("read partition %d: %w", p.Number, err)
		}
		switch {
		case string(name[:]) == "-FVE-FS-":
			others = append(others, fmt.Sprintf("partition %d is encrypted with BitLocker", p.Number))
			advice = "In the source VM, run `manage-bde -off C:`, wait until `manage-bde -status` shows it as decrypted, shut down, and import again"
		case p.Use == diskimage.ForDynamics: // writing to one half of a mirror would corrupt it
			others = append(others, fmt.Sprintf("partition %d belongs to a dynamic disk", p.Number))
			advice = "Drivers can only be injected into basic disks: install them in the source VM, and boot it once with a virtio disk"
		case string(name[:]) == "NTFS    ":
			v := &volume{part: m.show(disk, p), listed: map[string][]string{}}
			_, exists, err := v.find(ctx, systemHive)
			if exists {
				found = append(found, v)
				continue
			}
			v.hide()
			if errors.As(err, new(*sandbox.Failure)) {
				others = append(others, fmt.Sprintf("partition %d is unreadable: %v", p.Number, err))
				advice = "In the source VM, run `chkdsk /f`, shut down, and import again"
			} else if err != nil {
				return nil, nil, fmt.Errorf("partition %d: %w", p.Number, err)
			}
		}
	}
	switch len(found) {
	case 0:
		return nil, nil, fmt.Errorf("%s. %s", strings.Join(slices.Insert(others, 0, "no Windows installation found on the disk"), "; "), advice)
	case 1:
		return found[0], others, nil
	}
	return nil, nil, fmt.Errorf("partitions %d and %d both contain Windows: remove the unused installation in the source VM", found[0].Number, found[1].Number)
}
