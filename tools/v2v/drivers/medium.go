package drivers

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/tools/sandbox"
)

const (
	maxDrivers     = 128 << 20 // total bytes read from the ISO
	maxDriverFiles = 32        // per driver
)

// driver is a virtio-win driver for a device that guests have.
type driver struct {
	folder string // on the ISO, in lower case
	name   string // of its .inf, .cat and .sys
	needed bool
}

// wanted lists the network driver first: Windows installs them in this order, and may wait for user input at any of
// them.
var wanted = []driver{{"netkvm", "netkvm", true}, {"viostor", "viostor", true}, {"vioserial", "vioser", false}, {"balloon", "balloon", false}, {"viorng", "viorng", false}, {"pvpanic", "pvpanic", false}}

// Medium is a virtio-win ISO.
type Medium struct {
	*Editor
	// SecureBoot is true if the guest uses Secure Boot, and so accepts fewer signatures.
	SecureBoot bool

	file  *os.File
	path  string                       // in the sandbox
	files map[string]map[string]string // paths on the ISO, by lowercase "folder/release" and file name
}

// Check returns an error if a tool is missing or iso is not an ISO image. It does not read the drivers, and needs no
// privileges.
func Check(iso string) error {
	f, _, err := openISO(iso)
	if err == nil {
		f.Close()
	}
	return err
}

// CheckTools returns an error that names the missing tools for editing Windows.
func CheckTools(more ...string) error {
	var missing []string
	for _, tool := range append([]string{"ntfs-3g.probe", "ntfsls", "ntfscat", "ntfsinfo", "ntfscp", "hivexregedit"}, more...) {
		if _, err := sandbox.Find(tool); err != nil {
			missing = append(missing, tool)
		}
	}
	if missing != nil {
		return fmt.Errorf("driver injection tools are missing (%s): apt-get install ntfs-3g libwin-hivex-perl mtools xorriso", strings.Join(missing, ", "))
	}
	return nil
}

func openISO(iso string) (f *os.File, size int64, err error) {
	if err := CheckTools("mdir", "mmd", "mcopy", "xorriso"); err != nil {
		return nil, 0, err
	}
	if f, err = os.Open(iso); err != nil {
		return nil, 0, fmt.Errorf("open the driver ISO: %w", err)
	}
	if st, _ := f.Stat(); st != nil && st.IsDir() {
		err = errors.New("it is a directory: specify the ISO image")
	} else if size, err = f.Seek(0, io.SeekEnd); err == nil {
		err = cdimage.Check(f, size)
	}
	if err != nil {
		f.Close()
		return nil, 0, fmt.Errorf("%s: %w", iso, err)
	}
	return f, size, nil
}

// driverFile matches a line of xorriso's listing with a file that Windows needs for a driver. Debug symbols and
// documentation are excluded.
var driverFile = regexp.MustCompile(`(?im)^'(/(\w+/[\w.]+)/amd64/(\w[\w.-]{0,63}\.(?:inf|cat|sys|dll|exe)))'$`)

// Open opens a virtio-win ISO and lists its drivers.
func Open(ctx context.Context, iso string) (*Medium, error) {
	f, size, err := openISO(iso)
	if err != nil {
		return nil, err
	}
	box, err := sandbox.Open()
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("inject drivers: %w", err)
	}
	m := &Medium{file: f, Editor: &Editor{box}, files: map[string]map[string]string{}}
	m.path, _ = box.Show(sandbox.NewDraft(f, size, sandbox.Limits{}))
	listing, err := m.xorriso(ctx, maxListing, "-find", "/", "-type", "f")
	for _, found := range driverFile.FindAllStringSubmatch(string(listing), -1) {
		folder := strings.ToLower(found[2])
		if m.files[folder] == nil {
			m.files[folder] = map[string]string{}
		}
		m.files[folder][strings.ToLower(found[3])] = found[1]
	}
	if err == nil && len(m.releases()) == 0 {
		err = errors.New("not a virtio-win ISO: expected files such as viostor/2k22/amd64/viostor.sys")
	}
	if err != nil {
		m.Close()
		return nil, fmt.Errorf("read %s: %w", iso, err)
	}
	return m, nil
}

// Close releases the ISO and the sandbox. Prepared changes stay valid.
func (m *Medium) Close() {
	m.box.Close()
	m.file.Close()
}

func (m *Medium) xorriso(ctx context.Context, limit int, args ...string) ([]byte, error) {
	return m.box.Run(ctx, limit, "xorriso", append([]string{"-no_rc", "-report_about", "SORRY", "-indev", "stdio:" + m.path}, args...)...)
}

// releases returns the ISO's names for the Windows versions for which it has a disk driver.
func (m *Medium) releases() (all []string) {
	for _, folder := range slices.Sorted(maps.Keys(m.files)) {
		if release, ok := strings.CutPrefix(folder, "viostor/"); ok {
			all = append(all, release)
		}
	}
	return all
}

// readDrivers reads the drivers for a Windows version. It never substitutes those of another version, which Windows may
// reject and then fail to boot.
func (m *Medium) readDrivers(ctx context.Context, r release) (taken []string, files map[string][]byte, err error) {
	files = map[string][]byte{}
	remaining := maxDrivers
	for _, d := range wanted {
		has := m.files[d.folder+"/"+r.folder]
		switch complete := has[d.name+".inf"] != "" && has[d.name+".cat"] != "" && has[d.name+".sys"] != ""; {
		case !complete && d.needed:
			return nil, nil, fmt.Errorf("the ISO has no driver %s for %s (%s/%s/amd64): use a version of virtio-win that includes it. This one supports %s",
				d.name, r.name, d.folder, r.folder, strings.Join(m.releases(), ", "))
		case !complete:
			continue
		case len(has) > maxDriverFiles:
			return nil, nil, fmt.Errorf("the driver %s has %d files on the ISO; the limit is %d", d.name, len(has), maxDriverFiles)
		}
		for name, path := range has {
			data, err := m.xorriso(ctx, remaining, "-osirrox", "on", "-concat", "overwrite", "-", path)
			if err != nil {
				return nil, nil, fmt.Errorf("read %s from the ISO: %w", path, err)
			}
			// All files go into one directory. Libraries that several drivers ship must be identical.
			if other, twice := files[name]; twice && !bytes.Equal(other, data) {
				return nil, nil, fmt.Errorf("two drivers on the ISO have different files named %s: use another version of virtio-win", name)
			}
			files[name], remaining = data, remaining-len(data)
		}
		taken = append(taken, d.name)
	}
	return taken, files, checkViostor(files)
}
