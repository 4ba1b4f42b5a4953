package fsproxy

import (
	"cmp"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/pollux-ha/pollux/storage/durable"
)

// Images are written, verified and decrypted in blocks of about 64 KiB. A round trip for each would halve their speed.
const (
	minBlock, maxBlock = 32 << 10, 128 << 10
	readaheadBlocks    = 8
	readaheadStreams   = 8
)

// remoteFile collects consecutive writes until any other operation on it. As on NFS, their error may be reported only
// by Sync or Close.
type remoteFile struct {
	handle
	readOnly bool

	writing   sync.Mutex
	pending   []byte
	pendingOp op
	pendingAt int64
	writeErr  error // permanent
}

func isBlock(p []byte) bool { return len(p) >= minBlock && len(p) <= maxBlock }

func (f *remoteFile) ask(q request) (response, error) {
	if err := f.flush(); err != nil {
		return response{}, err
	}
	return f.handle.ask(q)
}

func (f *remoteFile) do(q request) error {
	_, err := f.ask(q)
	return err
}

func (f *remoteFile) Stat() (fs.FileInfo, error) {
	_ = f.flush() // the cleanup after a failed write needs the result
	return f.stat(request{Op: opStat})
}

func (f *remoteFile) Close() error              { return cmp.Or(f.flush(), f.handle.Close()) }
func (f *remoteFile) Sync() error               { return f.do(request{Op: opSync}) }
func (f *remoteFile) Truncate(size int64) error { return f.do(request{Op: opTruncate, Length: size}) }

func (f *remoteFile) Seek(offset int64, whence int) (int64, error) {
	r, err := f.ask(request{Op: opSeek, Offset: offset, Flag: whence})
	return r.N, err
}

func (f *remoteFile) Read(p []byte) (int, error)               { return f.read(opRead, p, 0) }
func (f *remoteFile) ReadAt(p []byte, off int64) (int, error)  { return f.read(opReadAt, p, off) }
func (f *remoteFile) Write(p []byte) (int, error)              { return f.write(opWrite, p, 0) }
func (f *remoteFile) WriteAt(p []byte, off int64) (int, error) { return f.write(opWriteAt, p, off) }

func (f *remoteFile) read(op op, p []byte, offset int64) (int, error) {
	if err := f.flush(); err != nil {
		return 0, err
	}
	if f.readOnly && op == opReadAt && f.readahead.Read(direct{f}, p, offset) {
		return len(p), nil
	}
	return f.transfer(op, p, offset)
}

func (f *remoteFile) write(op op, p []byte, offset int64) (int, error) {
	f.writing.Lock()
	defer f.writing.Unlock()
	contiguous := op == f.pendingOp && (op == opWrite || offset == f.pendingAt+int64(len(f.pending)))
	collect := len(p) <= maxBlock && !f.readOnly
	if !contiguous || !collect || len(f.pending) >= durable.WritebackBytes {
		f.sendPending()
	}
	switch {
	case f.writeErr != nil:
		return 0, f.writeErr
	case !collect:
		return f.transfer(op, p, offset)
	case len(f.pending) == 0:
		f.pendingOp, f.pendingAt = op, offset
	}
	f.pending = append(f.pending, p...)
	return len(p), nil
}

func (f *remoteFile) flush() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.sendPending()
	return f.writeErr
}

func (f *remoteFile) sendPending() {
	if len(f.pending) > 0 {
		_, f.writeErr = f.transfer(f.pendingOp, f.pending, f.pendingAt)
		f.pending = f.pending[:0]
	}
}

func (f *remoteFile) transfer(op op, p []byte, offset int64) (n int, err error) {
	for chunk := range slices.Chunk(p, maxData) {
		var out []byte
		if op == opWrite || op == opWriteAt {
			out = chunk
		}
		r, err := f.call(request{Op: op, Handle: f.id, Offset: offset + int64(n), Length: int64(len(chunk))}, out, chunk)
		if n += int(r.N); err != nil || int(r.N) < len(chunk) {
			return n, err
		}
	}
	return n, nil
}

// direct reads a file without readahead.
type direct struct{ *remoteFile }

func (f direct) ReadAt(p []byte, off int64) (int, error) { return f.transfer(opReadAt, p, off) }

// Readahead serves a session's sequential readers of blocks. Their files must not change while they are open.
type Readahead struct {
	mu      sync.Mutex
	streams [readaheadStreams]stream
	oldest  int
}

type stream struct {
	file            io.ReaderAt
	next            int64  // offset
	prefetched, buf []byte // the data from next on, and its backing array
}

// Read reports whether it has filled p. It leaves errors to a direct read, because they may lie beyond p.
func (r *Readahead) Read(f io.ReaderAt, p []byte, offset int64) bool {
	if !isBlock(p) {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.streams[:], func(s stream) bool { return s.file == f && s.next == offset })
	if i < 0 {
		r.streams[r.oldest] = stream{file: f, next: offset + int64(len(p)), buf: r.streams[r.oldest].buf}
		r.oldest = (r.oldest + 1) % readaheadStreams
		return false
	}
	s := &r.streams[i]
	if len(s.prefetched) < len(p) {
		s.buf = slices.Grow(s.buf[:0], readaheadBlocks*len(p))
		n, _ := f.ReadAt(s.buf[:readaheadBlocks*len(p)], offset)
		if s.prefetched = s.buf[:n]; n < len(p) {
			return false
		}
	}
	s.prefetched, s.next = s.prefetched[copy(p, s.prefetched):], offset+int64(len(p))
	return true
}
