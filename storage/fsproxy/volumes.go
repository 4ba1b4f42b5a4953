package fsproxy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/volume"
)

// OpenLocal opens a directory in this process. Links to volumes act as files in it; no other link leads out of it.
func OpenLocal(path string) (Dir, error) {
	dir, err := Local(os.OpenRoot(path))
	if err != nil {
		return nil, err
	}
	volumes := volume.In(path)
	if len(volumes) == 0 {
		return dir, nil
	}
	for link := range volumes {
		if err := volume.Available(link); err != nil {
			dir.Close()
			if !errors.Is(err, volume.ErrGone) {
				err = unmountedError{err}
			}
			return nil, err
		}
	}
	for link := range volumes {
		if _, err := os.Stat(link); !errors.Is(err, fs.ErrNotExist) {
			return volumeDir{dir}, nil
		}
	}
	dir.Close()
	return nil, fmt.Errorf("%w: the drive has none of its files", volume.ErrGone)
}

// ErrUnmounted is the kind of ErrUnavailable for a directory whose volumes are on storage that is expected back.
var ErrUnmounted = errors.New("the storage is not mounted")

type unmountedError struct{ error }

func (unmountedError) Is(target error) bool {
	return target == ErrUnmounted || target == ErrUnavailable
}

type volumeDir struct{ Dir }

func (d volumeDir) volume(name string) (path string, is bool) {
	v, is := volume.Of(filepath.Join(d.Name(), name))
	return v.Path(), is && name == filepath.Base(name)
}

func (d volumeDir) Open(name string) (File, error) { return d.OpenFile(name, os.O_RDONLY, 0) }

func (d volumeDir) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	path, is := d.volume(name)
	if !is {
		return d.Dir.OpenFile(name, flag, perm)
	}
	f, err := os.OpenFile(path, flag&^(os.O_CREATE|os.O_EXCL)|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d volumeDir) Lstat(name string) (fs.FileInfo, error) {
	if path, is := d.volume(name); is {
		return os.Lstat(path)
	}
	return d.Dir.Lstat(name)
}

func (d volumeDir) Remove(name string) error {
	if _, is := d.volume(name); is {
		return volume.Remove(filepath.Join(d.Name(), name))
	}
	return d.Dir.Remove(name)
}
