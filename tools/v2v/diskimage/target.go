package diskimage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/space"
)

// resolveTarget returns the real path to write for path. It follows symbolic links, so that their target is replaced
// rather than the link.
func resolveTarget(path string, overwrite bool) (real string, isDevice bool, err error) {
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return path, false, nil
	} else if err != nil {
		return "", false, err
	}
	if !overwrite {
		return "", false, fmt.Errorf("%s exists: choose another name, or use --force to replace it", path)
	}
	if real, err = filepath.EvalSymlinks(path); err != nil {
		return "", false, fmt.Errorf("follow the link %s: %w", path, err)
	}
	st, err := os.Stat(real)
	if err != nil {
		return "", false, err
	}
	isDevice = st.Mode()&fs.ModeDevice != 0 && st.Mode()&fs.ModeCharDevice == 0
	if !isDevice && !st.Mode().IsRegular() {
		return "", false, fmt.Errorf("%s is neither a file nor a block device, and cannot be replaced", path)
	}
	return real, isDevice, nil
}

// target is the destination of an import: a block device, or a file in a work directory that is renamed when complete.
type target struct {
	path string // what it is or will be
	disk *os.File
	held []*os.File // locks
	size int64
	// begun is true once a device's old content is being overwritten, and committed once a file has its final name.
	begun, committed bool

	// For files only.
	dir         string
	progress    progressRecord
	claim       *space.Claim // nil outside withinBudget
	goal        uint64       // the space that the file will take
	restartNote string       // explains why an earlier import could not be resumed
}

// progressRecord records how far a copy has got. It is stored next to the disk, and written only after that much is
// durable.
type progressRecord struct {
	Of   string `json:"of"`   // the image's identity
	Done int64  `json:"done"` // everything before this offset is copied
}

const (
	diskName     = "disk"
	progressName = "progress.json"
	packedName   = "unpacked"
)

// openTarget prepares to write a disk to path, resuming an interrupted copy of the image whose identity is of. inUse
// reports whether the file to be replaced is the source, which is already locked.
func openTarget(path string, overwrite bool, of string, inUse func(fs.FileInfo) bool) (_ *target, err error) {
	real, isDevice, err := resolveTarget(path, overwrite)
	if err != nil {
		return nil, err
	}
	t := &target{path: real}
	defer func() {
		if err != nil {
			t.close()
		}
	}()
	if isDevice {
		// O_EXCL fails if the device is mounted or is part of another device.
		t.disk, err = OpenLocked(real, os.O_RDWR|os.O_EXCL)
		if errors.Is(err, unix.EBUSY) {
			return nil, fmt.Errorf("%s is mounted or otherwise in use: %w", path, err)
		}
		return t, err
	}
	if st, err := os.Stat(real); err == nil && !inUse(st) {
		// A guest that runs from the file holds its lock.
		old, err := OpenLocked(real, os.O_RDONLY)
		if err != nil {
			return nil, err
		}
		t.held = append(t.held, old)
	}
	return t, t.begin(of)
}

// workFolder returns the directory that holds the disk until it is complete.
func workFolder(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".import")
}

// begin creates the work directory, or reuses the one that an earlier import left.
func (t *target) begin(of string) error {
	// A guest's directory may not exist before its first start.
	if err := os.MkdirAll(filepath.Dir(t.path), 0o700); err != nil {
		return fmt.Errorf("create the directory for %s: %w", t.path, err)
	}
	dir := workFolder(t.path)
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("create a work directory for %s: %w", t.path, err)
	}
	lock, err := OpenLocked(dir, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW)
	if err != nil {
		return fmt.Errorf("another import is writing to %s: %w", t.path, err)
	}
	t.dir, t.held = dir, append(t.held, lock)
	if b, err := os.ReadFile(filepath.Join(dir, progressName)); err == nil && json.Unmarshal(b, &t.progress) == nil && t.progress.Of == of && of != "" {
		if t.disk, err = os.OpenFile(filepath.Join(dir, diskName), os.O_RDWR|unix.O_NOFOLLOW, 0); err == nil {
			return nil
		}
	}
	if t.progress.Done > 0 {
		t.restartNote = fmt.Sprintf("An earlier import had reached %s, but its image was different or has changed. The import was restarted from the beginning.", textfmt.Size(uint64(t.progress.Done)))
	}
	t.progress = progressRecord{Of: of}
	return t.reset()
}

