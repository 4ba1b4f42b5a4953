package fork

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/pollux-ha/pollux/cluster/ipc/forkwire"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

var (
	// ErrOriginGone means that the replica's process has exited, or has not accepted the command.
	ErrOriginGone     = errors.New("the replica's process is no longer responding")
	errInvalidMessage = errors.New("the replica's process sent an invalid message")
)

// Snapshot is the state that a fork starts from.
type Snapshot = forkwire.Snapshot

// Fork is a replica as of one epoch, for another process. Its methods are safe for concurrent use.
type Fork struct {
	Snapshot

	conn  io.ReadWriter
	alive context.Context // its cause is why the fork has ended
	end   context.CancelCauseFunc

	requestMu  sync.Mutex  // one request at a time
	wanted     chan []byte // the buffer for the next answer
	answered   chan struct{}
	listenDone chan struct{} // closed when no more answers are read

	diskMu     sync.Mutex // guards bufferLeft and the disks' layers
	bufferLeft int64      // bytes that may still be written
}

// Open waits for the origin at the other end to send its Snapshot. Up to bufferBytes can be written to the disks.
// Closing conn ends the fork.
func Open(conn io.ReadWriter, bufferBytes int64) (*Fork, error) {
	f := &Fork{conn: conn, bufferLeft: bufferBytes, wanted: make(chan []byte, 1), answered: make(chan struct{}), listenDone: make(chan struct{})}
	h, err := f.next()
	if err != nil {
		return nil, err
	}
	body := make([]byte, h.Bytes)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, ErrOriginGone
	}
	if h.Kind != forkwire.KindSnapshot || json.Unmarshal(body, &f.Snapshot) != nil || len(f.Sizes) < forkwire.FirstDisk {
		return nil, errInvalidMessage
	}
	f.alive, f.end = context.WithCancelCause(context.Background())
	go func() {
		defer close(f.listenDone)
		f.end(f.listen())
	}()
	return f, nil
}

// Done returns a channel that is closed when the fork has ended.
func (f *Fork) Done() <-chan struct{} { return f.alive.Done() }

// Err returns why the fork has ended, or nil.
func (f *Fork) Err() error { return context.Cause(f.alive) }

// next reads a header. A notice that the fork was dropped is returned as an error.
func (f *Fork) next() (h forkwire.Header, err error) {
	switch err := binary.Read(f.conn, binary.LittleEndian, &h); {
	case err != nil:
		return h, ErrOriginGone
	case h.Bytes > forkwire.MaxMessageBytes:
		return h, errInvalidMessage
	case h.Kind != forkwire.KindDropped:
		return h, nil
	}
	why := make([]byte, h.Bytes)
	if _, err := io.ReadFull(f.conn, why); err != nil {
		return h, ErrOriginGone
	}
	return h, errors.New(string(why))
}

// listen reads answers. It also reads while no request is pending, to learn that the fork was dropped.
func (f *Fork) listen() error {
	for {
		h, err := f.next()
		if err != nil {
			return err
		}
		var p []byte
		select {
		case p = <-f.wanted:
		default:
			return errInvalidMessage
		}
		switch {
		case h.Kind == forkwire.KindZeros && h.Bytes == 0:
			clear(p)
		case h.Kind == forkwire.KindData && int(h.Bytes) == len(p):
			if _, err := io.ReadFull(f.conn, p); err != nil {
				return ErrOriginGone
			}
		default:
			return errInvalidMessage
		}
		f.answered <- struct{}{}
	}
}

// read reads from a volume as of the snapshot.
func (f *Fork) read(volume int, p []byte, off int64) error {
	f.requestMu.Lock()
	defer f.requestMu.Unlock()
	for len(p) > 0 && f.Err() == nil {
		n := min(len(p), forkwire.MaxReadBytes)
		f.wanted <- p[:n]
		// If this fails the origin is gone, and listen finds out why.
		_ = binary.Write(f.conn, binary.LittleEndian, forkwire.Request{Volume: uint32(volume), Bytes: uint32(n), Offset: off})
		select {
		case <-f.answered:
		case <-f.listenDone:
		}
		p, off = p[n:], off+int64(n)
	}
	return f.Err()
}

// ReadDisk reads from a disk as of the snapshot, without the fork's own writes.
func (f *Fork) ReadDisk(disk int, p []byte, off int64) error {
	return f.read(forkwire.FirstDisk+disk, p, off)
}

// Memory returns the guest's memory, as an alternative to CopyMemory. It can be read only once, sequentially and in
// whole pages.
func (f *Fork) Memory() io.ReaderAt { return forkedMemory{f} }

type forkedMemory struct{ f *Fork }

func (m forkedMemory) ReadAt(p []byte, off int64) (int, error) {
	if err := m.f.read(forkwire.MemoryVolume, p, off); err != nil {
		return 0, err
	}
	return len(p), nil
}

// CopyMemory copies the guest's memory into zeroed memory, without touching zero pages. It can be called only once.
// progress gets the number of bytes copied.
func (f *Fork) CopyMemory(into []byte, progress func(done int64)) error {
	if int64(len(into)) != f.Sizes[forkwire.MemoryVolume] {
		return fmt.Errorf("the replica has %d bytes of memory, and its fork %d", f.Sizes[forkwire.MemoryVolume], len(into))
	}
	buf := make([]byte, forkwire.MaxReadBytes)
	for off := 0; off < len(into); off += forkwire.MaxReadBytes {
		p := buf[:min(forkwire.MaxReadBytes, len(into)-off)]
		if err := f.read(forkwire.MemoryVolume, p, int64(off)); err != nil {
			return err
		}
		for at := 0; at < len(p); at += unit {
			if page := p[at : at+unit]; !blockfile.IsZero(page) {
				copy(into[off+at:], page)
			}
		}
		progress(int64(off + len(p)))
	}
	return nil
}
