package diskimage

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// A valid image is not always the latest state of its VM. Neighbouring files reveal that.

var (
	// ErrSnapshots means that later writes to a disk are in other files.
	ErrSnapshots = errors.New("the image has snapshots")
	// ErrRunning means that the image's VM is running or suspended.
	ErrRunning = errors.New("its VM was not shut down")
)

// CheckLatest returns an error if an image is the base of snapshots, or belongs to a VM that is running or suspended.
func CheckLatest(image string, o Options) error {
	s, err := openDisk(image, o)
	if err != nil {
		return err
	}
	defer s.Close()
	return s.checkLatest()
}

func (s *source) checkLatest() error {
	if s.isDevice || s.backup != nil || s.within != "" { // every backup of a chain is a restore point
		return nil
	}
	if s.suspended {
		return fmt.Errorf("%w: the image is marked as in a saved state. Resume the source VM and shut it down", ErrRunning)
	}
	paths := []string{s.name()}
	if real, err := filepath.EvalSymlinks(s.name()); err == nil && real != s.name() {
		paths = append(paths, real)
	}
	for _, image := range paths {
		if found := snapshotsOf(image, s.id); len(found) > 0 {
			return fmt.Errorf("%w, and lacks everything that was written to %s. Delete (merge) the VM's snapshots or checkpoints on the source system, "+
				"or flatten the newest one with `qemu-img convert`. To import the older state on purpose, copy the image to another directory", ErrSnapshots, textfmt.Text(textfmt.Some(found, 4)))
		}
		if found := vmwareRuntimeFiles(image); len(found) > 0 {
			return fmt.Errorf("%w: VMware keeps %s only for a running or suspended VM. Shut it down, and copy its files again if these are copies. "+
				"If its host has crashed, move the listed files away to import the crash-consistent disk", ErrRunning, textfmt.Text(textfmt.Some(found, 4)))
		}
	}
	return nil
}

// namesIn lists a directory, ignoring errors.
func namesIn(dir string) (names []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// peek returns the parsed header of a regular file, even if the rest of the file is damaged.
func peek(path string) content {
	if st, err := os.Stat(path); err != nil || !st.Mode().IsRegular() {
		return content{}
	}
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return content{}
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return content{}
	}
	c, _ := recognize(f, st.Size())
	return c
}

// baseName returns the last element of a Linux or Windows path.
func baseName(name string) string { return path.Base(strings.ReplaceAll(name, `\`, "/")) }

var (
	// snapshotName matches the snapshot files of VMware and Hyper-V, and captures the stem of their base. It also finds
	// those that lack a descriptor.
	snapshotName = regexp.MustCompile(`(?i)^(.+?)(?:-\d{6}-(?:delta|sesparse)\.vmdk|_[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\.avhdx?)$`)
	// runtimeName matches VMware's swap and suspend files, and captures the name of their VM.
	runtimeName = regexp.MustCompile(`(?i)^(.+?)(?:-[0-9a-f]{8})?\.(?:vswp|vmss)$`)
)

func stem(name string) string {
	return strings.TrimSuffix(strings.TrimSuffix(name, filepath.Ext(name)), "-flat")
}

// snapshotsOf returns the files that hold later writes to an image with this content.id.
func snapshotsOf(image, id string) (found []string) {
	dir, name := filepath.Split(image)
	files := map[string]content{}
	for _, folder := range []string{".", "Snapshots"} { // the second is VirtualBox's
		for _, other := range namesIn(filepath.Join(dir, folder)) {
			if other = filepath.Join(folder, other); other != name {
				files[other] = peek(filepath.Join(dir, other))
			}
		}
	}
	names := []string{name} // names by which a snapshot may refer to the image
	for other, c := range files {
		if slices.Contains(c.extents, name) {
			names = append(names, other)
		}
	}
	if strings.HasSuffix(name, "-flat.vmdk") {
		names = append(names, stem(name)+".vmdk")
	}
	for other, c := range files {
		byName := snapshotName.FindStringSubmatch(filepath.Base(other))
		if id != "" && c.parentID == id || byName != nil && equalNames(byName[1], stem(name)) && sameFamily(other, name) ||
			slices.ContainsFunc(names, func(name string) bool { return equalNames(baseName(c.backing), name) }) {
			found = append(found, other)
		}
	}
	slices.Sort(found)
	return append(found, parallelsSnapshots(image)...)
}

// sameFamily reports whether a snapshot file has the format of an image, by their extensions. A flattened copy may have
// the same stem.
func sameFamily(snapshot, image string) bool {
	kind := strings.Replace(strings.ToLower(filepath.Ext(snapshot)), ".avhd", ".vhd", 1)
	return strings.EqualFold(kind, filepath.Ext(image))
}

// parallelsSnapshots returns the other images in the folder of a Parallels disk. Their headers do not show that they
// depend on one another.
func parallelsSnapshots(image string) []string {
	dir, name := filepath.Split(image)
	names := namesIn(filepath.Join(dir, "."))
	if filepath.Ext(name) != ".hds" || !slices.Contains(names, "DiskDescriptor.xml") {
		return nil
	}
	return slices.DeleteFunc(names, func(other string) bool { return other == name || filepath.Ext(other) != ".hds" })
}

// vmwareRuntimeFiles returns the lock, swap and suspend files in a VMDK's directory. ESXi's locks on NFS are invisible
// to this host's kernel.
func vmwareRuntimeFiles(image string) []string {
	dir, name := filepath.Split(image)
	if !strings.EqualFold(filepath.Ext(name), ".vmdk") {
		return nil
	}
	return slices.DeleteFunc(namesIn(filepath.Join(dir, ".")), func(other string) bool {
		vm := runtimeName.FindStringSubmatch(other)
		ofThisVM := vm != nil && (stem(name) == vm[1] || strings.HasPrefix(name, vm[1]+"_"))
		return !ofThisVM && other != stem(name)+".vmdk.lck" && !strings.HasPrefix(other, ".lck-")
	})
}
