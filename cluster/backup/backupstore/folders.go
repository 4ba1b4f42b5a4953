package backupstore

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// A plan keeps each series of a guest's backups in its own folder, so that an old series can be deleted as a unit. A
// label file in the folder identifies the owner. Files are deleted only in a folder with exactly that label, and only
// if this package wrote them.
const (
	labelFile     = "pollux-plan.json"
	maxLabelBytes = 4096
	// damagedFile records why no more backups are added to a folder.
	damagedFile = "pollux-damaged.txt"
)

// Owner identifies a guest among all that may have backups in a directory. Guests of other clusters, and earlier
// guests, may have the same name.
type Owner struct {
	Cluster string `json:"cluster"`
	Guest   string `json:"guest"`
	Created uint64 `json:"created"`
}

type label struct {
	Owner
	// Folder is the folder's name. A folder that a user has renamed or copied is left alone.
	Folder string `json:"folder"`
	Number int    `json:"number"`
}

// Folder is one of an owner's series folders.
type Folder struct {
	Name    string
	Backups int  // number of backups that have all their images and backing files
	Damaged bool // nothing may be added to it
	Packed  bool // its backups are independent of each other, so that one's damage does not make the folder Damaged
	Newest  int  // the highest backup number
	Locked  bool // an encryption key is missing, so it is neither continued, counted nor deleted
	// Unreadable is the storage error for one of its images. The folder is then treated as if Locked.
	Unreadable error
	number     int
	complete   map[int]bool // the numbers of those Backups
}

// Folders gives access to an owner's folders in a directory.
type Folders struct {
	Dir   fsproxy.Dir
	Owner Owner
	// FormerNames are the owner's earlier names. Its folders from those times keep them.
	FormerNames []string
	Keys        encryption.Keys
	// Staging has the incoming images of a Transfer if Dir is in object storage. It is nil otherwise.
	Staging fsproxy.Dir
}

// GuestOf returns the guest's name in that of a folder.
func GuestOf(folder string) string {
	guest, _, _ := strings.Cut(folder, ".")
	return guest
}

// in returns f with the name that the owner has in a folder.
func (f Folders) in(folder string) Folders {
	if guest := GuestOf(folder); slices.Contains(f.FormerNames, guest) {
		f.Owner.Guest = guest
	}
	return f
}

// List returns the folders, oldest first. It reads no disk data.
func (f Folders) List(ctx context.Context) (all []Folder, err error) {
	entries, err := fs.ReadDir(f.Dir.FS(), ".")
	if err != nil {
		return nil, cause(err)
	}
	for _, e := range entries {
		f := f.in(e.Name())
		if !e.IsDir() || !strings.HasPrefix(e.Name(), f.Owner.Guest+".") {
			continue
		}
		dir, l, err := f.open(e.Name())
		if errors.Is(err, errNotOurs) {
			continue
		}
		if err != nil {
			return nil, err
		}
		folder := Folder{Name: e.Name(), number: l.Number}
		var damage error
		folder.complete, damage, err = f.check(ctx, dir, Never, &folder)
		folder.Backups = len(folder.complete)
		_, unmarked := Retry(func() (fs.FileInfo, error) { return dir.Lstat(damagedFile) })
		if dir.Close(); err == nil && !errors.Is(unmarked, fs.ErrNotExist) {
			err = unmarked
		}
		if folder.Locked = encryption.Missing(err) != ""; errors.As(err, new(unreadableImage)) {
			folder.Unreadable = err
		} else if err != nil && !folder.Locked {
			return nil, fmt.Errorf("%s: %w", e.Name(), cause(err))
		}
		folder.Damaged = damage != nil && !folder.Packed || unmarked == nil
		all = append(all, folder)
	}
	slices.SortStableFunc(all, func(a, b Folder) int { return cmp.Compare(a.number, b.number) })
	return all, f.Dir.Err()
}

// Points lists the backups in a folder by number. It reads no disk data.
func (f Folders) Points(ctx context.Context, name string) ([]restorepoint.Point, error) {
	return f.VerifiedPoints(ctx, name, Never)
}

// VerifiedPoints is Points, after verifying the images that were not verified within maxAge.
func (f Folders) VerifiedPoints(ctx context.Context, name string, maxAge time.Duration) ([]restorepoint.Point, error) {
	points, err := f.in(name).points(ctx, name, maxAge)
	return points, cmp.Or(err, Unreadable(points))
}

// unreadableImage names an image that the storage did not deliver, and the reason.
type unreadableImage string

