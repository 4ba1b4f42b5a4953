// Package volume keeps files in storage directories, each owned by a symbolic link in the state directory:
//
//	STATE/guests/ehr/disk1.raw -> STORAGE/guests/ehr/disk1.5f0c9a1e77b2d403.raw
//
// A volume's name is never reused, so renaming its link is as atomic as renaming a file. The link is created first and
// removed last, so a crash leaves no volume without an owner. Links that an operator has made own nothing.
//
// A path proves nothing about what is mounted there. A storage directory therefore has an Identity, and a linked disk
// file has a Generation.
package volume

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/pollux-ha/pollux/storage/durable"
)

// The subdirectories of a storage directory.
const (
	Guests    = "guests"
	Snapshots = "snapshots"
	Deleted   = "deleted"
)

var layout = regexp.MustCompile(`^(/.*?)/?(` + Guests + "|" + Snapshots + "|" + Deleted + `)/([^/]+)/([^/]+\.[0-9a-f]{16}\.[a-z0-9]+)$`)

// Volume is the file Root/Area/Folder/Name.
type Volume struct{ Root, Area, Folder, Name string }

// Path is the volume's file.
func (v Volume) Path() string { return filepath.Join(v.Root, v.Area, v.Folder, v.Name) }

// OriginalName is Name without its unique part.
func (v Volume) OriginalName() string {
	ext := filepath.Ext(v.Name)
	base := strings.TrimSuffix(v.Name, ext)
	return strings.TrimSuffix(base, filepath.Ext(base)) + ext
}

// CheckIn is Awaited for the volumes of a directory.
func CheckIn(dir string) (err error) {
	for link := range In(dir) {
		err = cmp.Or(err, Awaited(link))
	}
	return err
}

// Is reports whether a resolved path is that of a volume.
func Is(path string) bool { return layout.MatchString(path) }

// Of returns the volume that a path owns. It does not access the storage.
func Of(link string) (Volume, bool) {
	to := readOwnLink(link)
	m := layout.FindStringSubmatch(to)
	if m == nil {
		return Volume{}, false
	}
	return Volume{m[1], m[2], m[3], m[4]}, true
}

// readOwnLink ignores the links of other users, because a guest's process can create links too.
func readOwnLink(link string) string {
	var st syscall.Stat_t
	if syscall.Lstat(link, &st) != nil || int(st.Uid) != os.Geteuid() {
		return ""
	}
	to, _ := os.Readlink(link)
	return to
}

// Create makes an empty volume and its link, durably. It adds a unique part to v.Name, which needs an extension.
func Create(link string, v Volume) error {
	return place(link, v, func(path string) error {
		f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if err != nil {
			return err
		}
		return cmp.Or(f.Sync(), f.Close(), durable.SyncDir(filepath.Dir(path)))
	})
}

// Adopt is Create for a file that is on the storage already.
func Adopt(link string, v Volume, file string) error {
	return place(link, v, func(path string) error { return durable.Rename(file, path) })
}

func place(link string, v Volume, create func(path string) error) error {
	if err := CheckMounted(v.Root); err != nil {
		return err
	}
	var id [8]byte
	rand.Read(id[:])
	ext := filepath.Ext(v.Name)
	v.Name = fmt.Sprintf("%s.%x%s", strings.TrimSuffix(v.Name, ext), id, ext)
	if err := durable.MkdirAll(filepath.Dir(v.Path()), 0o700); err != nil {
		return err
	}
	if err := os.Symlink(v.Path(), link); err != nil {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(link)); err != nil {
		return err
	}
	return create(v.Path())
}

// Link atomically replaces a path with a link to the volume.
func (v Volume) Link(link string) error {
	next := link + ".link"
	_ = os.Remove(next) // left by a crash
	if err := os.Symlink(v.Path(), next); err != nil {
		return err
	}
	return durable.Rename(next, link)
}

// Remove deletes a file or link, and the volume that it owns. It fails and keeps the link while the volume is
// unavailable, unless its storage is gone.
func Remove(path string) error {
	if v, owns := Of(path); owns {
		err := Available(path)
		if err == nil {
			err = v.remove()
		}
		if err != nil && !errors.Is(err, ErrGone) {
			return err
		}
	}
	err := os.Remove(path)
	if err == nil {
		_ = os.Remove(path + GenerationSuffix) // it holds for no other file
	}
	return err
}

func (v Volume) remove() error {
	for _, path := range []string{v.Path() + PreviousSuffix, v.Path() + GenerationSuffix, v.Path()} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if err := durable.SyncDir(filepath.Dir(v.Path())); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// In returns the volumes that the entries of a directory own, by link.
func In(dir string) map[string]Volume {
	all := map[string]Volume{}
	entries, _ := os.ReadDir(dir) // later accesses report the error
	for _, e := range entries {
		if link := filepath.Join(dir, e.Name()); e.Type() == fs.ModeSymlink {
			if v, owns := Of(link); owns {
				all[link] = v
			}
		}
	}
	return all
}

// RemoveAll deletes a directory and the volumes that its entries own.
func RemoveAll(dir string) (err error) {
	for link := range In(dir) {
		err = errors.Join(err, Remove(link))
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

// SetAside moves the volumes of a directory to a folder of Deleted, where an operator can distinguish them from those
// in use.
func SetAside(dir, folder string) (err error) {
	for link, v := range In(dir) {
		err = errors.Join(err, v.rename(link, Volume{v.Root, Deleted, folder, v.Name}))
	}
	return err
}

func (v Volume) rename(link string, to Volume) error {
	if err := Available(link); errors.Is(err, ErrGone) {
		return nil
	} else if err != nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(to.Path()), 0o700); err != nil {
		return err
	}
	_ = os.Rename(v.Path()+PreviousSuffix, to.Path()+PreviousSuffix) // most volumes have none
	if err := durable.Rename(v.Path(), to.Path()); err != nil {
		return err
	}
	_ = os.Rename(v.Path()+GenerationSuffix, to.Path()+GenerationSuffix) // snapshots have none
	_ = syscall.Rmdir(filepath.Dir(v.Path()))                            // if it is empty now
	return to.Link(link)
}

// Relocate repairs the links in a directory after a storage directory has got another path, which is among roots. It
// follows only copies that have the recorded generation. A file that still exists at the old path is left only if idle
// is true: then no process of the guest may be starting.
func Relocate(dir string, roots []string, idle bool) (err error) {
	for link, v := range In(dir) {
		if slices.Contains(roots, v.Root) {
			continue
		}
		old, missing := os.Stat(link)
		if _, stamped, _ := readRecord(link); !errors.Is(missing, fs.ErrNotExist) && (!idle || !stamped || checkUnused(link) != nil) {
			continue
		}
		for _, v.Root = range roots {
			info, missing := os.Stat(v.Path())
			if missing != nil || CheckMounted(v.Root) != nil || verifyAt(link, v.Path()) != nil {
				continue
			}
			// The old file may have been repaired offline since, or the copy may be incomplete.
			if old == nil || info.Size() == old.Size() && info.ModTime().Add(timeSlack).After(old.ModTime()) {
				err = errors.Join(err, v.Link(link))
				break
			}
		}
	}
	return err
}
