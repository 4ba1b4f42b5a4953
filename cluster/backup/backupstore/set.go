package backupstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
)

// suffix follows the number in an image's name. partial is the suffix of an image that is being written.
const suffix, partial = ".qcow2", ".partial"

var imageNamePattern = regexp.MustCompile(`^(.+)\.([1-9][0-9]{0,8})\.(?:qcow2|index)(?:\.age)?$`)

// Set is a backup in progress, with an image for each of a guest's disks. The images get their final names once all are
// complete.
type Set struct {
	dir             fsproxy.Dir
	number          int
	disks           []*disk   // nil for a disk that is left out
	unfinished      int       // number of incomplete images
	descriptionJSON string    // see Describe
	asOf            time.Time // the timestamp of all its images; zero until it is known
	raw             bool      // see BeginRaw
	finalized       bool      // all images have their final names
	packed          bool      // see Pack
	lock            time.Duration
	// Confirm is called once, when all data has arrived and before any image is finished. An error discards the backup.
	// Stored is called when the backup is complete, before the process is notified. Both may be nil.
	Confirm func(epoch uint64) error
	Stored  func()
	// Abandoned is called by Close with the packs that it can't remove any more. No backup needs them. It may be nil.
	Abandoned func(files []string)
	// Check is called before each message of the stream. An error aborts the backup. It may be nil.
	Check func() error
	// Warnings are added to the note of the complete backup.
	Warnings []string
	// Near is called just before the backup's point in time (ipc.StreamNear). Past is called after that point, whenever
	// a disk ends. Both may be nil.
	Near, Past func()
	// Memory receives the guest's memory, if that was requested.
	Memory Memory

	keys    encryption.Keys        // when the backup began
	keysNow func() encryption.Keys // nil without UseKeys

	suspect string            // see markSuspect
	path    string            // of dir; see AvoidDamaged
	damaged map[string]string // by restore point ID
}

type disk struct {
	name       string  // of the series
	earlier    []found // its images, by ascending number
	file       fsproxy.File
	exclusive  bool    // the file system has locked the file
	size       int64   // 0 until Resize
	writer     *writer // nil for a packed backup
	packer     *packWriter
	base       *image // what packer builds on; nil for a full backup
	named      bool   // its image may have its final name
	fullReason string // why the image is a full one although earlier ones exist
	finished   bool   // no more writes are accepted
	bytes      int64  // of the image, once it is finished
	rawEnd     int64  // end of the data written to a raw file

	writeback fsproxy.Flusher
	source    *CloneSource // see BeginReflink
}

// Begin prepares the next backup of a guest in a directory. names has the series name of each disk, or "" to leave that
// disk out. The set takes ownership of dir.
func Begin(dir fsproxy.Dir, names []string) (_ *Set, err error) {
	s := &Set{dir: dir, disks: make([]*disk, len(names))}
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	for i, name := range names {
		if name == "" {
			continue
		}
		d := &disk{name: name}
		if d.file, d.exclusive, err = lock(dir, name+partial); err != nil {
			return nil, err
		}
		s.disks[i] = d
		s.unfinished++
	}
	// List only after locking, because another backup may just have finished.
	found, err := list(dir)
	if err != nil {
		return nil, err
	}
	sort.SliceStable(found, func(a, b int) bool { return found[a].number < found[b].number })
	for _, d := range s.disks {
		for _, f := range found {
			if d != nil && f.series == d.name {
				d.earlier = append(d.earlier, f)
			}
			if d != nil && sameGuest(f.series, d.name) { // a removed disk's images keep their numbers
				s.number = max(s.number, f.number)
			}
		}
	}
	s.number++
	return s, nil
}

// sameGuest reports whether two series, such as ehr-disk0 and ehr-vars, belong to one guest.
func sameGuest(a, b string) bool {
	i := strings.LastIndexByte(a, '-')
	return a == b || i >= 0 && diskName.MatchString(a[i+1:]) && Folders{Owner: Owner{Guest: a[:i]}}.owns(b)
}

// lock creates an empty file, exclusively locked if the storage has locks. It discards what an interrupted backup has left
// there.
func lock(dir fsproxy.Dir, name string) (_ fsproxy.File, locked bool, _ error) {
	for range 100 {
		f, err := dir.OpenFile(name, os.O_RDWR|os.O_CREATE|unix.O_NONBLOCK|unix.O_NOFOLLOW, 0o600)
		if err != nil {
			return nil, false, err
		}
		err = fsproxy.Flock(f, unix.LOCK_EX|unix.LOCK_NB)
		if locked = err == nil; errors.Is(err, unix.EWOULDBLOCK) {
			f.Close()
			return nil, false, fmt.Errorf("%s is being written by another backup", name)
		}
		mine, err := f.Stat()
		if err == nil && !mine.Mode().IsRegular() {
			err = fmt.Errorf("%s is not a regular file", name)
		}
		if err != nil {
			f.Close()
			return nil, false, err
		}
		// The previous lock holder may have renamed the file to its final name, and then it must not be truncated.
		if now, err := dir.Lstat(name); err == nil && fsproxy.SameFile(now, mine) {
			if err := f.Truncate(0); err != nil {
				f.Close()
				return nil, false, err
			}
			fsproxy.RemoveIfAbandoned(f)
			return f, locked, nil
		}
		f.Close()
	}
	return nil, false, fmt.Errorf("another program keeps replacing %s", name)
}