func (e unreadableImage) Error() string { return string(e) }
func (unreadableImage) Unwrap() error   { return fsproxy.ErrUnavailable }

// Unreadable returns an error if any of the points is unreadable.
func Unreadable(points []restorepoint.Point) error {
	for _, p := range points {
		if p.Unreadable != "" {
			return unreadableImage(p.Unreadable)
		}
	}
	return nil
}

var errNotOurs = errors.New("the folder does not belong to this plan")

// open opens a folder if it is the owner's.
func (f Folders) open(name string) (dir fsproxy.Dir, l label, err error) {
	if dir, err = f.Dir.OpenRoot(name); err == nil {
		if l, err = readLabel(dir); err == nil && (l.Owner != f.Owner || l.Folder != name) {
			err = errNotOurs
		}
		if err == nil {
			return dir, l, nil
		}
		dir.Close()
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		err = errNotOurs
	}
	return nil, l, fmt.Errorf("%s: %w", name, cause(err))
}

func readLabel(dir fsproxy.Dir) (l label, err error) {
	if info, err := dir.Lstat(labelFile); err != nil {
		return l, err
	} else if !info.Mode().IsRegular() {
		return l, errNotOurs
	}
	file, err := dir.OpenFile(labelFile, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return l, err
	}
	defer file.Close()
	b, err := io.ReadAll(io.LimitReader(file, maxLabelBytes))
	if err == nil && json.Unmarshal(b, &l) != nil {
		err = errNotOurs
	}
	return l, err
}

var diskName = regexp.MustCompile(`^(disk[0-9]+|vars)$`)

// owns reports whether a series belongs to one of the owner's disks.
func (f Folders) owns(series string) bool {
	disk, is := strings.CutPrefix(series, f.Owner.Guest+"-")
	return is && diskName.MatchString(disk)
}

// images returns the files of a folder that are named like the owner's images.
func (f Folders) images(dir fsproxy.Dir) ([]found, error) {
	files, err := list(dir)
	return slices.DeleteFunc(files, func(i found) bool { return !f.owns(i.series) }), err
}

// check returns the numbers of a folder's intact backups, and the problem with the first damaged image. It sets
// what the names of the images tell about the folder.
func (f Folders) check(ctx context.Context, dir fsproxy.Dir, maxAge time.Duration, folder *Folder) (whole map[int]bool, damage, err error) {
	files, err := f.images(dir)
	if err != nil {
		return nil, nil, err
	}
	folder.Packed = len(files) > 0
	for _, file := range files {
		folder.Packed, folder.Newest = folder.Packed && IsIndexName(file.name), max(folder.Newest, file.number)
	}
	c := check{ctx: ctx, dir: dir, keys: f.Keys, known: make(map[string]*checkedImage), maxAge: maxAge}
	c.all(files)
	good := map[int]bool{}
	for _, file := range files {
		if id := c.known[file.name].MissingKey; id != "" { // neither good nor damaged, so nothing may be decided
			return nil, nil, encryption.MissingKey(id)
		}
		why := c.known[file.name].Error
		if c.known[file.name].unreadable {
			return nil, nil, cmp.Or(dir.Err(), error(unreadableImage(file.name+": "+why)))
		}
		was, seen := good[file.number]
		good[file.number] = why == "" && (was || !seen)
		if why != "" && (damage == nil || folder.Packed && file.number == folder.Newest) {
			damage = fmt.Errorf("%s: %s", file.name, why)
		}
	}
	maps.DeleteFunc(good, func(_ int, is bool) bool { return !is })
	return good, damage, cmp.Or(ctx.Err(), dir.Err())
}

// Blocked reports whether an interrupted backup has left a file in a folder that the storage forbids overwriting.
func (f Folders) Blocked(name string) bool {
	entries, _ := fs.ReadDir(f.Dir.FS(), name) // the backup reports errors
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		if series, is := strings.CutSuffix(e.Name(), partial); !is || !f.owns(series) || !e.Type().IsRegular() {
			return false
		}
		file, err := f.Dir.OpenFile(name+"/"+e.Name(), os.O_RDWR|unix.O_NONBLOCK, 0)
		if err == nil {
			file.Close()
		}
		return errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS)
	})
}

