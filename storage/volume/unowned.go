package volume

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// Unowned returns the volumes of a storage directory to which no link in the state directory points. A guest name
// restricts the search to the disks of that guest.
func Unowned(stateDir, root, guest string) ([]Volume, error) {
	pattern := "*/*/*"
	if guest != "" {
		pattern = filepath.Join(Guests, guest, "*")
	}
	names, err := fs.Glob(os.DirFS(root), pattern)
	var found []Volume
	for _, name := range names {
		if m := layout.FindStringSubmatch(filepath.Join(root, name)); m != nil {
			found = append(found, Volume{root, m[2], m[3], m[4]})
		}
	}
	// A link is older than its volume, so it is looked for afterwards. A second search finds those in directories that
	// were renamed during the first.
	for range 2 {
		linked := map[string]bool{}
		if len(found) > 0 && err == nil {
			err = findLinks(stateDir, 0, linked)
		}
		// Names are compared, not paths: two paths can lead to the same directory.
		found = slices.DeleteFunc(found, func(v Volume) bool { return linked[v.Name] })
	}
	if err != nil {
		return nil, fmt.Errorf("look for the owners of the volumes in %s: %w", root, err)
	}
	return slices.DeleteFunc(found, func(v Volume) bool { // it may have been deleted together with its link
		info, err := os.Lstat(v.Path())
		return err != nil || !info.Mode().IsRegular()
	}), nil
}

// findLinks collects the file names that links point to. An operator may have replaced a directory such as guests or
// guests/NAME with a link.
func findLinks(dir string, depth int, names map[string]bool) error {
	entries, err := os.ReadDir(dir)
	if depth > 0 && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR)) {
		return nil
	}
	for _, e := range entries {
		path, isLink := filepath.Join(dir, e.Name()), e.Type() == fs.ModeSymlink
		if isLink {
			to, _ := os.Readlink(path) // it may just have been removed
			names[filepath.Base(to)] = true
		}
		if e.IsDir() && e.Name() != "lost+found" || isLink && depth < 2 {
			err = cmp.Or(err, findLinks(path, depth+1, names))
		}
	}
	return err
}

// Owner returns the owner in a volume's stamp, which is zero if it has none.
func (v Volume) Owner() Owner {
	s, _, _ := readStampFile(v.Path() + GenerationSuffix)
	return s.Owner
}

// Purge deletes a volume that has no link. It returns an error if a process has the file locked.
func (v Volume) Purge() error {
	if err := checkUnused(v.Path()); err != nil {
		return err
	}
	err := v.remove()
	_ = unix.Rmdir(filepath.Dir(v.Path())) // if it is empty now
	return err
}

// checkUnused returns an error if a data plane has a disk file open.
func checkUnused(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB); err != nil {
		return fmt.Errorf("%s is in use: %w", path, err)
	}
	return unix.Flock(int(f.Fd()), unix.LOCK_UN)
}
