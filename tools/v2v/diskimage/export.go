package diskimage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
)

// Export writes a raw disk as an image of another format.
func Export(ctx context.Context, source, target string, o Options) error {
	if !o.Format.writable() {
		return fmt.Errorf("the export format must be one of %s", strings.Join(Formats(), ", "))
	}
	f, err := OpenLocked(source, os.O_RDONLY)
	if err != nil {
		return err
	}
	defer f.Close()
	if !o.Raw {
		if err := checkRaw(f, false); err != nil {
			return fmt.Errorf("export %s: %w", source, err)
		}
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("export %s: %w", source, err)
	}
	err = replace(target, o.Replace, func(temporary string) error {
		return qemuImg(ctx, percent(func(p float64) {
			if o.Progress != nil {
				o.Progress(int64(p/100*float64(size)), size)
			}
		}), convertArgs(o, source, temporary)...)
	})
	if err != nil {
		return fmt.Errorf("export %s: %w", source, err)
	}
	return nil
}

func convertArgs(o Options, source, target string) []string {
	args := []string{"convert", "-p", "-f", "raw", "-O", drivers[o.Format]}
	if o.Compress {
		args = append(args, "-c")
	}
	if o.Format == VHD {
		// Otherwise qemu-img rounds the size up to a CHS geometry.
		args = append(args, "-o", "force_size=on")
	}
	return append(args, "--", local(source), local(target))
}

// local keeps qemu-img from parsing a file name as a protocol address ("nbd:...").
func local(path string) string {
	if strings.HasPrefix(path, "/") {
		return path
	}
	return "./" + path
}

// replace calls make to write a temporary file, syncs it, and renames it to path.
func replace(path string, overwrite bool, make func(temporary string) error) (err error) {
	real, isDevice, err := resolveTarget(path, overwrite)
	if err != nil {
		return err
	}
	if isDevice {
		return fmt.Errorf("%s is a block device: specify a file name", path)
	}
	// A guest that runs from the file holds its lock.
	if f, err := OpenLocked(real, os.O_RDONLY); err == nil {
		defer f.Close()
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	// A guest's directory may not exist before its first start.
	if err := os.MkdirAll(filepath.Dir(real), 0o700); err != nil {
		return fmt.Errorf("create the directory for %s: %w", real, err)
	}
	dir, err := os.MkdirTemp(filepath.Dir(real), ".pollux-image-*")
	if err != nil {
		return fmt.Errorf("create a work directory for %s: %w", real, err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	temporary := filepath.Join(dir, "image")
	if err := make(temporary); err != nil {
		return err
	}
	if err := os.Chmod(temporary, 0o600); err != nil {
		return err
	}
	if err := syncPath(temporary); err != nil {
		return err
	}
	return durable.Rename(temporary, real)
}

func syncPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// lockTimeout limits the wait for a lock that is still held after the disk file was closed.
const lockTimeout = 500 * time.Millisecond

// lockFile retries, because a child of the file's last user shares its lock between fork and exec.
func lockFile(f *os.File, how int) error {
	for end := time.Now().Add(lockTimeout); ; time.Sleep(lockTimeout / 50) {
		if err := unix.Flock(int(f.Fd()), how|unix.LOCK_NB); !errors.Is(err, unix.EWOULDBLOCK) || time.Now().After(end) {
			return err
		}
	}
}

// OpenLocked opens a disk file and holds an exclusive lock on it until it is closed.
func OpenLocked(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, flags, 0)
	if err != nil {
		return nil, err
	}
	if err := lockFile(f, unix.LOCK_EX); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s is in use (locked) by a guest or another program: stop it first", path)
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	return f, nil
}