// Add creates a folder numbered after those that List has returned. day only makes the name readable. Reserved names
// are skipped.
func (f Folders) Add(after []Folder, day string, reserved ...string) (string, error) {
	l := label{Owner: f.Owner}
	if len(after) > 0 {
		l.Number = after[len(after)-1].number
	}
	for {
		l.Number++
		l.Folder = fmt.Sprintf("%s.%04d.%s", f.Owner.Guest, l.Number, day)
		if slices.Contains(reserved, l.Folder) {
			continue
		}
		err := f.Dir.Mkdir(l.Folder, 0o700)
		if err == nil {
			break
		}
		if !errors.Is(err, fs.ErrExist) {
			return "", cause(err)
		}
	}
	b, err := json.Marshal(l)
	if err == nil {
		err = create(f.Dir, l.Folder+"/"+labelFile, append(b, '\n'))
	}
	if err == nil {
		err = errors.Join(fsproxy.SyncDir(f.Dir, l.Folder), fsproxy.SyncDir(f.Dir, "."))
	}
	if err != nil { // a full file system must not get an empty folder with each attempt
		_ = f.Dir.Remove(l.Folder + "/" + labelFile)
		_ = f.Dir.Remove(l.Folder)
		return "", cause(err)
	}
	return l.Folder, nil
}

// create creates a file and syncs its content.
func create(dir fsproxy.Dir, name string, content []byte) error {
	file, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(content)
	return errors.Join(err, file.Sync(), file.Close())
}

// Verify verifies a whole folder. If it finds damage in a chain, it marks the folder as damaged for good. Of packed
// backups, only the newest must be intact.
func (f Folders) Verify(ctx context.Context, name string) error { return f.VerifyOlder(ctx, name, 0) }

// VerifyOlder is Verify without the images that were verified within maxAge.
func (f Folders) VerifyOlder(ctx context.Context, name string, maxAge time.Duration) error {
	f = f.in(name)
	dir, _, err := f.open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	var folder Folder
	whole, damage, err := f.check(ctx, dir, maxAge, &folder)
	switch {
	case err != nil || damage == nil || folder.Packed && whole[folder.Newest]:
		return err
	case folder.Packed:
		return damage
	}
	return errors.Join(damage, cause(create(dir, damagedFile, []byte(damage.Error()+"\n"))))
}

// Remove deletes the owner's images in a folder, newest first, so that what remains after a failure can still be
// restored. It also removes the folder, unless that contains other files.
func (f Folders) Remove(name string) error { return f.RemoveAfter(name, 0) }

// RemoveAfter shortens a folder's chain to the backups up to a number. With 0 it is Remove. Otherwise Collect frees
// the data of packed backups.
func (f Folders) RemoveAfter(name string, number int) error {
	f = f.in(name)
	dir, _, err := f.open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	doomed, err := f.filesAfter(dir, number)
	if err != nil {
		return fmt.Errorf("%s: %w", name, cause(err))
	}
	remove := func(files ...string) error {
		for _, file := range files {
			if err := dir.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s/%s: %w", name, file, cause(err))
			}
		}
		return nil
	}
	if err := remove(doomed...); err != nil || number > 0 {
		return err
	}
	if locked, err := f.collect(dir, true); err != nil {
		return fmt.Errorf("%s: %w", name, cause(err))
	} else if locked { // the label stays, so that a later call finishes the folder
		return nil
	}
	if err := remove(damagedFile, labelFile); err != nil {
		return err
	}
	if err := dir.RemoveAll(verificationDir); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, fsproxy.ErrRetained) { // WORM storage locks recent results for longer
		return fmt.Errorf("%s: %w", name, cause(err))
	}
	if err := f.Dir.Remove(name); err != nil && !errors.Is(err, fs.ErrExist) && !errors.Is(err, fs.ErrNotExist) { // ErrExist also matches ENOTEMPTY
		return fmt.Errorf("%s: %w", name, cause(err))
	}
	return nil
}

// filesAfter returns the owner's partial files in a folder, and its images numbered above after, newest first.
func (f Folders) filesAfter(dir fsproxy.Dir, after int) (names []string, err error) {
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, err
	}
	regular := map[string]bool{}
	for _, e := range entries {
		regular[e.Name()] = e.Type().IsRegular()
		if series, is := strings.CutSuffix(e.Name(), partial); is && f.owns(series) && regular[e.Name()] {
			names = append(names, e.Name())
		}
	}
	files, err := f.images(dir)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(files, func(a, b found) int { return cmp.Compare(b.number, a.number) })
	for _, file := range files {
		if !regular[file.name] || file.number <= after {
			continue
		}
		switch i, err := openImage(dir, file.name, f.Keys); {
		case err == nil:
			i.file.Close()
		case errors.Is(err, ErrNoBackup):
			continue
		case !errors.Is(err, ErrDamaged):
			return nil, err
		}
		names = append(names, file.name)
	}
	return names, nil
}
