package backupstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Scan lists the backups of a guest in a directory and in its series folders. path is the directory's absolute path.
// It reads headers and verification results, and no disk data.
func Scan(ctx context.Context, dir fsproxy.Dir, path, guest string, keys encryption.Keys) ([]restorepoint.Point, error) {
	points, err := Verify(ctx, dir, path, guest, Never, nil, keys)
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return nil, cause(err)
	}
	for _, e := range entries {
		if !e.IsDir() || !strings.HasPrefix(e.Name(), guest+".") {
			continue
		}
		var more []restorepoint.Point
		folder, err := dir.OpenRoot(e.Name())
		if err == nil {
			more, err = Verify(ctx, folder, filepath.Join(path, e.Name()), guest, Never, nil, keys)
			folder.Close()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return nil, fmt.Errorf("%s: %w", e.Name(), cause(err))
		}
		points = append(points, more...)
	}
	return points, nil
}

// Never is the maximum age with which Verify reads no data.
const Never time.Duration = math.MaxInt64

// Verify verifies a guest's images in one directory, except those that were verified within maxAge, and lists its
// backups. progress may be nil.
func Verify(ctx context.Context, dir fsproxy.Dir, path, guest string, maxAge time.Duration, progress func(done, total int64), keys encryption.Keys) ([]restorepoint.Point, error) {
	files, err := Folders{Owner: Owner{Guest: guest}}.images(dir)
	if err != nil {
		return nil, cause(err)
	}
	c := check{ctx: ctx, dir: dir, keys: keys, known: map[string]*checkedImage{}, progress: progress, maxAge: maxAge}
	c.all(files)
	byNumber := map[int][]found{}
	for _, f := range files {
		byNumber[f.number] = append(byNumber[f.number], f)
	}
	var points []restorepoint.Point
	for _, number := range slices.Sorted(maps.Keys(byNumber)) {
		points = append(points, c.point(path, guest, byNumber[number]))
	}
	return points, cmp.Or(ctx.Err(), dir.Err())
}

// point describes the backup that consists of these checked images.
func (c *check) point(path, guest string, files []found) restorepoint.Point {
	p := restorepoint.Point{Kind: restorepoint.Backup, Guest: guest, Directory: path, Number: files[0].number, Verified: c.known[files[0].name].verified}
	p.Hardware.DiskBytes = map[string]uint64{}
	var first head // the first readable one
	for _, f := range files {
		i := c.known[f.name]
		if first.size == 0 {
			first = i.head
		}
		switch {
		case i.MissingKey != "":
			p.MissingKey = i.MissingKey
		case i.unreadable:
			p.Unreadable = textfmt.Short(f.name+": "+i.Error, maxDamageLength)
		case p.Damage != "":
		case i.Error != "":
			p.Damage = textfmt.Short(f.name+": "+i.Error, maxDamageLength)
		case i.descriptionJSON != first.descriptionJSON:
			p.Damage = f.name + " is from a different backup than the other images"
		}
		p.Packed = p.Packed || IsIndexName(f.name)
		previous := indexName(f.series, i.previous)
		if parent := cmp.Or(c.known[i.parent], c.known[previous], c.known[previous+encryptedSuffix]); parent != nil && p.Parent == "" {
			p.Parent = parent.id(path)
		}
		p.Encrypted = i.encrypted
		p.Verified, p.Bytes = earlier(p.Verified, i.verified), p.Bytes+i.fileBytes
		p.Hardware.DiskBytes[strings.TrimPrefix(f.series, guest+"-")] = i.SizeBytes
	}
	if _, uploaded := c.dir.(fsproxy.Retainer); (p.Packed || uploaded) && len(files) < first.disks { // an interrupted backup or deletion, which the catalog must not adopt
		p.Verified = time.Time{}
	}
	if p.ID = first.id(path); first.size == 0 {
		p.ID = first.id(filepath.Join(path, files[0].name))
	}
	d := first.description()
	for _, text := range []*string{&d.UUID, &d.Cluster, &d.GuestState, &d.Suspect} { // another site may have written anything
		*text = textfmt.Short(*text, maxDamageLength)
	}
	if d.Suspect != "" && p.Damage == "" {
		p.MarkSuspect(d.Suspect)
	}
	p.UUID, p.Capture, p.Hardware.MemoryBytes, p.Hardware.CPUs = d.UUID, d.Capture, d.Spec.MemoryBytes, d.Spec.CPUs
	if (p.MissingKey != "" || p.Unreadable != "") && p.Time.IsZero() {
		if info, err := c.dir.Lstat(files[0].name); err == nil {
			p.Time = info.ModTime().UTC()
		}
	}
	return p
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// description returns as much of a Description as the image has.
func (h head) description() (d Description) {
	_ = json.Unmarshal([]byte(h.descriptionJSON), &d) // the oldest backups have none
	if d.Time.IsZero() {
		d.Time = h.time.UTC()
	}
	return d
}

// id returns the restore point ID of the image's backup. A copy in another directory has a different one.
func (h head) id(path string) string {
	sum := sha256.Sum256([]byte(path + "\x00" + cmp.Or(h.descriptionJSON, string(h.root[:]))))
	return hex.EncodeToString(sum[:6])
}

// ID returns the backup's restore point ID. path is the directory that it was opened in.
func (w *Backup) ID(path string) string {
	return w.Disks[slices.Min(slices.Collect(maps.Keys(w.Disks)))].images[0].id(path)
}
