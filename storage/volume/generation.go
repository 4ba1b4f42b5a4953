package volume

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
)

// A linked disk file can go back in time, or be replaced, without the records about it in the state directory. Two
// small files bind them:
//
//	STATE/guests/ehr/disk1.raw.gen                     the record: the generation that the disk must show
//	STORAGE/guests/ehr/disk1.5f0c9a1e77b2d403.raw.gen  the stamp: the generation that it has
//
// A generation is a random name, so two copies that diverge never reach the same one. The stamp is written first and
// also names the generation before it, so a crash between the two writes is no mismatch. Each file is one sector of
// JSON, which is overwritten in place.

// GenerationSuffix is appended to the path of a link for its record, and to that of its target for the stamp.
const GenerationSuffix = ".gen"

const (
	sectorBytes = 512
	// timeSlack allows for tools and file systems that round the modification time of a copied file.
	timeSlack = 2 * time.Second
)

var (
	// ErrMismatch means that a disk file is not the copy that its host has recorded.
	ErrMismatch = errors.New("is not the copy that this host last used")
	// ErrChangedInUse is an ErrMismatch that arose while the disk was open. The file may have newer writes on top of older data.
	ErrChangedInUse = fmt.Errorf("%w: it was rolled back or overwritten while in use", ErrMismatch)
)

// Owner is the guest whose disk a file holds, and the host that wrote it.
type Owner struct {
	Cluster string `json:"cluster,omitempty"`
	Host    string `json:"host,omitempty"`
	// Created distinguishes the guest from others of its name.
	Created uint64 `json:"created,omitempty"`
}

// stamp is the content of both files.
type stamp struct {
	File       string `json:"file"` // see fileKey
	Generation string `json:"generation"`
	Previous   string `json:"previous,omitempty"`
	Time       int64  `json:"time"` // when the generation began, in Unix seconds
	// Modified is the disk's durable modification time when it was closed, in Unix seconds. It is zero while the disk is in use.
	Modified int64 `json:"modified,omitempty"`
	// ChangedInUse is set only in a record, which then matches no stamp.
	ChangedInUse bool `json:"changed_in_use,omitempty"`
	Owner
}

// shows reports whether a stamp has a generation, or the one after it.
func (s stamp) shows(generation string) bool {
	return generation != "" && (s.Generation == generation || s.Previous == generation)
}

// readStamp returns the zero stamp for an empty file, and one without a generation for a damaged file.
func readStamp(f *os.File) (s stamp, empty bool, err error) {
	var b [sectorBytes]byte
	if _, err := f.ReadAt(b[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return s, false, err
	}
	if json.Unmarshal(b[:], &s) != nil {
		s = stamp{}
	}
	return s, b == [sectorBytes]byte{}, nil
}

func readStampFile(path string) (s stamp, empty bool, err error) {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return s, true, nil
	}
	if err != nil {
		return s, false, err
	}
	defer f.Close()
	return readStamp(f)
}

func (s stamp) write(f *os.File) error {
	b, err := json.Marshal(s)
	if err != nil || len(b) > sectorBytes {
		return cmp.Or(err, fmt.Errorf("the generation of %s has %d bytes", f.Name(), len(b)))
	}
	if _, err := f.WriteAt(append(b, bytes.Repeat([]byte{'\n'}, sectorBytes-len(b))...), 0); err != nil {
		return err
	}
	return control(f, unix.Fdatasync)
}

// control makes a system call on a file that may be closed concurrently.
func control(f *os.File, call func(fd int) error) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	if closed := conn.Control(func(fd uintptr) { err = call(int(fd)) }); closed != nil {
		return closed
	}
	return err
}

// verify compares a record with the stamp and the modification time of a disk file.
func (s stamp) verify(path string, found stamp, modified time.Time) error {
	format := func(t int64) string { return time.Unix(t, 0).UTC().Format(time.DateTime + " UTC") }
	var why string
	switch {
	case s.ChangedInUse:
		return fmt.Errorf("%s %w, at %s", path, ErrChangedInUse, format(s.Time))
	case s.Generation == "":
		why = "the record of its generation is damaged"
	case found.Generation == "":
		why = "its file " + filepath.Base(path) + GenerationSuffix + " is missing or damaged"
	case !found.shows(s.Generation):
		why = fmt.Sprintf("it is from %s, and that copy from %s", format(found.Time), format(s.Time))
	case modified.Add(timeSlack).Unix() < s.Modified:
		why = fmt.Sprintf("it was modified at %s, and that copy at %s", format(modified.Unix()), format(s.Modified))
	default:
		return nil
	}
	return fmt.Errorf("%s %w: %s", path, ErrMismatch, why)
}

// target returns the file to which a volume's link or an operator's link points, or "". It does not access the file.
func target(link string) string {
	to := readOwnLink(link)
	if to != "" && !filepath.IsAbs(to) {
		return filepath.Join(filepath.Dir(link), to)
	}
	return to
}

