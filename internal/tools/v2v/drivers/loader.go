package drivers

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/internal/tools/v2v/diskimage"
	"github.com/pollux-ha/pollux/internal/tools/v2v/sandbox"
)

// Paths on an EFI partition, as mtools writes them.
const (
	windowsLoader = "::/EFI/Microsoft/Boot/bootmgfw.efi"
	defaultFolder = "::/EFI/Boot"
	defaultLoader = defaultFolder + "/bootx64.efi"
)

// mendLoader puts Windows' boot manager where firmware without variables looks for one, unless a loader is there.
func (m *Medium) mendLoader(ctx context.Context, disk io.ReaderAt, table []diskimage.Partition, c *Change) error {
	for _, p := range table {
		if p.Use != diskimage.ForEFI {
			continue
		}
		efi := m.show(disk, p)
		boots, copied, err := efi.mendLoader(ctx)
		efi.hide()
		if err != nil {
			return fmt.Errorf("EFI partition %d: %w", p.Number, err)
		}
		if copied {
			c.parts = append(c.parts, efi)
			c.tell("boot loader", `the Windows boot manager was copied to EFI\Boot\bootx64.efi, where the guest's firmware expects it`)
		}
		if boots {
			return nil
		}
	}
	c.tell("boot loader", "this disk has no UEFI boot loader. Unless another disk has one, the guest boots only with `--firmware bios`")
	return nil
}

func (p *part) mendLoader(ctx context.Context) (boots, copied bool, err error) {
	mtools := func(program string, args ...string) ([]byte, error) {
		return p.box.Run(ctx, maxListing, program, append([]string{"-i", p.path}, args...)...)
	}
	listing, err := mtools("mdir", "-/", "-a", "-b", "::/EFI")
	if errors.As(err, new(*sandbox.Failure)) { // no such folder, or no FAT
		return false, false, nil
	} else if err != nil {
		return false, false, err
	}
	files := strings.Split(strings.ToLower(string(listing)), "\n")
	has := func(path string) bool { return slices.Contains(files, strings.ToLower(path)) }
	if has(defaultLoader) || !has(windowsLoader) {
		return has(defaultLoader), false, nil
	}
	if !has(defaultFolder + "/") {
		if _, err := mtools("mmd", defaultFolder); err != nil {
			return false, false, err
		}
	}
	_, err = mtools("mcopy", windowsLoader, defaultLoader)
	return true, true, err
}
