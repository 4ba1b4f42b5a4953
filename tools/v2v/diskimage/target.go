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

// place finds out where something is written that somebody wants under path. Links are followed, so that
// what they lead to is replaced, and not they.
func place(path string, overwrite bool) (real string, isDevice bool, err error) {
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

// target is where a disk is written: a file in a folder of its own, which gets its name when it is whole,
// or a block device.
type target struct {
	path string // what it is or will be
	disk *os.File
	held []*os.File // locks
	size int64
	// begun says that a device has lost what was on it, and named that a file has got its name.
	begun, named bool

	// Of a file only.
	dir   string
	note  note
	claim *space.Claim // nil outside withinBudget
	goal  uint64       // the space that the file will take
	lost  string       // why an earlier import was of no use
}

// note says how far a copy has got. It lies beside the disk, and is written when that much is durable.
type note struct {
	Of   string `json:"of"`   // the image; another one has another text
	Done int64  `json:"done"` // everything before this byte
}

const (
	diskName   = "disk"
	noteName   = "progress.json"
	packedName = "unpacked"
)

// openTarget makes ready to write a disk to path. A copy of the same image that broke off there goes on.
// inUse says that the file that is replaced is the source, which is locked already.
func openTarget(path string, overwrite bool, of string, inUse func(fs.FileInfo) bool) (_ *target, err error) {
	real, isDevice, err := place(path, overwrite)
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
		// Exclusive: not while it is mounted, or part of something larger.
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

// workFolder is where the disk lies until it is whole.
func workFolder(path string) string {
	return filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".import")
}

// begin makes the folder in which the disk is written, or finds the one that an earlier copy has left.
func (t *target) begin(of string) error {
	// A guest's directory is made by its first start, or by the image that comes before.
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
	if b, err := os.ReadFile(filepath.Join(dir, noteName)); err == nil && json.Unmarshal(b, &t.note) == nil && t.note.Of == of && of != "" {
		if t.disk, err = os.OpenFile(filepath.Join(dir, diskName), os.O_RDWR|unix.O_NOFOLLOW, 0); err == nil {
			return nil
		}
	}
	if t.note.Done > 0 {
		t.lost = fmt.Sprintf("An earlier import had reached %s, but its image was different or has changed. The import was restarted from the beginning.", textfmt.Size(uint64(t.note.Done)))
	}
	t.note = note{Of: of}
	return t.anew()
}

// anew begins with an empty disk.
func (t *target) anew() (err error) {
	if t.disk != nil {
		t.disk.Close()
	}
	if err := t.forget(); err != nil {
		return err
	}
	if err := errors.Join(remove(filepath.Join(t.dir, diskName)), remove(filepath.Join(t.dir, packedName))); err != nil {
		return err
	}
	t.disk, err = os.OpenFile(filepath.Join(t.dir, diskName), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return err
}

// forget removes the note before its disk is changed, and for good: after a loss of power it would speak of another disk.
func (t *target) forget() error {
	t.note.Done = 0
	if err := remove(filepath.Join(t.dir, noteName)); err != nil {
		return err
	}
	return durable.SyncDir(t.dir)
}

// remove removes a file that may not be there.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

func (t *target) isDevice() bool { return t.dir == "" }

// resize gives the disk its size, a whole number of sectors, and looks whether there is room for the data.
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
	if free, _, err := room(t.dir); err == nil {
		if n, err := need(free); err != nil {
			return err
		} else if n > free {
			return noRoom(n, free, t.path)
		} else if err := t.expect(n); err != nil {
			return err
		}
	}
	if err := t.disk.Truncate(t.size); err != nil {
		return fmt.Errorf("create a file of %s (the file system may not support files that large): %w", textfmt.Size(uint64(t.size)), err)
	}
	return nil
}

// room is what the budget of a file system has for a new import, and its size.
func room(dir string) (free, total int64, err error) {
	b, err := space.Of(dir)
	return int64(b.Available()), int64(b.TotalBytes), err
}

// expect claims so much more space for the file.
func (t *target) expect(bytes int64) error {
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
	if err = read(ctx, o); err != nil && blockfile.NoRoom(context.Cause(ctx)) {
		return context.Cause(ctx)
	}
	return err
}

// reached makes durable what is written, and notes it.
func (t *target) reached(done int64) error {
	if err := blockfile.Sync(t.disk); err != nil {
		return err
	}
	if t.isDevice() || t.note.Of == "" {
		return nil
	}
	t.note.Done = done
	b, err := json.Marshal(t.note)
	if err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(t.dir, noteName), b, 0o600)
}

// finish makes the disk durable and gives it its name.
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
	t.named = true // from now on the folder may be another import's
	return os.RemoveAll(t.dir)
}

// abandon says what becomes of a copy that failed with err: what is done stays, unless somebody needs the room.
func (t *target) abandon(err error) error {
	if t.isDevice() && !t.begun {
		return err
	}
	if t.isDevice() {
		return fmt.Errorf("%w. %s does not contain a usable disk: the first sectors are written last, and a new import starts from the beginning", err, t.path)
	}
	if blockfile.NoRoom(err) {
		t.note.Done = 0 // others need the room more
	}
	if t.note.Done == 0 {
		return err
	}
	return fmt.Errorf("%w. The first %s are kept in %s: run the same command to resume", err, textfmt.Size(uint64(t.note.Done)), t.dir)
}

// close lets go of the target. What nobody can go on with does not stay.
func (t *target) close() {
	if !t.isDevice() && !t.named && t.note.Done == 0 {
		os.RemoveAll(t.dir) // the next import removes what can't be removed now
	}
	if t.disk != nil {
		t.disk.Close()
	}
	for _, f := range t.held {
		f.Close()
	}
}
