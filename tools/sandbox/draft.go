package sandbox

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
)

// blockBytes is the granularity at which a Draft stores changes.
const blockBytes = 4096

// Draft is a copy-on-write overlay of a file. Writes are kept in memory, and the original is only read.
type Draft struct {
	original io.ReaderAt
	limits   Limits

	mu      sync.Mutex
	size    int64
	valid   int64            // length of the original that was never truncated away; zeros follow
	changed map[int64][]byte // by block offset
}

// Limits restricts writes to a Draft. With the zero value it is read-only.
type Limits struct {
	Size    int64 // maximum size after resizing; 0 means that the size is fixed
	Changed int64 // maximum bytes that differ from the original
}

// NewDraft returns a Draft of the first size bytes of original.
func NewDraft(original io.ReaderAt, size int64, l Limits) *Draft {
	return &Draft{original: original, limits: l, size: size, valid: size, changed: map[int64][]byte{}}
}

// Size returns the current size in bytes.
func (d *Draft) Size() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.size
}

// ReadAt implements io.ReaderAt.
func (d *Draft) ReadAt(p []byte, at int64) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if at < 0 || at >= d.size {
		return 0, io.EOF
	}
	n := int(min(int64(len(p)), d.size-at))
	if err := d.read(p[:n], at); err != nil {
		return 0, err
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (d *Draft) read(p []byte, at int64) error {
	old := p[:max(0, min(int64(len(p)), d.valid-at))]
	if n, err := d.original.ReadAt(old, at); n < len(old) {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	clear(p[len(old):])
	for begin := at / blockBytes * blockBytes; begin < at+int64(len(p)); begin += blockBytes {
		if block, ok := d.changed[begin]; ok {
			copy(p[max(0, begin-at):], block[max(0, at-begin):])
		}
	}
	return nil
}

// WriteAt implements io.WriterAt.
func (d *Draft) WriteAt(p []byte, at int64) (n int, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if at < 0 || at > max(d.size, d.limits.Size)-int64(len(p)) {
		return 0, fmt.Errorf("a write of %d bytes at %d extends beyond the end", len(p), at)
	}
	for n < len(p) {
		in := (at + int64(n)) % blockBytes
		begin := at + int64(n) - in
		part := p[n:min(len(p), n+blockBytes-int(in))]
		block, kept := d.changed[begin]
		if !kept {
			block = make([]byte, blockBytes)
			if err := d.read(block, begin); err != nil {
				return n, err
			}
		}
		if !bytes.Equal(block[in:][:len(part)], part) {
			if !kept && int64(len(d.changed)+1)*blockBytes > d.limits.Changed {
				return n, fmt.Errorf("more than %d bytes are changed", d.limits.Changed)
			}
			copy(block[in:], part)
			d.changed[begin] = block
		}
		n += len(part)
		d.size = max(d.size, at+int64(n))
	}
	return n, nil
}

// Truncate changes the size.
func (d *Draft) Truncate(size int64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if size != d.size && (d.limits.Size == 0 || size < 0 || size > d.limits.Size) {
		return fmt.Errorf("cannot resize a file of %d bytes to %d", d.size, size)
	}
	d.size, d.valid = size, min(d.valid, size)
	maps.DeleteFunc(d.changed, func(begin int64, _ []byte) bool { return begin >= size })
	if block, ok := d.changed[size/blockBytes*blockBytes]; ok {
		clear(block[size%blockBytes:])
	}
	return nil
}

// Apply writes the changed blocks to to, which must have the original's content. It is meant for drafts of fixed size.
func (d *Draft) Apply(to io.WriterAt) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, begin := range slices.Sorted(maps.Keys(d.changed)) {
		if _, err := to.WriteAt(d.changed[begin][:min(blockBytes, d.size-begin)], begin); err != nil {
			return err
		}
	}
	return nil
}
