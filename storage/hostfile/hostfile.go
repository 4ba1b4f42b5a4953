// Package hostfile opens host files whose paths come from users: what a guest boots from, and what its memory is dumped
// to.
//
// Both run as root on behalf of users who may not be root on the host. So a file is checked by its real location, after
// resolving all links, and it is the checked descriptor that is read or written: the file can't be swapped in between.
package hostfile

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/volume"
)

// ErrForbidden means that the host's rules do not allow a path. It wraps errdefs.ErrRefused: the request is at fault,
// not the host.
var ErrForbidden error = forbiddenError{}

type forbiddenError struct{}

func (forbiddenError) Error() string { return "this host does not allow that file" }
func (forbiddenError) Unwrap() error { return errdefs.ErrRefused }

// Rules restrict the files that a guest may boot from. The zero value allows all.
type Rules struct {
	// Dirs are the directories that must contain the files, at any depth. If it is empty, Public applies.
	Dirs []string `json:"dirs,omitempty"`
	// Public allows only world-readable files. It applies only without Dirs.
	Public bool `json:"public,omitempty"`
	// State is Pollux's state directory, and Own the guest's directory in it.
	State string `json:"state,omitempty"`
	Own   string `json:"own,omitempty"`
	// Closed lists further files and directories that are forbidden, regardless of Dirs.
	Closed []string `json:"closed,omitempty"`
	// Aliases map names to files that the daemon itself has chosen. No rule applies to those.
	Aliases map[string]string `json:"aliases,omitempty"`
}

// Open opens a file for reading.
func (r Rules) Open(path string) (*os.File, error) {
	if file, ok := r.Aliases[path]; ok {
		return os.Open(file)
	}
	// O_PATH has no side effects, unlike opening a device or a pipe without a writer.
	place, err := open(path, unix.O_PATH)
	if err != nil {
		return nil, err
	}
	defer place.Close()
	info, err := place.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	at, err := locate(place)
	if err != nil {
		return nil, err
	}
	if err := r.check(at, info); err != nil {
		return nil, err
	}
	f, err := os.Open(fdPath(place))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.Unwrap(err)}
	}
	return f, nil
}

// Read reads a file of at most limit bytes.
func (r Rules) Read(path string, limit uint64) ([]byte, error) {
	f, err := r.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if uint64(info.Size()) > limit {
		return nil, fmt.Errorf("%s has %d bytes; the limit is %d", path, info.Size(), limit)
	}
	b := make([]byte, info.Size())
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return b, nil
}

