package backupstore

import (
	"cmp"
	"context"
	"encoding/hex"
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

	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Backups are sent to another site as qcow2 images (see Converted), one by one. There they are also stored in Folders, but only after
// verification. Until then they are in the directory incoming, named by their checksums. An image that has its final
// name is never modified or replaced.
const (
	incoming = "incoming"
	// MaxImages limits the images of a Manifest, and MaxSeries the folders of a guest at another site.
	MaxImages = 64
	MaxSeries = 1000

	seriesDigits = 16
	maxDiskName  = 16
)

// Manifest lists the images of one backup.
type Manifest struct {
	Guest  string          `json:"guest"`
	Series string          `json:"series"` // prefix of the checksum of the series' first image
	Number int             `json:"number"`
	Images []ManifestImage `json:"images"`
}

// ManifestImage is one image of a Manifest.
type ManifestImage struct {
	Disk  string `json:"disk"`
	Bytes int64  `json:"bytes"` // of the image, without encryption
	Sum   string `json:"sum"`   // root checksum, which covers the data through the tables
}

// File returns the name of an image in its folder.
func (p Manifest) File(i ManifestImage) string { return imageName(p.Guest+"-"+i.Disk, p.Number) }

// incomingPath returns the path of an image in transit. It includes the disk's name, because disks with equal content
// have equal checksums.
func (i ManifestImage) incomingPath() string { return incoming + "/" + i.Sum + "." + i.Disk }

func (i *image) sum() string { return hex.EncodeToString(i.root[:]) }

// NewManifest describes a backup in a folder.
func NewManifest(dir fsproxy.Dir, guest string, number int, keys encryption.Keys) (Manifest, error) {
	p := Manifest{Guest: guest, Number: number}
	first, err := manifestImages(dir, guest, 1, keys)
	if err != nil {
		return p, err
	}
	p.Series = first[0].Sum[:seriesDigits]
	p.Images, err = manifestImages(dir, guest, number, keys)
	return p, err
}

func manifestImages(dir fsproxy.Dir, guest string, number int, keys encryption.Keys) (all []ManifestImage, err error) {
	w, err := OpenBackup(dir, guest, number, keys)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	for _, disk := range slices.Sorted(maps.Keys(w.Disks)) {
		i := w.Disks[disk].images[0]
		all = append(all, ManifestImage{disk, i.content.Size(), i.sum()})
	}
	return all, nil
}

// ReadImage reads the plaintext of an image. It keeps no file open: a chain that its plan deletes frees its space at
// once, and on NFS leaves no folder behind.
func (p Manifest) ReadImage(dir fsproxy.Dir, piece ManifestImage, data []byte, at int64, keys encryption.Keys) (err error) {
	i := image{name: stored(dir, p.File(piece))}
	if i.file, err = dir.Open(i.name); err != nil {
		return err
	}
	defer i.file.Close()
	if i.fileBytes, err = i.file.Seek(0, io.SeekEnd); err != nil {
		return err
	}
	if err := i.decrypt(keys); err != nil {
		return err
	}
	return i.read(data, at)
}

var hexDigits = regexp.MustCompile(`^[0-9a-f]*$`)

// Check validates a manifest, whose strings become parts of paths.
func (p Manifest) Check() error {
	switch {
	case len(p.Series) != seriesDigits || !hexDigits.MatchString(p.Series):
		return fmt.Errorf("a backup chain's ID has %d hexadecimal digits", seriesDigits)
	case p.Number < 1 || p.Number > MaxChain:
		return fmt.Errorf("the backups of a chain are numbered 1 to %d", MaxChain)
	case len(p.Images) == 0 || len(p.Images) > MaxImages:
		return fmt.Errorf("a backup has 1 to %d images", MaxImages)
	}
	for k, i := range p.Images {
		switch {
		case len(i.Disk) > maxDiskName || !diskName.MatchString(i.Disk):
			return errors.New("a disk is called vars, or disk and a number")
		case len(i.Sum) != 2*len(digest{}) || !hexDigits.MatchString(i.Sum):
			return errors.New("an image's checksum must be a SHA-256 in hexadecimal digits")
		case i.Bytes < ClusterBytes || i.Bytes > 2*MaxBytes:
			return fmt.Errorf("an image has %d KiB to %d TiB", ClusterBytes>>10, 2*MaxBytes>>40)
		case slices.ContainsFunc(p.Images[:k], func(o ManifestImage) bool { return o.Disk == i.Disk }):
			return errors.New("the backup names an image twice")
		}
	}
	return names.Guest(p.Guest)
}

// Transfer is a backup that is being received into Folders.
type Transfer struct {
	Manifest
	// Has is the number of complete backups of its series at this site. Have is the number of bytes received of each
	// image, or nil if earlier backups must arrive first.
	Has  int
	Have []int64

	folder string // "" if the series has none yet
}

// Missing returns the number of bytes still to be received.
func (d *Transfer) Missing() (n int64) {
	for k, have := range d.Have {
		n += d.Images[k].Bytes - have
	}
	return n
}

// Expect determines how much of a backup has been received. If it is the next one of its series, the partial data of
// any other backup is discarded.
func (f Folders) Expect(ctx context.Context, p Manifest) (*Transfer, error) {
	folders, err := f.List(ctx)
	if err = cmp.Or(err, f.Keys.CheckCurrent()); err != nil {
		return nil, err
	}
	d := &Transfer{Manifest: p}
	if k := slices.IndexFunc(folders, func(o Folder) bool { return strings.HasSuffix(o.Name, "."+p.Series) }); k >= 0 {
		if folders[k].Locked {
			return nil, fmt.Errorf("%s %w", folders[k].Name, ErrLocked)
		}
		if err := folders[k].Unreadable; err != nil {
			return nil, err
		}
		for d.folder = folders[k].Name; folders[k].complete[d.Has+1]; {
			d.Has++
		}
	} else if len(folders) >= MaxSeries {
		return nil, fmt.Errorf("the guest has reached the limit of %d backup chains here: schedule full backups less often", len(folders))
	}
	if p.Number > d.Has+1 {
		return d, nil
	}
	complete := true
	for _, i := range p.Images {
		have := i.Bytes
		if named, err := f.isStored(d, i); err != nil {
			return nil, err
		} else if !named && p.Number <= d.Has {
			return nil, errMismatchFor(p.File(i))
		} else if !named {
			complete = false
			_ = f.staging().Rename(incoming+"/"+i.Sum, i.incomingPath()) // resumes a transfer that 0.3.0 began, if there is one
			have = f.received(i)
		}
		d.Have = append(d.Have, have)
	}
	if p.Number <= d.Has {
		return d, nil
	}
	if complete { // all its images are stored, yet it is not intact
		return nil, fmt.Errorf("backup %d in %s: %w, so the plan must take a new full backup", p.Number, d.folder, ErrDamaged)
	}
	return d, f.keepOnly(p.Images)
}

// ErrMismatch means that a series can't be continued, because the stored image differs from the sender's.
var ErrMismatch = errors.New("does not match the backup of that number that is here, and copies are never replaced: the plan must take a new full backup")

// ErrLocked means that a series can't be continued without its key.
var ErrLocked = errors.New("needs an encryption key that the receiving site lacks: the plan must take a new full backup")

func errMismatchFor(file string) error { return fmt.Errorf("%s %w", file, ErrMismatch) }

// isStored reports whether an image already has its final name. A different image of that name is an error.
func (f Folders) isStored(d *Transfer, p ManifestImage) (bool, error) {
	if d.folder == "" {
		return false, nil
	}
	i, err := openImage(f.Dir, stored(f.Dir, d.folder+"/"+d.File(p)), f.Keys)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		defer i.file.Close()
	}
	if errors.Is(err, ErrDamaged) || errors.Is(err, ErrNoBackup) || err == nil && i.sum() != p.Sum {
		return false, errMismatchFor(d.File(p))
	}
	return err == nil, err
}

