package s3dir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// draftSuffix marks a file that stays in memory until it is renamed. Objects can't be renamed, and appear atomically.
const draftSuffix = ".partial"

// Dir is a prefix of a bucket. It implements fsproxy.Target and fsproxy.Retainer. Reading a directory fetches its
// listing. Opening a file and Lstat rely on the latest one.
type Dir struct {
	*session
	prefix string // empty, or ends with a slash
}

// Open opens a prefix, which need not have any objects. ctx limits the use of the result.
func Open(ctx context.Context, store Store, prefix string) (*Dir, error) {
	watch := &stallWatch{}
	client, err := store.client(watch)
	if err != nil {
		return nil, unavailable{err}
	}
	s := &session{ctx: ctx, client: client, watch: watch, store: store, listings: map[string]map[string]object{}, drafts: map[string]*draft{}}
	d := &Dir{s, strings.TrimPrefix(prefix+"/", "/")}
	if _, err := s.list(d.prefix); err != nil {
		return nil, err
	}
	return d, nil
}

func (d *Dir) key(name string) (string, error) {
	if !fs.ValidPath(name) {
		return "", &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	return d.prefix + name, d.Err()
}

func (d *Dir) sub(name string) (string, error) {
	key, err := d.key(name)
	if name == "." {
		return d.prefix, err
	}
	return key + "/", err
}

func pathError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: name, Err: err}
}

func (d *Dir) Name() string                               { return d.store.Bucket + "/" + d.prefix }
func (d *Dir) Stalled() time.Duration                     { return d.watch.Stalled() }
func (d *Dir) Close() error                               { return nil }
func (d *Dir) FS() fs.FS                                  { return dirFS{d} }
func (d *Dir) MountPoint() (string, error)                { return "", nil }
func (d *Dir) Chtimes(string, time.Time, time.Time) error { return errors.ErrUnsupported }
func (d *Dir) Open(name string) (fsproxy.File, error)     { return d.OpenFile(name, os.O_RDONLY, 0) }

func (d *Dir) OpenRoot(name string) (fsproxy.Dir, error) {
	prefix, err := d.sub(name)
	if err != nil {
		return nil, err
	}
	return &Dir{d.session, prefix}, nil
}

// MkdirAll does nothing: a prefix appears with its first object.
func (d *Dir) MkdirAll(string, fs.FileMode) error { return d.Err() }

// Mkdir only fails if the name is in use.
func (d *Dir) Mkdir(name string, _ fs.FileMode) error {
	if _, err := d.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, pathError("mkdir", name, fs.ErrExist))
	}
	return nil
}

func (d *Dir) draft(key string) *draft {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.drafts[key]
}

func (d *Dir) setDraft(key string, f *draft) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.drafts[key] = f; f == nil {
		delete(d.drafts, key)
	}
}

func (d *Dir) Lstat(name string) (fs.FileInfo, error) {
	key, err := d.key(name)
	if err != nil {
		return nil, err
	}
	if name == "." {
		return info{object: object{key: d.prefix, isDir: true}}, nil
	}
	if f := d.draft(key); f != nil {
		return f.Stat()
	}
	o, err := d.find(key)
	if err != nil {
		return nil, pathError("lstat", name, err)
	}
	return info{object: o}, nil
}

// OpenFile opens a file for reading, or creates one. That is uploaded by Close, or a draft by Rename.
func (d *Dir) OpenFile(name string, flag int, _ fs.FileMode) (fsproxy.File, error) {
	key, err := d.key(name)
	switch {
	case err != nil:
		return nil, err
	case flag&os.O_CREATE != 0:
		f := newDraft(d.session, key)
		if strings.HasSuffix(key, draftSuffix) {
			d.setDraft(key, f)
		}
		return f, nil
	case flag&(os.O_WRONLY|os.O_RDWR) != 0:
		return nil, pathError("open", name, errors.ErrUnsupported)
	case name == ".":
		return &file{session: d.session, object: object{key: d.prefix, isDir: true}}, nil
	}
	o, err := d.find(key)
	if err != nil {
		return nil, pathError("open", name, err)
	}
	return &file{session: d.session, object: o}, nil
}

// Rename uploads a draft. Unlike on a file system, replacing a file is not atomic: the old one is deleted first.
func (d *Dir) Rename(from, to string) error {
	source, err := d.key(from)
	target, failure := d.key(to)
	f := d.draft(source)
	if err = cmp.Or(err, failure); err != nil || f == nil {
		return cmp.Or(err, pathError("rename", from, errors.ErrUnsupported))
	}
	d.mu.Lock()
	prefix, name := path.Split(target)
	old := d.listings[prefix][name]
	d.mu.Unlock()
	if old.exists {
		err = d.remove(old)
	}
	if err == nil {
		err = d.put(target, f.content, f.retainUntil)
	}
	if err == nil {
		d.setDraft(source, nil)
	}
	return pathError("rename", to, err)
}

func (d *Dir) Remove(name string) error {
	key, err := d.key(name)
	if err != nil {
		return err
	}
	if d.draft(key) != nil {
		d.setDraft(key, nil)
		return nil
	}
	o, err := d.find(key)
	if err == nil && !o.isDir { // a prefix disappears with its last object
		err = d.remove(o)
	}
	return pathError("remove", name, err)
}

func (d *Dir) RemoveAll(name string) error {
	entries, err := dirFS{d}.ReadDir(name)
	for _, e := range entries {
		if e.IsDir() {
			err = cmp.Or(err, d.RemoveAll(path.Join(name, e.Name())))
		} else {
			err = cmp.Or(err, d.Remove(path.Join(name, e.Name())))
		}
	}
	return err
}

func (d *Dir) Retain(name string, until time.Time) error {
	key, err := d.key(name)
	if err != nil {
		return err
	}
	if f := d.draft(key); f != nil {
		f.retainUntil = until
		return nil
	}
	o, err := d.find(key)
	if err == nil {
		err = d.retain(o, until)
	}
	return pathError("lock", name, err)
}

func (d *Dir) CheckRetain() error {
	enabled, _, _, _, err := d.client.GetObjectLockConfig(d.ctx, d.store.Bucket)
	if status := minio.ToErrorResponse(err).StatusCode; err != nil && status != http.StatusBadRequest && status != http.StatusNotFound && status != http.StatusNotImplemented {
		return d.outcome(err)
	}
	if enabled != "Enabled" {
		return fmt.Errorf("bucket %s does not have Object Lock: use a bucket that was created with it, or no lock", d.store.Bucket)
	}
	return nil
}

type dirFS struct{ dir *Dir }

func (f dirFS) Open(name string) (fs.File, error)     { return f.dir.Open(name) }
func (f dirFS) Stat(name string) (fs.FileInfo, error) { return f.dir.Lstat(name) }

func (f dirFS) ReadDir(name string) (entries []fs.DirEntry, err error) {
	prefix, err := f.dir.sub(name)
	if err != nil {
		return nil, err
	}
	all, err := f.dir.list(prefix)
	for _, o := range all {
		if o.exists {
			entries = append(entries, fs.FileInfoToDirEntry(info{object: o}))
		}
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return cmp.Compare(a.Name(), b.Name()) })
	return entries, pathError("list", name, err)
}
