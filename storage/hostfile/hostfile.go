// Package hostfile opens files of a host whose names somebody else has chosen: what a guest boots from, and what its memory is dumped to.
//
// Both are done as root, for people who may not be root there. So a file is judged by where it really lies, whatever links have led to it,
// and the very file that was judged is the one that is read or written: nothing can be put in its place in between.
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

// ErrForbidden says that a file is there, or could be, and that the host does not let guests have it.
// It is also a errdefs.ErrRefused: the request is at fault, not the host.
var ErrForbidden error = forbiddenError{}

type forbiddenError struct{}

func (forbiddenError) Error() string { return "this host does not allow that file" }
func (forbiddenError) Unwrap() error { return errdefs.ErrRefused }

// Rules say which files a guest may boot from. The zero value allows all.
type Rules struct {
	// Dirs are the directories that the files must lie in, at any depth. None: Public decides.
	Dirs []string `json:"dirs,omitempty"`
	// Public allows only what every user of the host may read. It counts where there are no Dirs.
	Public bool `json:"public,omitempty"`
	// State is the directory in which Pollux keeps its state, and Own the guest's own directory in it.
	State string `json:"state,omitempty"`
	Own   string `json:"own,omitempty"`
	// Closed are further files and directories that no guest gets anything of, whatever Dirs say.
	Closed []string `json:"closed,omitempty"`
	// Aliases map names to files that the daemon itself has chosen. No rule applies to those.
	Aliases map[string]string `json:"aliases,omitempty"`
}

// Open opens a file for reading.
func (r Rules) Open(path string) (*os.File, error) {
	if file, ok := r.Aliases[path]; ok {
		return os.Open(file)
	}
	// O_PATH touches nothing: to open a device, or a pipe without a writer, may do more than one wants.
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
	at, err := find(place)
	if err != nil {
		return nil, err
	}
	if err := r.check(at, info); err != nil {
		return nil, err
	}
	f, err := os.Open(descriptor(place))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.Unwrap(err)}
	}
	return f, nil
}

// Read reads a file of at most so many bytes.
func (r Rules) Read(path string, most uint64) ([]byte, error) {
	f, err := r.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if uint64(info.Size()) > most {
		return nil, fmt.Errorf("%s has %d bytes; the limit is %d", path, info.Size(), most)
	}
	b := make([]byte, info.Size())
	if _, err := io.ReadFull(f, b); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return b, nil
}

// Check says why a guest may not boot from a file; nil where it may.
func (r Rules) Check(path string) error {
	f, err := r.Open(path)
	if err != nil {
		return err
	}
	return f.Close()
}

func (r Rules) check(at location, info fs.FileInfo) error {
	if r.ofPollux(at) || volume.Is(at.path) || slices.ContainsFunc(r.Closed, func(c string) bool { return at.in(c) || same(c, info) }) {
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

// ofPollux says whether a file is a part of the product's state other than the guest's own. Directories that somebody has made there for
// other things are like any other.
func (r Rules) ofPollux(at location) bool {
	if r.State == "" || !at.in(r.State) || r.Own != "" && at.in(r.Own) {
		return false
	}
	part, deeper := at.below(r.State)
	return !deeper || slices.Contains([]string{"pki", "keys", "guests", "deleted", "restores", "snapshots", "sealed"}, part) ||
		strings.HasPrefix(part, "raft") || strings.HasPrefix(part, "former-") || strings.HasPrefix(part, "pki.")
}

// Targets say where a guest's memory may be written to.
type Targets struct {
	// Dirs are the directories that may take new files, at any depth. None: all but those of the system, and hidden ones.
	Dirs []string
	// Closed are directories that take none, whatever Dirs say.
	Closed []string
}

// system are the directories whose files a machine runs, or obeys. A file that somebody else has named and filled belongs into none of them.
var system = []string{
	"/bin", "/boot", "/dev", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/opt", "/proc", "/run", "/sbin", "/snap", "/sys", "/usr", "/var/cache", "/var/lib", "/var/spool",
}

// Create makes a new file that only root can read. It never opens one that is there.
func (t Targets) Create(path string) (*os.File, error) {
	dir, err := t.enter(path)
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

// Check says why no file can be made there, as far as its directory is concerned.
func (t Targets) Check(path string) error {
	dir, err := t.enter(path)
	if err != nil {
		return err
	}
	return dir.Close()
}

// OpenDir opens a directory in which files may be made. Nothing outside of it can be reached from there, whatever links it has.
func (t Targets) OpenDir(path string) (*os.Root, error) {
	dir, err := t.enter(filepath.Join(path, "file"))
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	root, err := os.OpenRoot(descriptor(dir))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: errors.Unwrap(err)}
	}
	return root, nil
}

// enter opens the directory of a file that may be made.
func (t Targets) enter(path string) (*os.File, error) {
	dir, err := open(filepath.Dir(path), unix.O_PATH|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	at, err := find(dir)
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
	if slices.ContainsFunc(system, at.in) || strings.Contains(at.path, "/.") {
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

// descriptor is a path that leads to an open file, wherever that is now.
func descriptor(f *os.File) string { return fmt.Sprintf("/proc/self/fd/%d", f.Fd()) }

// location is a path without links, with the directories that it leads through: the innermost first.
type location struct {
	path string
	dirs []fs.FileInfo
}

func (l location) String() string { return l.path }

// find says where an open file lies.
func find(f *os.File) (location, error) {
	path, err := os.Readlink(descriptor(f))
	if err != nil {
		return location{}, fmt.Errorf("resolve %s: %w", f.Name(), err)
	}
	if at, err := os.Stat(path); err != nil || !same(descriptor(f), at) {
		return location{}, fmt.Errorf("%s was moved or removed while it was being checked: try again", f.Name())
	}
	return newLocation(path), nil
}

func newLocation(path string) location {
	l := location{path: path}
	for dir := filepath.Dir(path); ; dir = filepath.Dir(dir) {
		// One that can't be looked at is nobody's, and not public.
		info, _ := os.Stat(dir)
		l.dirs = append(l.dirs, info)
		if dir == filepath.Dir(dir) {
			return l
		}
	}
}

// in says whether the file lies in a directory, at any depth. Directories are compared, not names: they may be mounted in several places.
func (l location) in(dir string) bool { return l.depth(dir) >= 0 }

func (l location) depth(dir string) int {
	info, err := os.Stat(dir)
	if err != nil {
		return -1
	}
	return slices.IndexFunc(l.dirs, func(d fs.FileInfo) bool { return d != nil && os.SameFile(d, info) })
}

// below is the first part of the way from a directory to the file, and whether that is a directory itself.
func (l location) below(dir string) (part string, deeper bool) {
	n := l.depth(dir)
	if n <= 0 {
		return filepath.Base(l.path), false
	}
	return l.dirs[n-1].Name(), true
}

// public says whether every user may read the file.
func (l location) public(file fs.FileInfo) bool {
	return file.Mode()&0o004 != 0 && !slices.ContainsFunc(l.dirs, func(d fs.FileInfo) bool { return d == nil || d.Mode()&0o001 == 0 })
}

func same(path string, info fs.FileInfo) bool {
	o, err := os.Stat(path)
	return err == nil && os.SameFile(o, info)
}
