package diskimage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/blockdev"
)

// ErrChanged means that an image was written during its import, so the copy would be inconsistent.
var ErrChanged = errors.New("the image changed during the import")

// stamps maps each file of an image to a string that changes when the file is written or replaced.
type stamps map[string]string

// stamp records the present state of the image's files.
func (s *source) stamp() stamps {
	all := stamps{}
	if s.file == nil { // an object never changes
		return all
	}
	for _, f := range append([]*os.File{s.file}, s.others...) {
		all[f.Name()] = stampOf(f.Name())
	}
	for _, name := range s.extents {
		path := filepath.Join(filepath.Dir(s.file.Name()), filepath.Base(name))
		all[path] = stampOf(path)
	}
	return all
}

// stampOf reopens the file, because only that makes an NFS client revalidate its attributes. For a block device it
// detects only this host's writes.
func stampOf(path string) string {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return err.Error()
	}
	if st.Mode().IsRegular() {
		return fmt.Sprint(st.Sys().(*syscall.Stat_t).Ino, st.Size(), st.ModTime().UnixNano())
	}
	device, err := blockdev.Of(path, st)
	if err != nil || device == nil {
		return ""
	}
	_ = f.Sync() // cached writes are not counted yet
	count := device.WriteCounter()
	defer count.Close()
	return count.Text()
}

func (before stamps) check() error {
	for path, stamp := range before {
		if stampOf(path) != stamp {
			return fmt.Errorf("%w: %s was written or replaced. Shut down its VM, or wait until the file is copied completely, and import it again", ErrChanged, path)
		}
	}
	return nil
}

func changeTime(st fs.FileInfo) int64 { return st.Sys().(*syscall.Stat_t).Ctim.Nano() }
