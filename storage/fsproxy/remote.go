package fsproxy

import (
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// handle is a file or directory that is open in the helper.
type handle struct {
	*session
	id   int64
	name string
}

func (h handle) ask(q request) (response, error) {
	q.Handle = h.id
	return h.call(q, nil, nil)
}

func (h handle) do(q request) error {
	_, err := h.ask(q)
	return err
}

func (h handle) stat(q request) (fs.FileInfo, error) {
	r, err := h.ask(q)
	if err != nil {
		return nil, err
	}
	return r.Infos[0], nil
}

func (h handle) Name() string { return h.name }
func (h handle) Close() error { return h.do(request{Op: opClose}) }

// Remote is a Dir in the helper.
type Remote struct{ handle }

// Space returns the available and the total bytes of the file system.
func (d *Remote) Space() (free, total uint64, err error) {
	r, err := d.ask(request{Op: opSpace, Name: d.name})
	return r.Free, r.Total, err
}

// MountPoint returns the topmost directory on the same file system.
func (d *Remote) MountPoint() (string, error) {
	r, err := d.ask(request{Op: opMount, Name: d.name})
	return r.Path, err
}

func (d *Remote) OpenRoot(name string) (Dir, error) {
	r, err := d.ask(request{Op: opOpenRoot, Name: name})
	if err != nil {
		return nil, err
	}
	return &Remote{handle{d.session, r.N, filepath.Join(d.name, name)}}, nil
}

func (d *Remote) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	r, err := d.ask(request{Op: opOpen, Name: name, Flag: flag, Perm: perm})
	if err != nil {
		return nil, err
	}
	return &remoteFile{handle: handle{d.session, r.N, filepath.Join(d.name, name)}, readOnly: flag&(os.O_WRONLY|os.O_RDWR) == 0}, nil
}

func (d *Remote) Open(name string) (File, error) { return d.OpenFile(name, os.O_RDONLY, 0) }
func (d *Remote) Remove(name string) error       { return d.do(request{Op: opRemove, Name: name}) }
func (d *Remote) RemoveAll(name string) error    { return d.do(request{Op: opRemoveAll, Name: name}) }
func (d *Remote) FS() fs.FS                      { return remoteFS{d} }

func (d *Remote) Lstat(name string) (fs.FileInfo, error) {
	return d.stat(request{Op: opLstat, Name: name})
}

func (d *Remote) Mkdir(name string, perm fs.FileMode) error {
	return d.do(request{Op: opMkdir, Name: name, Perm: perm})
}

func (d *Remote) MkdirAll(name string, perm fs.FileMode) error {
	return d.do(request{Op: opMkdirAll, Name: name, Perm: perm})
}

func (d *Remote) Rename(from, to string) error {
	return d.do(request{Op: opRename, Name: from, NewName: to})
}

func (d *Remote) Chtimes(name string, atime, mtime time.Time) error {
	return d.do(request{Op: opChtimes, Name: name, Times: []time.Time{atime, mtime}})
}

type remoteFS struct{ dir *Remote }

func (f remoteFS) Open(name string) (fs.File, error) { return f.dir.Open(name) }

func (f remoteFS) ReadDir(name string) (entries []fs.DirEntry, err error) {
	r, err := f.dir.ask(request{Op: opReadDir, Name: name})
	for _, info := range r.Infos {
		entries = append(entries, fs.FileInfoToDirEntry(info))
	}
	return entries, err
}