// found is an image in a directory, with its parsed name.
type found struct {
	name, series string
	number       int
}

func list(dir fsproxy.Dir) (all []found, err error) {
	files, err := Retry(func() ([]fs.DirEntry, error) { return fs.ReadDir(dir.FS(), ".") })
	if err != nil {
		return nil, err
	}
	exists := map[string]bool{}
	for _, f := range files {
		exists[f.Name()] = true
	}
	for _, f := range files {
		if image, is := parseImageName(f.Name()); is && !exists[f.Name()+encryptedSuffix] { // not a decrypted copy
			all = append(all, image)
		}
	}
	return all, nil
}

func parseImageName(name string) (found, bool) {
	m := imageNamePattern.FindStringSubmatch(name)
	if m == nil {
		return found{}, false
	}
	n, err := strconv.Atoi(m[2])
	return found{name, m[1], n}, err == nil
}

// ErrUnknown means that the set has no such disk, or that the range is outside it.
var ErrUnknown = errors.New("the backup has no such disk, or it is smaller")

// Resize starts the image of a disk. It is a full image unless there is a usable chain to build on.
func (s *Set) Resize(number int, size int64) error {
	if number < 0 || number >= len(s.disks) || s.disks[number] == nil || s.disks[number].size != 0 || size <= 0 || size > MaxBytes {
		return ErrUnknown
	}
	d := s.disks[number]
	if s.packed {
		err := s.beginPacked(d, size)
		if err == nil {
			d.size = size
		}
		return d.wrap(err)
	}
	var base *Chain
	if d.size = size; len(d.earlier) > 0 {
		var err error
		if base, err = openChain(s.dir, d.previous(), s.keys); err != nil {
			d.fullReason = err.Error()
		} else if d.fullReason = cmp.Or(recordedDamage(s.dir, base), s.listedDamage(base), unusableBase(base, size), s.keyMismatch(base)); d.fullReason != "" {
			base.Close()
			base = nil
		}
	}
	d.writer = newWriter(d.file, size, base)
	if s.raw {
		return d.wrap(d.file.Truncate(size))
	}
	if s.keys.Enabled() {
		file, err := newEncryptedFile(d.file, s.keys.Current)
		d.writer.file = file
		return d.wrap(err)
	}
	return nil
}

// Size returns the size that Resize has given a disk; 0 if none.
func (s *Set) Size(number int) int64 {
	d, err := s.disk(number, 0, 0)
	if err != nil {
		return 0
	}
	return d.size
}

func imageName(series string, number int) string {
	return fmt.Sprintf("%s.%d%s", series, number, suffix)
}

func (s *Set) disk(number int, off, bytes int64) (*disk, error) {
	if number < 0 || number >= len(s.disks) || s.disks[number] == nil || s.disks[number].size == 0 || s.disks[number].finished || off < 0 || bytes < 0 || off > s.disks[number].size-bytes {
		return nil, ErrUnknown
	}
	return s.disks[number], nil
}

func (d *disk) wrap(err error) error {
	if err != nil {
		return fmt.Errorf("write the backup of %s: %w", d.name, cause(err))
	}
	return nil
}

// WriteAt writes data of a disk.
func (s *Set) WriteAt(number int, data []byte, off int64) error {
	return s.write(number, data, off, nil)
}

// write is WriteAt with the sums of packWriter.write.
func (s *Set) write(number int, data []byte, off int64, sums []cbt.Sum) error {
	d, err := s.disk(number, off, int64(len(data)))
	if err != nil {
		return err
	}
	switch {
	case s.packed:
		return d.wrap(d.packer.write(data, off, sums))
	case s.raw:
		err = d.writeRaw(data, off)
	default:
		err = d.writer.WriteAt(data, off)
	}
	return d.wrap(cmp.Or(err, d.writeback.Wrote(d.file, len(data))))
}

// Zero writes a range of zeros of a disk.
func (s *Set) Zero(number int, off, bytes int64) error {
	d, err := s.disk(number, off, bytes)
	if err != nil || s.raw {
		return err
	}
	if off%ClusterBytes != 0 || bytes%ClusterBytes != 0 && off+bytes != d.size {
		return fmt.Errorf("zeros from %d to %d are not aligned to clusters", off, off+bytes)
	}
	if s.packed {
		return d.wrap(d.packer.Zero(off, bytes))
	}
	return d.wrap(d.writer.Zero(off, bytes))
}

// incremental reports whether a disk's image builds on an earlier one.
func (d *disk) incremental() bool { return d.base != nil || d.writer != nil && d.writer.base != nil }