// fileKey names a link's target in a record, which holds for no other target. A volume keeps its key when its storage
// gets another path.
func fileKey(link string) string {
	name := readOwnLink(link)
	if v, owns := Of(link); owns {
		name = v.Name
	}
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("%x", sum[:8])
}

// readRecord returns the record for the current target of a link, if there is one.
func readRecord(link string) (s stamp, exists bool, err error) {
	if target(link) == "" {
		return s, false, nil
	}
	s, empty, err := readStampFile(link + GenerationSuffix)
	return s, err == nil && !empty && (s.File == "" || s.File == fileKey(link)), err
}

// Verify returns an error that wraps ErrMismatch if a link's file does not show the recorded generation. Without a
// record it returns nil.
func Verify(link string) error { return verifyAt(link, target(link)) }

func verifyAt(link, path string) error {
	var before [2]stamp
	for first := true; ; first = false {
		record, exists, err := readRecord(link)
		if !exists {
			return err
		}
		found, _, err := readStampFile(path + GenerationSuffix)
		info, statErr := os.Stat(path)
		if err = cmp.Or(err, statErr); err != nil {
			return err
		}
		// A process may be advancing the generation, so a mismatch counts only if it is read twice.
		now := [2]stamp{record, found}
		if err = record.verify(path, found, info.ModTime()); err == nil || !first && now == before {
			return err
		}
		before = now
	}
}

// Together reports whether disks are in one directory, and so go back in time together. Otherwise a mismatch leaves
// them from different times.
func Together(disks []string) bool {
	dir := func(disk string) string { return filepath.Dir(cmp.Or(target(disk), disk)) }
	return !slices.ContainsFunc(disks, func(disk string) bool { return dir(disk) != dir(disks[0]) })
}

// openGeneration opens or creates the record and the stamp.
func openGeneration(link string) (files []*os.File, err error) {
	for _, path := range []string{link, target(link)} {
		f, failed := os.OpenFile(path+GenerationSuffix, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
		if files = append(files, f); failed == nil {
			if info, _ := f.Stat(); info == nil || info.Size() == 0 {
				failed = durable.SyncDir(filepath.Dir(path))
			}
		}
		if failed != nil {
			return nil, errors.Join(fmt.Errorf("open the generation of %s: %w", link, failed), closeAll(files))
		}
	}
	return files, nil
}

func closeAll(files []*os.File) (err error) {
	for _, f := range files {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// GenerationFiles is how many files OpenGeneration returns.
const GenerationFiles = 2

// OpenGeneration returns the files for NewGeneration, or nil if the link has no record. A sandboxed process can't call
// it.
func OpenGeneration(link string) ([]*os.File, error) {
	if _, exists, err := readRecord(link); !exists {
		return nil, err
	}
	return openGeneration(link)
}

// Stamp gives the file behind a link its first generation, unless it has a record already. Files that are not behind a
// link need none, because they are beside their records, and block devices have no place for one. If an owner is given,
// it is stored too, and no process may have the disk open. On a full file system it does nothing, because a fully
// allocated disk can still be used there.
func Stamp(link string, owner Owner) error {
	err := restamp(link, owner, func() (bool, error) {
		record, exists, err := readRecord(link)
		return !exists || owner != Owner{} && owner != record.Owner && Verify(link) == nil, err
	})
	if durable.IsNoSpace(err) {
		return nil
	}
	return err
}

// Restamp is Stamp for a file that the caller has just written. It replaces any earlier generation.
func Restamp(link string) error {
	if target(link) == "" {
		_ = os.Remove(link + GenerationSuffix) // if it was a link before
	}
	return restamp(link, Owner{}, func() (bool, error) { return true, nil })
}

func restamp(link string, owner Owner, needed func() (bool, error)) error {
	if target(link) == "" {
		return nil
	}
	if info, err := os.Stat(link); err != nil || !info.Mode().IsRegular() {
		return err
	}
	if is, err := needed(); !is || err != nil {
		return err
	}
	files, err := openGeneration(link)
	if err != nil {
		return err
	}
	defer func() { _ = closeAll(files) }() // what was written is durable by then
	// Two goroutines of the daemon may adopt the same file. Unlocking explicitly keeps a forked child from holding the lock.
	if err := unix.Flock(int(files[0].Fd()), unix.LOCK_EX); err != nil {
		return err
	}
	defer func() { _ = unix.Flock(int(files[0].Fd()), unix.LOCK_UN) }()
	if is, err := needed(); !is || err != nil {
		return err
	}
	g, err := NewGeneration(files)
	if err != nil {
		return err
	}
	g.last.Owner = cmp.Or(owner, g.last.Owner)
	return g.Reset(link)
}
