package fsproxy

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/durable"
)

// server is the helper's side of a session.
type server struct {
	dirs  map[int64]*os.Root
	files map[int64]*servedFile
	last  int64 // the last handle issued
	data  []byte
}

type servedFile struct {
	*os.File
	dir       *os.Root
	name      string
	temporary bool
	flusher   durable.Flusher
}

// serve handles one session. It closes the connection last, which signals to the client that no operation is stuck any
// more.
func serve(conn *net.UnixConn) {
	defer conn.Close()
	s := server{dirs: map[int64]*os.Root{}, files: map[int64]*servedFile{}}
	defer s.close()
	for c := newCodec(conn); ; {
		var q request
		var r response
		if c.decoder.Decode(&q) != nil {
			return
		}
		if _, err := io.ReadFull(c.in, s.buffer(q.DataBytes)); err != nil {
			return
		}
		r.Err = encodeError(s.handle(&q, &r))
		if c.send(&r, s.data[:r.DataBytes]) != nil {
			return
		}
	}
}

func (s *server) buffer(n int) []byte {
	s.data = slices.Grow(s.data[:0], n)[:n]
	return s.data
}

func (s *server) close() {
	for _, f := range s.files {
		if f.temporary {
			opened, _ := f.Stat()
			if named, err := f.dir.Lstat(f.name); err == nil && os.SameFile(opened, named) {
				_ = f.dir.Remove(f.name) // the client is gone, so errors are ignored
			}
		}
		f.Close()
	}
	for _, dir := range s.dirs {
		dir.Close()
	}
}

func (s *server) handle(q *request, r *response) (err error) {
	if q.Op == opAttach {
		r.N, err = s.addDir(q.Rules.OpenDir(q.Name))
		return err
	}
	if dir := s.dirs[q.Handle]; dir != nil {
		return s.handleDir(dir, q, r)
	}
	if f := s.files[q.Handle]; f != nil {
		return s.handleFile(f, q, r)
	}
	return &fs.PathError{Op: string(q.Op), Path: q.Name, Err: fs.ErrClosed}
}

func (s *server) addDir(dir *os.Root, err error) (int64, error) {
	if s.last++; err == nil {
		s.dirs[s.last] = dir
	}
	return s.last, err
}

func (s *server) handleDir(dir *os.Root, q *request, r *response) (err error) {
	switch q.Op {
	case opOpenRoot:
		r.N, err = s.addDir(dir.OpenRoot(q.Name))
		return err
	case opOpen:
		f, err := dir.OpenFile(q.Name, q.Flag, q.Perm)
		if s.last++; err == nil {
			r.N, s.files[s.last] = s.last, &servedFile{File: f, dir: dir, name: q.Name}
		}
		return err
	case opLstat:
		return r.addInfo(dir.Lstat(q.Name))
	case opReadDir:
		entries, err := fs.ReadDir(dir.FS(), q.Name)
		for _, e := range entries {
			if failure := r.addInfo(e.Info()); !errors.Is(failure, fs.ErrNotExist) {
				err = cmp.Or(err, failure)
			}
		}
		return err
	case opMkdir:
		return dir.Mkdir(q.Name, q.Perm)
	case opMkdirAll:
		return dir.MkdirAll(q.Name, q.Perm)
	case opRemove:
		return dir.Remove(q.Name)
	case opRemoveAll:
		return dir.RemoveAll(q.Name)
	case opRename:
		return dir.Rename(q.Name, q.NewName)
	case opChtimes:
		return dir.Chtimes(q.Name, q.Times[0], q.Times[1])
	case opSpace:
		var st unix.Statfs_t
		err = unix.Statfs(q.Name, &st)
		r.Free, r.Total = st.Bavail*uint64(st.Bsize), st.Blocks*uint64(st.Bsize)
		return err
	case opMount:
		r.Path, err = mountPoint(q.Name)
		return err
	case opClose:
		delete(s.dirs, q.Handle)
		return dir.Close()
	}
	return errors.ErrUnsupported
}

func (s *server) handleFile(f *servedFile, q *request, r *response) (err error) {
	var n int
	switch q.Op {
	case opRead:
		n, err = f.Read(s.buffer(int(q.Length)))
		r.DataBytes = n
	case opReadAt:
		n, err = f.ReadAt(s.buffer(int(q.Length)), q.Offset)
		r.DataBytes = n
	case opWrite:
		n, err = f.Write(s.data)
	case opWriteAt:
		n, err = f.WriteAt(s.data, q.Offset)
	case opSeek:
		r.N, err = f.Seek(q.Offset, q.Flag)
		return err
	case opStat:
		return r.addInfo(f.Stat())
	case opTruncate:
		return f.Truncate(q.Length)
	case opSync:
		return f.Sync()
	case opFlush:
		return f.flusher.Wrote(f.File, int(q.Length))
	case opFlock:
		return Flock(f.File, q.Flag)
	case opFadvise:
		Fadvise(f.File, q.Offset, q.Length, q.Flag)
	case opTemporary:
		f.temporary = true
	case opClose:
		delete(s.files, q.Handle)
		return f.Close()
	default:
		return errors.ErrUnsupported
	}
	r.N = int64(n)
	return err
}

func mountPoint(dir string) (string, error) {
	path, err := filepath.EvalSymlinks(dir)
	var own, parent unix.Stat_t
	if err = cmp.Or(err, unix.Stat(path, &own)); err != nil {
		return "", err
	}
	for path != filepath.Dir(path) && unix.Stat(filepath.Dir(path), &parent) == nil && parent.Dev == own.Dev {
		path = filepath.Dir(path)
	}
	return path, nil
}
