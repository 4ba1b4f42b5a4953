package backupstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Checked is the verification result for one image.
type Checked struct {
	File      string    `json:"file"`
	Time      time.Time `json:"time"`             // when its backup was made
	SizeBytes uint64    `json:"size_bytes"`       // of the disk
	ReadBytes uint64    `json:"read_bytes"`       // bytes of data read from it
	Before    string    `json:"before,omitempty"` // its backing file
	// Error describes what is wrong with the image. It is empty if the disk can be restored from it.
	Error string `json:"error,omitempty"`
	// MissingKey is the ID of the missing key that prevented the check. Error does not indicate damage then.
	MissingKey string `json:"missing_key,omitempty"`
}

// Check verifies all data of images against their checksums. path is a directory, or an image, which is verified with
// its backing chain. progress, if not nil, receives the bytes read and the estimated total. An image's problems are
// reported in its result.
func Check(ctx context.Context, path string, progress func(done, total int64), keys encryption.Keys) ([]Checked, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	at, only := filepath.Dir(path), filepath.Base(path)
	if info.IsDir() {
		at, only = path, ""
	}
	dir, err := fsproxy.OpenLocal(at)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	all, err := CheckIn(ctx, dir, only, progress, keys)
	if errors.Is(err, errNone) {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return all, err
}

// CheckIn is Check for an open directory, or for only one of its images. If the directory has no images, it checks
// those of its subdirectories, which are a plan's folders.
func CheckIn(ctx context.Context, dir fsproxy.Dir, only string, progress func(done, total int64), keys encryption.Keys) ([]Checked, error) {
	all, err := checkFolder(ctx, dir, only, progress, keys)
	if err != nil || len(all) > 0 {
		return all, err
	}
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		folder, err := dir.OpenRoot(e.Name())
		if errors.Is(err, fs.ErrPermission) { // such as lost+found
			continue
		} else if err != nil {
			return nil, err
		}
		more, err := checkFolder(ctx, folder, "", progress, keys)
		if err = cmp.Or(err, folder.Close()); err != nil {
			return nil, err
		}
		for _, c := range more {
			c.File = e.Name() + "/" + c.File
			all = append(all, c)
		}
	}
	if len(all) == 0 {
		return nil, errNone
	}
	return all, nil
}

func checkFolder(ctx context.Context, dir fsproxy.Dir, only string, progress func(done, total int64), keys encryption.Keys) ([]Checked, error) {
	c := check{ctx: ctx, dir: dir, keys: keys, known: make(map[string]*checkedImage), progress: progress}
	if only != "" {
		if chain, err := openChain(dir, only, keys); err == nil {
			for _, i := range chain.images {
				c.expect(i.name)
			}
			chain.Close()
		}
		c.image(only)
	} else {
		files, err := list(dir)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			c.expect(f.name)
		}
		c.all(files)
	}
	if err := cmp.Or(ctx.Err(), dir.Err()); err != nil {
		return nil, err
	}
	all := make([]Checked, len(c.order))
	for i, name := range c.order {
		all[i] = c.known[name].Checked
	}
	return all, nil
}

var errNone = errors.New("no backup from `pollux guest backup --to` was found")

// check is a running verification.
type check struct {
	ctx   context.Context
	dir   fsproxy.Dir
	keys  encryption.Keys
	known map[string]*checkedImage
	order []string // keys of known, in order of completion

	progress    func(done, total int64)
	done, total int64
	// maxAge is how old a recorded verification may be to stand in for reading an image.
	maxAge time.Duration
	// outage is true once an image was unreadable despite retries. The others are then not retried, as there may be
	// hundreds.
	outage bool
	series *seriesCheck // of the last index
}

// all verifies the images of a directory.
func (c *check) all(files []found) {
	slices.SortFunc(files, func(a, b found) int { return cmp.Or(cmp.Compare(a.series, b.series), cmp.Compare(a.number, b.number)) })
	for _, f := range files {
		c.image(f.name)
	}
	c.markIncomplete(files)
}

// expect adds the size of an image to the estimated total.
func (c *check) expect(name string) {
	if info, err := c.dir.Lstat(name); err == nil {
		c.total += info.Size()
	}
	if IsIndexName(name) && c.progress != nil {
		if i, err := openImage(c.dir, name, c.keys); err == nil {
			c.total += 2 * i.index.ownBytes() // progress counts uncompressed bytes
			i.file.Close()
		}
	}
}

