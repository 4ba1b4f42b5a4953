package s3dir

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

type info struct {
	object
	inode uint64 // identifies a draft
}

func (i info) Name() string       { return path.Base(i.key) }
func (i info) Size() int64        { return i.size }
func (i info) ModTime() time.Time { return i.modified }
func (i info) IsDir() bool        { return i.isDir }
func (i info) Sys() any           { return &syscall.Stat_t{Ino: i.inode} }

func (i info) Mode() fs.FileMode {
	if i.isDir {
		return fs.ModeDir | 0o700
	}
	return 0o600
}

// unsupported has the methods of a file that neither kind has a use for.
type unsupported struct{}

func (unsupported) Read([]byte) (int, error)           { return 0, errors.ErrUnsupported }
func (unsupported) ReadAt([]byte, int64) (int, error)  { return 0, errors.ErrUnsupported }
func (unsupported) Write([]byte) (int, error)          { return 0, errors.ErrUnsupported }
func (unsupported) WriteAt([]byte, int64) (int, error) { return 0, errors.ErrUnsupported }
func (unsupported) Seek(int64, int) (int64, error)     { return 0, errors.ErrUnsupported }
func (unsupported) Truncate(int64) error               { return errors.ErrUnsupported }

// file is an object that is open for reading.
type file struct {
	unsupported
	*session
	object
	position int64
}

func (f *file) Name() string               { return f.key }
func (f *file) Stat() (fs.FileInfo, error) { return info{object: f.object}, nil }
func (f *file) Sync() error                { return f.Err() }
func (f *file) Close() error               { return nil }

func (f *file) Read(p []byte) (int, error) {
	n, err := f.ReadAt(p, f.position)
	f.position += int64(n)
	return n, err
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	if whence != io.SeekEnd {
		return 0, errors.ErrUnsupported
	}
	f.position = f.size + offset
	return f.position, nil
}

func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if f.size > maxCachedFile && !f.isPack() && f.readahead.Read(direct{f}, p, off) { // a qcow2 image is read block by block
		return len(p), nil
	}
	return direct{f}.ReadAt(p, off)
}

func (f *file) isPack() bool { return strings.HasSuffix(path.Dir(f.key), ".packs") }

// direct reads a file without readahead.
type direct struct{ *file }

func (f direct) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off >= f.size {
		return 0, io.EOF
	}
	n := min(int64(len(p)), f.size-off)
	if err := f.fetch(p[:n], off); err != nil {
		return 0, pathError("read", f.key, err)
	}
	if n < int64(len(p)) {
		return int(n), io.EOF
	}
	return int(n), nil
}

// Every scan reads the index and the verification result of each backup, so those are cached. Data never is.
const (
	maxCachedFile, maxCacheBytes = 1 << 20, 64 << 20
	// cacheLifetime is shorter than the interval of verifications.
	cacheLifetime = time.Hour
)

type cacheKey struct {
	endpoint, bucket, key, version, etag string
}

var cache struct {
	sync.Mutex
	files map[cacheKey][]byte
	bytes int
	since time.Time
}

func (f *file) fetch(p []byte, off int64) error {
	if f.size > maxCachedFile || f.isPack() {
		return f.get(f.object, p, off)
	}
	key := cacheKey{f.store.Endpoint, f.store.Bucket, f.key, f.version, f.etag}
	cache.Lock()
	if time.Since(cache.since) > cacheLifetime || cache.bytes > maxCacheBytes {
		cache.files, cache.bytes, cache.since = map[cacheKey][]byte{}, 0, time.Now()
	}
	content := cache.files[key]
	cache.Unlock()
	if content == nil {
		content = make([]byte, f.size)
		if err := f.get(f.object, content, 0); err != nil {
			return err
		}
		cache.Lock()
		cache.files[key], cache.bytes = content, cache.bytes+len(content)
		cache.Unlock()
	}
	copy(p, content[off:])
	return f.Err()
}

// DropCache makes the next read fetch the file again.
func (f *file) DropCache() {
	cache.Lock()
	defer cache.Unlock()
	delete(cache.files, cacheKey{f.store.Endpoint, f.store.Bucket, f.key, f.version, f.etag})
}

// maxDraftBytes limits a file, which is written in memory.
const maxDraftBytes = 256 << 20

var inodes atomic.Uint64

// draft is a new file. It is used by one goroutine at a time.
type draft struct {
	unsupported
	*session
	key         string
	inode       uint64
	content     []byte
	retainUntil time.Time
}

func newDraft(s *session, key string) *draft {
	return &draft{session: s, key: key, inode: inodes.Add(1)}
}

func (f *draft) Name() string { return f.key }
func (f *draft) Sync() error  { return f.Err() }

func (f *draft) Stat() (fs.FileInfo, error) {
	return info{object{key: f.key, size: int64(len(f.content))}, f.inode}, nil
}

func (f *draft) Write(p []byte) (int, error) {
	if len(f.content)+len(p) > maxDraftBytes {
		return 0, pathError("write", f.key, syscall.EFBIG)
	}
	f.content = append(f.content, p...)
	return len(p), nil
}

func (f *draft) Truncate(size int64) error {
	if size > int64(len(f.content)) {
		return errors.ErrUnsupported
	}
	f.content = f.content[:size]
	return nil
}

func (f *draft) Close() error {
	if strings.HasSuffix(f.key, draftSuffix) {
		return nil
	}
	return pathError("write", f.key, f.put(f.key, f.content, time.Time{}))
}
