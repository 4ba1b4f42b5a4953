package diskimage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

// A compressed image does not declare its size, and a small one can expand to fill a file system that running guests
// also write to. So unpacking checks the free space as it goes, and first counts all the data if it may not fit.
const (
	// defaultSpaceCheckBytes is how much is written between checks of the free space.
	defaultSpaceCheckBytes = 64 << 20
	// suspiciousRatio is the ratio of nonzero data to compressed size at which all the data is counted.
	suspiciousRatio = 16
)

// eachUnpacked decompresses the image and calls chunk for each part of the output.
func (s *source) eachUnpacked(ctx context.Context, read func(int), chunk func([]byte) error) error {
	r, err := s.packed.unpack(ctx, io.NewSectionReader(s.from, s.at, s.n), read)
	if err != nil {
		return err
	}
	if c, ok := r.(io.Closer); ok {
		defer c.Close()
	}
	b := make([]byte, chunkBytes)
	for err == nil {
		n := 0
		for n < len(b) && err == nil {
			var k int
			k, err = r.Read(b[n:])
			n += k
		}
		if err := chunk(b[:n]); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != io.EOF {
		return damaged("decompress with %s: %v", s.packed.name, err)
	}
	return nil
}

// unpack decompresses the image to the target's disk.
func (j *job) unpack(ctx context.Context) error {
	if err := j.to.beginUnpack(); err != nil {
		return err
	}
	size, data, checkedAt, unsynced := int64(0), int64(0), int64(0), int64(0)
	counted := false
	err := j.from.eachUnpacked(ctx, func(n int) {
		j.done += int64(n)
		j.progress(j.done, j.from.n)
	}, func(b []byte) error {
		if size == 0 && j.from.format != Raw {
			if err := checkUnpackedHead(b[:min(len(b), SectorBytes)]); err != nil {
				return err
			}
		}
		if data-checkedAt >= j.spaceCheckBytes && !counted {
			checkedAt = data
			var err error
			if counted, err = j.fits(ctx, data); err != nil {
				return err
			}
		}
		if err := eachData(b, func(from, end int) error {
			data += int64(end - from)
			_, err := j.to.disk.WriteAt(b[from:end], size+int64(from))
			return err
		}); err != nil {
			return err
		}
		if size += int64(len(b)); size > MaxBytes {
			return fmt.Errorf("it exceeds the maximum disk size of %s", textfmt.Size(uint64(MaxBytes)))
		}
		if unsynced += int64(len(b)); unsynced >= j.piece {
			unsynced = 0
			return blockfile.Sync(j.to.disk)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return j.to.disk.Truncate(size)
}

// errEnough stops a count early.
var errEnough = errors.New("that is enough to know")

// fits returns an error if the rest of a compressed image does not fit, given the data bytes written so far. It counts
// the data, and returns true, only when in doubt: if the image has reached suspiciousRatio, if the extrapolated rest
// exceeds the free space, or if the file system is nearly full.
func (j *job) fits(ctx context.Context, written int64) (counted bool, err error) {
	free, total, err := j.freeSpace(j.to.dir)
	if err != nil {
		return false, nil //nolint:nilerr // the next write reports the error
	}
	rest := float64(written) * (float64(j.from.n)/float64(max(j.done, 1)) - 1)
	if written < suspiciousRatio*j.from.n && rest < float64(free) && free > total/10 {
		return false, nil
	}
	all := int64(0)
	err = j.from.eachUnpacked(ctx, func(int) {}, func(b []byte) error {
		if err := eachData(b, func(from, end int) error { all += int64(end - from); return nil }); err != nil {
			return err
		}
		if all-written > free {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return false, fmt.Errorf("%w: the compressed image has more than %s of data, and the file system of %s has %s free besides what is reserved for guests and running jobs", ErrNoSpace, textfmt.Size(uint64(all)), j.to.path, textfmt.Size(uint64(free+written)))
	}
	return err == nil, err
}

// checkUnpackedHead checks the first decompressed bytes, to reject unsupported content early.
func checkUnpackedHead(head []byte) error {
	if p := packing(head); p != nil {
		return fmt.Errorf("its content is compressed again with %s: decompress the outer layer first", p.name)
	}
	_, err := recognizeHeaderless(bytes.NewReader(head), head, int64(len(head)))
	if isTar(head) {
		err = fmt.Errorf("%w but a file archive: extract it (tar xf), and import the image or VM", ErrNoDisk)
	}
	if err != nil {
		return fmt.Errorf("decompressed content: %w", err)
	}
	return nil
}