type checkedImage struct {
	Checked
	head
	parent     string
	previous   int // see indexHeader
	encrypted  bool
	unreadable bool // Error does not indicate damage
	depth      int  // length of its chain
	fileBytes  int64
	verified   time.Time // oldest verification in its chain
}

// image verifies an image after its backing chain.
func (c *check) image(name string) *checkedImage {
	if i := c.known[name]; i != nil {
		return i
	}
	r := &checkedImage{Checked: Checked{File: name}}
	c.known[name] = r
	i := &image{name: name, retry: Retrier{noWait: c.outage}}
	err := i.openIn(c.dir, c.keys)
	if err == nil {
		defer i.file.Close()
		r.head, r.parent, r.encrypted, r.fileBytes = i.head, i.parent, i.key != "", i.fileBytes
		r.Time, r.SizeBytes, r.Before = i.time, uint64(i.size), i.parent
		r.depth, err = c.checkParent(i)
		i.retry.noWait = c.outage
		err = cmp.Or(c.verifyData(i, r), err)
		if parent := c.known[i.parent]; parent != nil {
			r.verified, r.encrypted = earlier(r.verified, parent.verified), r.encrypted && parent.encrypted
		}
	}
	if err != nil {
		r.Error, r.MissingKey = strings.TrimPrefix(err.Error(), name+": "), string(encryption.Missing(err))
		r.unreadable = IsUnreadable(err)
		c.outage = c.outage || errors.Is(err, fsproxy.ErrUnavailable)
	}
	c.order = append(c.order, name)
	return r
}

// verifyData verifies an image's data against its checksums.
func (c *check) verifyData(i *image, r *checkedImage) error {
	if i.index != nil {
		r.previous = i.index.Previous
		return c.verifyPacked(i, r)
	}
	if last := lastVerification(c.dir, i); c.maxAge == Never || time.Since(last.Time).Abs() < c.maxAge {
		if r.verified = last.Time; last.Damage != "" {
			return errors.New(last.Damage)
		}
		return nil
	}
	// Recently written data would otherwise come from the page cache instead of the medium.
	fsproxy.Fadvise(i.file, 0, 0, unix.FADV_DONTNEED)
	err := i.verify(c.ctx, func(n int64) {
		r.ReadBytes += uint64(n)
		if c.done += n; c.progress != nil {
			c.progress(c.done, max(c.done, c.total))
		}
	})
	if c.ctx.Err() == nil && (err == nil || IsDamage(err)) {
		r.verified = recordVerification(c.dir, i, err).Time
	}
	return err
}

// checkParent returns the length of an image's chain, and any problem with its backing file.
func (c *check) checkParent(i *image) (depth int, err error) {
	if i.parent == "" {
		return 1, nil
	}
	if filepath.Base(i.parent) != i.parent {
		return 1, fmt.Errorf("%w: its backing file is in another directory, at %q", ErrDamaged, i.parent)
	}
	if _, err := c.dir.Lstat(i.parent); errors.Is(err, fs.ErrNotExist) {
		return 1, fmt.Errorf("it depends on %s, which is missing", i.parent)
	}
	b := c.image(i.parent)
	switch depth = b.depth + 1; {
	case b.MissingKey != "":
		err = encryption.MissingKey(b.MissingKey)
	case b.unreadable:
		err = fmt.Errorf("it depends on %s: %w", i.parent, fsproxy.ErrUnavailable)
	case b.Error != "":
		err = fmt.Errorf("it depends on %s, which is unusable", i.parent)
	case b.root != i.backingRoot:
		err = fmt.Errorf("it depends on a different %s than the one in the directory", i.parent)
	case depth > MaxChain:
		err = fmt.Errorf("%w: its chain has more than %d earlier backups", ErrDamaged, MaxChain-1)
	}
	return depth, err
}

// markIncomplete flags backups that lack a disk, as after a power failure while their images were being renamed.
func (c *check) markIncomplete(files []found) {
	type backup struct {
		guest  string
		number int
	}
	of := func(f found) backup { return backup{f.series[:max(0, strings.LastIndexByte(f.series, '-'))], f.number} }
	here := make(map[backup]int)
	for _, f := range files {
		here[of(f)]++
	}
	for _, f := range files {
		if i := c.known[f.name]; i.Error == "" && here[of(f)] < i.disks {
			i.Error = fmt.Sprintf("its backup has %d disks, but %d were found", i.disks, here[of(f)])
		}
	}
}