// staging returns the parent of the directory incoming.
func (f Folders) staging() fsproxy.Dir { return cmp.Or(f.Staging, f.Dir) }

// keepOnly removes all incoming files except those of the given images.
func (f Folders) keepOnly(images []ManifestImage) error {
	if err := f.staging().MkdirAll(incoming, 0o700); err != nil {
		return cause(err)
	}
	all, err := fs.ReadDir(f.staging().FS(), incoming)
	for _, e := range all {
		name := incoming + "/" + e.Name()
		if !slices.ContainsFunc(images, func(i ManifestImage) bool {
			return name == f.incomingFile(i) || name == fileName(i.incomingPath(), f.Keys)
		}) {
			err = errors.Join(err, f.staging().Remove(name))
		}
	}
	return err
}

var errOffset = errors.New("the data does not continue at the expected offset")

// Append durably stores the next bytes of an image. It accepts only missing data, in order.
func (f Folders) Append(d *Transfer, sum string, at int64, data []byte) error {
	k := d.incomplete(sum)
	if k >= len(d.Have) || at != d.Have[k] || len(data) == 0 || int64(len(data)) > d.Images[k].Bytes-at {
		return errOffset
	}
	file, err := f.staging().OpenFile(f.incomingFile(d.Images[k]), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return cause(err)
	}
	if err = cmp.Or(f.appendTo(file, data, at), file.Close()); err == nil && at == 0 {
		err = cmp.Or(fsproxy.SyncDir(f.staging(), incoming), fsproxy.SyncDir(f.staging(), "."))
	}
	if err == nil {
		d.Have[k] += int64(len(data))
	}
	return cause(err)
}

