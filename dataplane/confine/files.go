package confine

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// rootMountOptions leave space only for the directories of the new root.
const rootMountOptions = "size=1m,nr_inodes=1k,mode=0755"

// hideFiles gives the process a root directory that contains only o.Dirs.
func hideFiles(o Options) error {
	if o.Root == "" {
		return errors.New(o.Without)
	}
	defer unix.Umask(unix.Umask(0o022)) // the process's next user must be able to traverse the directories created here
	if err := unix.Mount("pollux", o.Root, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, rootMountOptions); err != nil {
		return fmt.Errorf("mount an empty root: %w", err)
	}
	if err := errors.Join(bindDirs(o.Root, o.Dirs), bindBinaryDir(o.Root, o.BinaryDir)); err != nil {
		return errors.Join(err, unix.Unmount(o.Root, unix.MNT_DETACH))
	}
	if err := enterRoot(o.Root); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("%w: make the new root read-only: %w", errInterrupted, err)
	}
	return nil
}

func bindDirs(root string, dirs []Dir) error {
	for _, d := range dirs {
		at := filepath.Join(root, d.Path)
		if err := os.MkdirAll(at, 0o755); err != nil {
			return fmt.Errorf("create a place for %s: %w", d.Path, err)
		}
		if err := unix.Mount(d.Path, at, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("take %s along: %w", d.Path, err)
		}
		flags := uintptr(unix.MS_REMOUNT | unix.MS_BIND | unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		if d.executable {
			flags &^= unix.MS_NOEXEC
		}
		var st unix.Statfs_t
		if err := unix.Statfs(at, &st); err != nil {
			return fmt.Errorf("inspect %s: %w", d.Path, err)
		}
		if !d.Writable || st.Flags&unix.ST_RDONLY != 0 {
			flags |= unix.MS_RDONLY
		}
		if err := unix.Mount("", at, "", flags, ""); err != nil {
			return fmt.Errorf("restrict %s: %w", d.Path, err)
		}
	}
	return nil
}

// bindBinaryDir adds what the programs in dir need to run, unless dir is "".
func bindBinaryDir(root, dir string) error {
	if dir == "" {
		return nil
	}
	tmp := filepath.Join(root, "tmp")
	if err := os.Mkdir(tmp, 0o755); err != nil {
		return err
	}
	if err := unix.Mount("pollux", tmp, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "size=4m,nr_inodes=64,mode=1777"); err != nil {
		return fmt.Errorf("mount an empty /tmp: %w", err)
	}
	var dirs []Dir
	for _, path := range []string{"/usr", "/lib", "/lib64", dir} {
		if _, err := os.Stat(path); err == nil {
			dirs = append(dirs, Dir{Path: path, executable: true})
		}
	}
	return bindDirs(root, dirs)
}

// enterRoot changes the root directory of all threads: they share one, and pivot_root(2) moves every task that had the
// old one.
func enterRoot(root string) error {
	if err := unix.Chdir(root); err != nil {
		return fmt.Errorf("enter the new root: %w", err)
	}
	err := unix.PivotRoot(".", ".")
	switch err {
	case nil:
		// Both roots are at "/" now, with the old one on top.
		if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
			return fmt.Errorf("%w: leave the old root: %w", errInterrupted, err)
		}
	case unix.EINVAL:
		// The host runs from its initramfs, which can't be pivoted. Mount over it and chroot, which can't be escaped
		// without CAP_SYS_CHROOT.
		if err := unix.Mount(".", "/", "", unix.MS_MOVE, ""); err != nil {
			return fmt.Errorf("move the new root: %w", errors.Join(err, unix.Chdir("/")))
		}
		if err := unix.Chroot("."); err != nil {
			return fmt.Errorf("%w: change the root: %w", errInterrupted, err)
		}
	default:
		return fmt.Errorf("pivot to the new root: %w", errors.Join(err, unix.Chdir("/")))
	}
	if err := unix.Chdir("/"); err != nil {
		return fmt.Errorf("%w: %w", errInterrupted, err)
	}
	return nil
}
