package store

import (
	"errors"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// zeroStep is how many bytes of a range are read, and written if necessary, at a time.
const zeroStep = 256 << 10

// zero zeroes a range as the peer did, or else without deallocating it. If this host's storage can do neither, it
// writes zeros over the parts that are not zero yet, and calls pause after each step. It returns the number of bytes
// written.
func zero(d file, w *checkpoint.DiskWrite, pause func() error) (int64, error) {
	err := d.Zero(w.Offset, w.Zeros, w.Unmap)
	if w.Unmap && errors.Is(err, errors.ErrUnsupported) {
		err = d.Zero(w.Offset, w.Zeros, false)
	}
	if !w.Unmap && blockfile.IsNoSpace(err) { // a hole needs no space
		err = d.Zero(w.Offset, w.Zeros, true)
	}
	if !errors.Is(err, errors.ErrUnsupported) {
		return 0, err
	}
	var written int64
	var buf []byte
	for at, end := w.Offset, w.Offset+w.Zeros; at < end; {
		if at = d.NextData(at); at >= end {
			break // nothing but holes
		}
		n := min(zeroStep-at%zeroStep, end-at)
		if buf == nil {
			buf = make([]byte, zeroStep)
		}
		// An unreadable range is not known to be zero, and writing may even repair it.
		if k, err := d.ReadAt(buf[:n], at); int64(k) < n || err != nil || !blockfile.IsZero(buf[:n]) {
			k, err := blockfile.WriteZeros(d, at, n)
			written += k
			if err != nil {
				return written, err
			}
		}
		at += n
		if err := pause(); err != nil {
			return written, err
		}
	}
	return written, nil
}