// incomplete returns the index of the image that gets the data for a checksum, or len(d.Have).
func (d *Transfer) incomplete(sum string) (k int) {
	for k < len(d.Have) && (d.Images[k].Sum != sum || d.Have[k] == d.Images[k].Bytes) { // images with equal sums arrive one after the other
		k++
	}
	return k
}

// IsAhead reports whether Append needs other data before that at an offset.
func (d *Transfer) IsAhead(sum string, at int64) bool {
	k := d.incomplete(sum)
	return k < len(d.Have) && at > d.Have[k] && at < d.Images[k].Bytes
}

// Inspect verifies a fully received transfer. If it returns ErrDamaged, the received data has been discarded.
func (f Folders) Inspect(ctx context.Context, d *Transfer) error {
	var about *string
	for _, p := range d.Images {
		description, err := f.inspect(ctx, d, p)
		if err == nil && about != nil && description != *about {
			err = fmt.Errorf("%w: it is from a different backup than the others", ErrDamaged)
		}
		if errors.Is(err, ErrNoBackup) {
			err = fmt.Errorf("%w: %w", ErrDamaged, ErrNoBackup)
		}
		if errors.Is(err, ErrDamaged) || encryption.Missing(err) != "" { // the sender still has it
			err = errors.Join(err, f.keepOnly(nil))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", d.File(p), err)
		}
		about = &description
	}
	return nil
}

