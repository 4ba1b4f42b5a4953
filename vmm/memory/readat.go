package memory

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// ReadAt reads whole pages by their offset in the RAM file. Unlike reading Bytes, it does not populate unused pages,
// and a damaged page is an error that triggers no repair. It may run concurrently with writes, but the content of those
// pages is then undefined.
func (r *RAM) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 || off%PageSize != 0 || len(p)%PageSize != 0 || off > int64(len(r.mem)-len(p)) {
		return 0, fmt.Errorf("read %d bytes at %d of guest memory: %w", len(p), off, ErrRange)
	}
	n, fileErr := unix.Pread(r.fd, p, off)
	for at := 0; at < len(p); at += PageSize {
		page := (int(off) + at) / PageSize
		if fileErr == nil && at+PageSize <= n && !r.WasDamaged(page) {
			continue
		}
		// A replaced page has its own memfd, and a read of the RAM file stops at the damaged original.
		if err := r.TryReadPage(page, p[at:at+PageSize]); err != nil {
			return at, err
		}
	}
	return len(p), nil
}