// reset starts over with an empty disk.
func (t *target) reset() (err error) {
	if t.disk != nil {
		t.disk.Close()
	}
	if err := t.clearProgress(); err != nil {
		return err
	}
	if err := errors.Join(remove(filepath.Join(t.dir, diskName)), remove(filepath.Join(t.dir, packedName))); err != nil {
		return err
	}
	t.disk, err = os.OpenFile(filepath.Join(t.dir, diskName), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return err
}

// clearProgress durably removes the progress record before the disk is changed. Otherwise it could describe different
// content after a power loss.
func (t *target) clearProgress() error {
	t.progress.Done = 0
	if err := remove(filepath.Join(t.dir, progressName)); err != nil {
		return err
	}
	return durable.SyncDir(t.dir)
}

// remove removes a file if it exists.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (t *target) isDevice() bool { return t.dir == "" }

// resize sets the disk's size, rounded up to whole sectors, and checks that there is space for the data.
func (t *target) resize(size int64, need func(free int64) (int64, error)) error {
	t.size = (size + SectorBytes - 1) / SectorBytes * SectorBytes
	if t.isDevice() {
		have, err := t.disk.Seek(0, io.SeekEnd)
		if err != nil {
			return fmt.Errorf("determine the size of %s: %w", t.path, err)
		}
		if have < t.size {
			return fmt.Errorf("%s has %d bytes, but the disk needs %d: enlarge it first", t.path, have, t.size)
		}
		return nil
	}
	if free, _, err := freeSpace(t.dir); err == nil {
		if n, err := need(free); err != nil {
			return err
		} else if n > free {
			return noSpaceError(n, free, t.path)
		} else if err := t.reserve(n); err != nil {
			return err
		}
	}
	if err := t.disk.Truncate(t.size); err != nil {
		return fmt.Errorf("create a file of %s (the file system may not support files that large): %w", textfmt.Size(uint64(t.size)), err)
	}
	return nil
}

// freeSpace returns the space that the file system's budget leaves for a new import, and the file system's size.
func freeSpace(dir string) (free, total int64, err error) {
	b, err := space.Of(dir)
	return int64(b.Available()), int64(b.TotalBytes), err
}

// reserve claims additional space for the file.
func (t *target) reserve(bytes int64) error {
	if t.claim == nil || bytes == 0 {
		return nil
	}
	t.goal = t.allocated() + uint64(bytes)
	return t.claim.Take(uint64(bytes))
}

func (t *target) allocated() uint64 {
	info, err := t.disk.Stat()
	if err != nil {
		return 0
	}
	return space.Allocated(info)
}

// withinBudget runs an import into a file, and stops it when others have used up the space.
func (t *target) withinBudget(ctx context.Context, o Options, read func(context.Context, Options) error) (err error) {
	if t.isDevice() {
		return read(ctx, o)
	}
	if t.claim, err = space.Open(filepath.Dir(t.path)); err != nil {
		return err
	}
	defer func() { t.claim.Close(); t.claim = nil }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	progress := o.Progress
	o.Progress = func(done, total int64) {
		t.claim.Set(t.goal - min(t.goal, t.allocated()))
		if err := t.claim.Check(); err != nil {
			cancel(err)
		}
		if progress != nil {
			progress(done, total)
		}
	}
	if err = read(ctx, o); err != nil && blockfile.IsNoSpace(context.Cause(ctx)) {
		return context.Cause(ctx)
	}
	return err
}

// checkpoint syncs the disk and records the progress.
func (t *target) checkpoint(done int64) error {
	if err := blockfile.Sync(t.disk); err != nil {
		return err
	}
	if t.isDevice() || t.progress.Of == "" {
		return nil
	}
	t.progress.Done = done
	b, err := json.Marshal(t.progress)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(t.dir, progressName), b, 0o600)
}

// finish syncs the disk and renames it to its final path.
func (t *target) finish() error {
	if err := t.disk.Sync(); err != nil {
		return fmt.Errorf("sync %s: %w", t.path, err)
	}
	if t.isDevice() {
		return nil
	}
	if err := durable.Rename(filepath.Join(t.dir, diskName), t.path); err != nil {
		return err
	}
	t.committed = true // from now on the directory may belong to another import
	return os.RemoveAll(t.dir)
}

// abandon extends err with what happens to the failed copy. The copied part is kept, unless the file system is out of
// space.
func (t *target) abandon(err error) error {
	if t.isDevice() && !t.begun {
		return err
	}
	if t.isDevice() {
		return fmt.Errorf("%w. %s does not contain a usable disk: the first sectors are written last, and a new import starts from the beginning", err, t.path)
	}
	if blockfile.IsNoSpace(err) {
		t.progress.Done = 0 // discard the copy to free its space
	}
	if t.progress.Done == 0 {
		return err
	}
	return fmt.Errorf("%w. The first %s are kept in %s: run the same command to resume", err, textfmt.Size(uint64(t.progress.Done)), t.dir)
}

// close releases the target, and removes a copy that cannot be resumed.
func (t *target) close() {
	if !t.isDevice() && !t.committed && t.progress.Done == 0 {
		os.RemoveAll(t.dir) // on failure, the next import cleans up
	}
	if t.disk != nil {
		t.disk.Close()
	}
	for _, f := range t.held {
		f.Close()
	}
}
