package memory

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// ReadAt reads whole pages by their offset in the RAM file. Unlike a read of Bytes it makes the host keep no memory for pages that are unused, and a
// damaged page is an error that nobody mends. It may run beside writes: those pages may then hold anything.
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
		// A page that was healed lies in a file of its own, and the RAM file can't be read beyond its old place.
		if err := r.Try(page, p[at:at+PageSize]); err != nil {
			return at, err
		}
	}
	return len(p), nil
}