// Check returns an error if a guest may not boot from a file.
func (r Rules) Check(path string) error {
	f, err := r.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func (r Rules) check(at location, info fs.FileInfo) error {
	if r.isPolluxState(at) || volume.Is(at.path) || slices.ContainsFunc(r.Closed, func(c string) bool { return at.in(c) || same(c, info) }) {
		return fmt.Errorf("%w: %s is reserved for Pollux", ErrForbidden, at)
	}
	switch {
	case r.Own != "" && at.in(r.Own):
	case len(r.Dirs) > 0:
		if !slices.ContainsFunc(r.Dirs, at.in) {
			return fmt.Errorf("%w: guests boot from files in %s here, and %s is in none of them. Copy it there, or add its directory to `boot` under [files] in this host's configuration",
				ErrForbidden, strings.Join(r.Dirs, ", "), at)
		}
	case r.Public && !at.public(info):
		return fmt.Errorf("%w: an API user specified %s, which is not world-readable. Make it readable, or add its directory to `boot` under [files] in this host's configuration",
			ErrForbidden, at)
	}
	return nil
}

// isPolluxState reports whether a file belongs to Pollux's state, other than the guest's own. Unrelated directories
// that an administrator has created there do not count.
func (r Rules) isPolluxState(at location) bool {
	if r.State == "" || !at.in(r.State) || r.Own != "" && at.in(r.Own) {
		return false
	}
	part, deeper := at.below(r.State)
	return !deeper || slices.Contains([]string{"pki", "keys", "guests", "deleted", "restores", "snapshots", "sealed"}, part) ||
		strings.HasPrefix(part, "raft") || strings.HasPrefix(part, "former-") || strings.HasPrefix(part, "pki.")
}

// Targets restrict where a guest's memory may be written to.
type Targets struct {
	// Dirs are the directories in which files may be created, at any depth. If it is empty, all but system and hidden
	// directories are allowed.
	Dirs []string
	// Closed lists directories that are forbidden, regardless of Dirs.
	Closed []string
}

// systemDirs hold executables and configuration. A file whose name and content a user controls must not be created in
// them.
var systemDirs = []string{
	"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/opt", "/proc", "/run", "/sbin", "/snap", "/sys", "/usr", "/var/cache", "/var/lib", "/var/spool",
}

// Create creates a file that only root can read. It never opens an existing one.
func (t Targets) Create(path string) (*os.File, error) {
	dir, err := t.openParent(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	fd, err := unix.Openat(int(dir.Fd()), filepath.Base(path), unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, &fs.PathError{Op: "create", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// Check returns an error if the file's directory is missing or not allowed.
func (t Targets) Check(path string) error {
	dir, err := t.openParent(path)
	if err != nil {
		return err
	}
	return dir.Close()
}

// OpenDir opens a directory in which files may be created. Links in it can't lead outside.
func (t Targets) OpenDir(path string) (*os.Root, error) {
	dir, err := t.openParent(filepath.Join(path, "file"))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	root, err := os.OpenRoot(fdPath(dir))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.Unwrap(err)}
	}
	return root, nil
}

// openParent checks and opens the directory of a file that is to be created.
func (t Targets) openParent(path string) (*os.File, error) {
	dir, err := open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	at, err := locate(dir)
	if err == nil {
		err = t.check(path, newLocation(filepath.Join(at.path, filepath.Base(path))))
	}
	if err != nil {
		dir.Close()
		return nil, err
	}
	return dir, nil
}

func (t Targets) check(path string, at location) error {
	if slices.ContainsFunc(t.Closed, at.in) {
		return fmt.Errorf("%w: %s is in a location reserved for Pollux", ErrForbidden, at)
	}
	if len(t.Dirs) > 0 {
		// Directories whose names match come first: the others may be on a hung file server.
		likely := slices.DeleteFunc(slices.Clone(t.Dirs), func(dir string) bool {
			prefix := strings.TrimSuffix(filepath.Clean(dir), "/") + "/"
			return !strings.HasPrefix(path, prefix) && !strings.HasPrefix(at.path, prefix)
		})
		if !slices.ContainsFunc(append(likely, t.Dirs...), at.in) {
			return fmt.Errorf("%w: dumps go to %s here (`dumps` under [files] in this host's configuration)", ErrForbidden, strings.Join(t.Dirs, ", "))
		}
		return nil
	}
	if slices.ContainsFunc(systemDirs, at.in) || strings.Contains(at.path, "/.") {
		return fmt.Errorf("%w: %s is in a system or hidden directory. Choose another directory, like /var/tmp, or add this one to `dumps` under [files] in this host's configuration",
			ErrForbidden, at)
	}
	return nil
}

func open(path string, flags int) (*os.File, error) {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// fdPath returns a path that refers to an open file, even if that has been moved.
func fdPath(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// location is a resolved path with its parent directories, innermost first.
type location struct {
	path string
	dirs []fs.FileInfo
}

func (l location) String() string { return l.path }

// locate returns the location of an open file.
func locate(f *os.File) (location, error) {
	path, err := os.Readlink(fdPath(f))
	if err != nil {
		return location{}, fmt.Errorf("resolve %s: %w", f.Name(), err)
	}
	if at, err := os.Stat(path); err != nil || !same(fdPath(f), at) {
		return location{}, fmt.Errorf("%s was moved or removed while it was being checked: try again", f.Name())
	}
	return newLocation(path), nil
}

func newLocation(path string) location {
	l := location{path: path}
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		// A directory that can't be inspected matches nothing, and is not public.
		info, _ := os.Stat(dir)
		l.dirs = append(l.dirs, info)
		if dir == filepath.Dir(dir) {
			return l
		}
	}
}

// in reports whether the file is in a directory, at any depth. It compares inodes, not names, because a directory may
// be mounted in several places.
func (l location) in(dir string) bool { return l.depth(dir) >= 0 }

func (l location) depth(dir string) int {
	info, err := os.Stat(dir)
	if err != nil {
		return -1
	}
	return slices.IndexFunc(l.dirs, func(d fs.FileInfo) bool { return d != nil && os.SameFile(d, info) })
}

// below returns the first path component from dir to the file, and whether that is a directory.
func (l location) below(dir string) (part string, deeper bool) {
	n := l.depth(dir)
	if n <= 0 {
		return filepath.Base(l.path), false
	}
	return l.dirs[n-1].Name(), true
}

// public reports whether every user may read the file.
func (l location) public(file fs.FileInfo) bool {
	return file.Mode()&0o004 != 0 && !slices.ContainsFunc(l.dirs, func(d fs.FileInfo) bool { return d == nil || d.Mode()&0o001 == 0 })
}

func same(path string, info fs.FileInfo) bool {
	o, err := os.Stat(path)
	return err == nil && os.SameFile(o, info)
}
