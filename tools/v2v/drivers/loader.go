package drivers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/sandbox"
	"github.com/pollux-ha/pollux/tools/v2v/diskimage"
)

// BootLoader is the subject of notes on UEFI's boot loader.
const BootLoader = "boot loader"

// Paths on an EFI partition, in mtools syntax.
const (
	defaultFolder = "::/EFI/Boot"
	defaultLoader = defaultFolder + "/bootx64.efi"
)

// loaders are in order of preference: Secure Boot needs shim before GRUB.
var loaders = []struct {
	pattern    string            // below EFI, in lower case
	companions map[string]string // files it loads from its own directory, with their new names if those differ
}{
	{"microsoft/boot/bootmgfw.efi", nil},
	{"*/shimx64.efi", map[string]string{"grubx64.efi": "", "mmx64.efi": ""}},
	{"redhat/shim.efi", map[string]string{"grubx64.efi": ""}},
	{"centos/shim.efi", map[string]string{"grubx64.efi": ""}},
	{"*/shim.efi", map[string]string{"grub.efi": "", "grub.cfg": "", "mokmanager.efi": ""}}, // SUSE
	{"*/grubx64.efi", nil},
	{"systemd/systemd-bootx64.efi", nil},
	{"*/grub.efi", map[string]string{"grub.conf": "bootx64.conf"}}, // RHEL 6
}

// plainPath matches paths that have no mtools wildcards.
var plainPath = regexp.MustCompile(`^::/[\w ./-]{1,200}$`)

// AddFallbackLoader extends c so that firmware without variables finds the system's boot loader. It reports whether the
// disk has one.
func (m *Editor) AddFallbackLoader(ctx context.Context, disk *io.SectionReader, c *Change) (boots bool, err error) {
	table, err := partitions(disk)
	if err != nil {
		return false, err
	}
	for _, p := range table {
		if p.Use != diskimage.ForEFI {
			continue
		}
		efi := m.show(disk, p)
		boots, err = efi.addFallbackLoader(ctx, c)
		if efi.hide(); err != nil {
			return false, fmt.Errorf("EFI partition %d: %w", p.Number, err)
		}
		if boots {
			break
		}
	}
	return boots, nil
}

func (p *part) addFallbackLoader(ctx context.Context, c *Change) (boots bool, err error) {
	listing, err := p.box.Run(ctx, maxListing, "mdir", "-i", p.path, "-/", "-a", "-b", "::/EFI")
	if errors.As(err, new(*sandbox.Failure)) { // no such folder, or no FAT
		return false, nil
	} else if err != nil {
		return false, err
	}
	files := strings.Split(strings.ToLower(string(listing)), "\n")
	if slices.Contains(files, strings.ToLower(defaultLoader)) {
		return true, nil
	}
	loader, copies := fallbackCopies(files)
	if loader == "" {
		return false, nil
	}
	if !slices.Contains(files, strings.ToLower(defaultFolder)+"/") {
		if _, err := p.box.Run(ctx, maxListing, "mmd", "-i", p.path, defaultFolder); err != nil {
			return false, err
		}
	}
	for _, from := range slices.Sorted(maps.Keys(copies)) {
		if _, err := p.box.Run(ctx, maxListing, "mcopy", "-o", "-i", p.path, from, copies[from]); err != nil {
			return false, err
		}
	}
	c.parts = append(c.parts, p)
	c.addNote(BootLoader, "the boot manager was copied from %s to %s, where the guest's firmware expects it", loader[3:], defaultLoader[3:])
	if !strings.Contains(loader, "microsoft") {
		c.addAction("boot entry", "updates do not reach the fallback loader: in the guest, add an entry for the original with `grub-install` or `efibootmgr --create`")
	}
	return true, nil
}

// fallbackCopies picks the loader among the files of an EFI partition, and maps the files to copy to their destinations.
func fallbackCopies(files []string) (loader string, copies map[string]string) {
	for _, l := range loaders {
		for _, file := range files {
			if match, _ := path.Match("::/efi/"+l.pattern, file); !match || !plainPath.MatchString(file) || strings.EqualFold(path.Dir(file), defaultFolder) {
				continue
			}
			copies = map[string]string{file: defaultLoader}
			for name, renamed := range l.companions {
				if from := path.Dir(file) + "/" + name; slices.Contains(files, from) {
					copies[from] = defaultFolder + "/" + cmp.Or(renamed, name)
				}
			}
			return file, copies
		}
	}
	return "", nil
}