// date sets the backup's time to the earliest one passed to it. Syncing an image can take minutes, during which the
// guest keeps writing.
func (s *Set) date(t time.Time) {
	if s.asOf.IsZero() || t.Before(s.asOf) {
		s.asOf = t
	}
}

// Finish makes the image of a disk durable. After the last disk it gives all images their final names, and note
// describes them.
func (s *Set) Finish(number int) (note string, err error) {
	d, err := s.disk(number, 0, 0)
	if err != nil {
		return "", err
	}
	disks := 0
	for _, d := range s.disks {
		if d != nil {
			disks++
		}
	}
	s.date(time.Now())
	switch {
	case s.packed:
		d.packer.describe(s.asOf, disks, s.descriptionJSON)
		err = d.packer.finish(func() error { return s.lockPacked(d) })
	case s.raw:
		err = d.file.Sync()
	default:
		d.writer.descriptionJSON = cmp.Or(s.descriptionJSON, d.writer.descriptionJSON)
		err = d.writer.finish(s.asOf, disks)
	}
	if err != nil {
		return "", d.wrap(err)
	}
	info, err := d.file.Stat()
	if err != nil {
		return "", d.wrap(err)
	}
	d.finished, d.bytes = true, info.Size()
	if st, ok := info.Sys().(*syscall.Stat_t); ok && s.raw {
		d.bytes = st.Blocks * 512 // it is sparse
	}
	if s.packed {
		d.bytes += d.packer.ownBytes()
		d.packer.release()
	}
	if s.unfinished--; s.unfinished > 0 {
		return "", nil
	}
	return s.finalize()
}

// finalize gives all images their final names.
func (s *Set) finalize() (string, error) {
	if s.keysNow != nil && !s.keys.Enabled() && s.keysNow().Enabled() {
		return "", errors.New("encryption was enabled during the backup: run it again")
	}
	var notes, done []string
	for _, d := range s.disks {
		if d == nil {
			continue
		}
		name := d.name
		if d.named = true; s.packed {
			name = fileName(indexName(d.name, s.number), s.keys)
			notes = append(notes, d.packedNote(name))
		} else if !s.raw {
			name = fileName(imageName(d.name, s.number), s.keys)
			notes = append(notes, d.note(name))
		}
		if err := s.rename(d.name+partial, name); err != nil {
			for _, name := range done {
				err = errors.Join(err, s.dir.Remove(name))
			}
			return "", err
		}
		done = append(done, name)
	}
	for _, d := range s.disks {
		if d != nil { // readers use the lock to detect a writer
			_ = fsproxy.Flock(d.file, unix.LOCK_UN)
		}
	}
	if err := fsproxy.SyncDir(s.dir, "."); err != nil {
		return "", fmt.Errorf("sync the backup directory: %w", err)
	}
	for _, d := range s.disks {
		if d != nil && s.packed && !d.exclusive {
			d.packer.removeLeftovers()
		}
	}
	if s.finalized = true; s.Stored != nil {
		s.Stored()
	}
	return strings.Join(append(notes, s.Warnings...), "\n"), nil
}

// Made returns the number of a complete backup, and the size of its images.
func (s *Set) Made() (number int, bytes int64) {
	for _, d := range s.disks {
		if d != nil {
			bytes += d.bytes
		}
	}
	return s.number, bytes
}

// rename renames a file unless the target exists. On a file system without locks, another host may have made a backup
// meanwhile.
func (s *Set) rename(from, to string) error {
	if _, err := s.dir.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(err, fmt.Errorf("another backup has created %s meanwhile", to))
	}
	return s.dir.Rename(from, to)
}

// note describes an image for the user.
func (d *disk) note(name string) string {
	text := fmt.Sprintf("%s: %d MiB", name, (d.writer.clusters*ClusterBytes+1<<20-1)>>20)
	if d.writer.base == nil {
		text += ", full backup"
		if d.fullReason != "" {
			text += ", because " + d.fullReason
		}
		return text
	}
	text += " that differ from " + d.writer.base.images[0].name
	if d.writer.damage != nil {
		text += fmt.Sprintf(". Blocks without readable checksums were also copied: %v", d.writer.damage)
	}
	return text
}

// Close releases the set, and removes the files that do not have their final names.
func (s *Set) Close() error {
	var errs error
	for _, d := range s.disks {
		if d == nil {
			continue
		}
		if d.writer != nil && d.writer.base != nil {
			errs = errors.Join(errs, d.writer.base.Close())
		}
		if d.packer != nil {
			if left := d.packer.close(d.named); left != nil && s.Abandoned != nil {
				s.Abandoned(left)
			}
		}
		// The name belongs to this set as long as the file is open.
		if mine, err := d.file.Stat(); err == nil {
			if now, err := s.dir.Lstat(d.name + partial); err == nil && fsproxy.SameFile(now, mine) {
				errs = errors.Join(errs, s.dir.Remove(d.name+partial))
			}
		}
		if d.source != nil && !s.finalized { // a failover may be the reason
			go reflink.Release(d.file.(*os.File))
			continue
		}
		errs = errors.Join(errs, d.file.Close())
	}
	return errors.Join(errs, s.dir.Close())
}