// inspect verifies one image, and returns its description of the guest.
func (f Folders) inspect(ctx context.Context, d *Transfer, p ManifestImage) (about string, err error) {
	dir, name := f.staging(), fileName(p.incomingPath(), f.Keys)
	if named, err := f.isStored(d, p); err != nil {
		return "", err
	} else if named {
		dir, name = f.Dir, stored(f.Dir, d.folder+"/"+d.File(p))
	} else if err := f.unspool(ctx, p); err != nil {
		return "", cause(err)
	}
	i, err := openImage(dir, name, f.Keys)
	if err != nil {
		return "", err
	}
	defer i.file.Close()
	switch {
	case i.sum() != p.Sum || i.disks != len(d.Images):
		return "", fmt.Errorf("%w: it is not what was announced", ErrDamaged)
	case json.Unmarshal([]byte(i.descriptionJSON), new(Description)) != nil:
		return "", fmt.Errorf("%w: it does not contain the guest's configuration", ErrDamaged)
	case i.backing != "":
		if err := f.checkBase(d, p, i); err != nil {
			return "", err
		}
	}
	fsproxy.Fadvise(i.file, 0, 0, unix.FADV_DONTNEED) // read the medium, not the page cache
	// Tables that refer to the same cluster repeatedly could cause days of reading.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	left := p.Bytes
	err = i.verify(ctx, func(n int64) {
		if left -= n; left < 0 {
			cancel()
		}
	})
	if left < 0 {
		err = fmt.Errorf("%w: it refers to more data than it contains", ErrDamaged)
	}
	return i.descriptionJSON, err
}

// checkBase returns an error unless an image's backing file is the same disk's image in a complete backup of the
// series.
func (f Folders) checkBase(d *Transfer, p ManifestImage, i *image) error {
	for before := (Manifest{Guest: d.Guest, Number: d.Has}); before.Number > 0; before.Number-- {
		if before.File(p) == i.backing {
			named, err := f.isStored(&Transfer{Manifest: before, folder: d.folder}, ManifestImage{Disk: p.Disk, Sum: hex.EncodeToString(i.backingRoot[:])})
			if named || IsUnreadable(err) {
				return err
			}
		}
	}
	return fmt.Errorf("%w: it depends on an image that is missing", ErrDamaged)
}

// Admit gives the images of an inspected transfer their final names. If it is interrupted, Expect, Inspect and Admit
// can be repeated for the same manifest. Object storage locks the copy for lock.
func (f Folders) Admit(ctx context.Context, d *Transfer, lock time.Duration) error {
	if d.folder == "" {
		all, err := f.List(ctx)
		if err != nil {
			return err
		}
		if d.folder, err = f.Add(all, d.Series); err != nil {
			return err
		}
	}
	if store, is := f.Dir.(fsproxy.Retainer); is {
		return cause(f.upload(store, d, lock))
	}
	for _, p := range d.Images {
		named, err := f.isStored(d, p)
		if err == nil && !named {
			now := time.Now() // the arrival time is now, not that of the last byte
			from := fileName(p.incomingPath(), f.Keys)
			err = cmp.Or(f.Dir.Chtimes(from, now, now), f.Dir.Rename(from, fileName(d.folder+"/"+d.File(p), f.Keys)))
		}
		if err != nil {
			return cause(err)
		}
	}
	f.recordInspection(d)
	return cause(fsproxy.SyncDir(f.Dir, d.folder))
}

// upload moves a transfer from Staging into object storage. The lock also covers its folder's label and earlier images,
// which it depends on. Its inspection does not count as a verification, which has to read the objects.
func (f Folders) upload(store fsproxy.Retainer, d *Transfer, lock time.Duration) error {
	var until time.Time
	if lock > 0 {
		until = time.Now().Add(lock)
		entries, err := fs.ReadDir(f.Dir.FS(), d.folder)
		for _, e := range entries {
			if _, isImage := parseImageName(e.Name()); err == nil && (isImage || e.Name() == labelFile) {
				err = store.Retain(d.folder+"/"+e.Name(), until)
			}
		}
		if err != nil {
			return err
		}
	}
	for _, p := range d.Images {
		if named, err := f.isStored(d, p); err != nil {
			return err
		} else if named {
			continue
		}
		from, err := f.Staging.Open(fileName(p.incomingPath(), f.Keys))
		if err != nil {
			return err
		}
		size, err := from.Seek(0, io.SeekEnd)
		if err == nil {
			err = store.Upload(fileName(d.folder+"/"+d.File(p), f.Keys), io.NewSectionReader(from, 0, size), until)
		}
		if err = cmp.Or(err, from.Close()); err != nil {
			return err
		}
	}
	return f.keepOnly(nil)
}
