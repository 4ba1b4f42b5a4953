package diskimage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/blockfile"
)

const (
	// pieceBytes is how much is copied before the target is synced and the progress recorded.
	pieceBytes = 1 << 30
	// headBytes is the size of the start of a block device that is written last. Without a partition table, a partial
	// copy is not mistaken for a valid disk.
	headBytes  = 1 << 20
	chunkBytes = 1 << 20
)

// job copies one image to one target.
type job struct {
	from     *source
	to       *target
	progress func(done, total int64) // in bytes of data read
	// data holds the number of data bytes in each piece.
	data            []int64
	done, total     int64
	piece           int64
	spaceCheckBytes int64 // bytes unpacked between checks of the free space
	freeSpace       func(dir string) (free, total int64, err error)
}

func newJob(from *source, to *target, o Options) *job {
	j := &job{from: from, to: to, progress: o.Progress, piece: pieceBytes, spaceCheckBytes: defaultSpaceCheckBytes, freeSpace: freeSpace}
	if j.progress == nil {
		j.progress = func(int64, int64) {}
	}
	if o.piece != 0 {
		j.piece, j.spaceCheckBytes = o.piece, o.piece
	}
	if o.freeSpace != nil {
		j.freeSpace = o.freeSpace
	}
	return j
}

// run copies the part of the image that has not been copied yet.
func (j *job) run(ctx context.Context) error {
	if err := j.mapData(ctx); err != nil {
		return err
	}
	if err := j.to.resize(j.from.size, func(free int64) (int64, error) { return j.need(ctx, free) }); err != nil {
		return err
	}
	first := int64(0)
	if j.to.isDevice() {
		j.to.begun = true
		first = min(headBytes, j.to.size)
		if err := j.zeros(0, first); err != nil {
			return err
		}
		if err := j.to.checkpoint(0); err != nil {
			return err
		}
	}
	for at := max(j.to.progress.Done, first); at < j.to.size; {
		end := min((at/j.piece+1)*j.piece, j.to.size)
		data := j.data[at/j.piece]
		if err := j.copyRange(ctx, at, end, data); err != nil {
			return err
		}
		// A large disk is mostly empty, and empty pieces need no sync.
		if data > 0 || end == j.to.size || j.to.isDevice() {
			if err := j.to.checkpoint(end); err != nil {
				return err
			}
		}
		at = end
	}
	if first == 0 {
		return nil
	}
	return j.copyRange(ctx, 0, first, 0)
}

// mapData counts the data bytes in each piece of the image.
func (j *job) mapData(ctx context.Context) error {
	j.data = make([]int64, j.from.size/j.piece+1)
	add := func(at, n int64) {
		for end := min(at+n, j.from.size); at < end; {
			next := min((at/j.piece+1)*j.piece, end)
			j.data[at/j.piece] += next - at
			at = next
		}
	}
	if j.from.direct {
		for at := int64(0); at < j.from.size; {
			if err := ctx.Err(); err != nil {
				return err
			}
			at = j.nextData(at)
			end := j.nextHole(at)
			if b := j.from.backup; b != nil && end == at && at < j.from.size { // a table is damaged
				if _, err := b.DataUntil(at); err != nil {
					return err
				}
			}
			add(at, end-at)
			at = end
		}
	} else if err := j.from.checkData(ctx); err != nil {
		return err
	} else if err := eachMapped(ctx, j.from.node(), func(m mapped) error {
		if m.Start < 0 || m.Length <= 0 || m.Start > MaxBytes || m.Length > MaxBytes {
			return damaged("an extent of %d bytes at offset %d", m.Length, m.Start)
		}
		if m.Offset != nil && len(j.from.extents) == 0 && *m.Offset+m.Length > j.from.n {
			return damaged("its size is %d bytes, but it has data at offset %d", j.from.n, *m.Offset)
		}
		if !m.Zero {
			add(m.Start, m.Length)
		}
		return nil
	}); err != nil {
		return err
	}
	for i, n := range j.data {
		j.total += n
		if int64(i+1)*j.piece <= j.to.progress.Done {
			j.done += n
		}
	}
	j.progress(j.done, j.total)
	return nil
}

// need returns the space that the rest of the copy requires. Only if the estimate exceeds free does it scan a raw disk
// for allocated blocks of zeros, which the copy skips.
func (j *job) need(ctx context.Context, free int64) (int64, error) {
	rest := j.total - j.done
	switch {
	case rest <= free:
		return rest, nil
	case j.from.format == VHDX:
		// qemu-img does not report where a VHDX has data, but the data is uncompressed, so the file size is a bound.
		return min(rest, j.from.n), nil
	case !j.from.direct:
		return rest, nil
	}
	need, read := int64(0), int64(0)
	b := make([]byte, chunkBytes)
	for at := j.to.progress.Done; at < j.from.size; {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if at = j.nextData(at); at >= j.from.size {
			break
		}
		n := min(int64(len(b)), max(j.nextHole(at)-at, 1))
		if _, err := j.from.ReadAt(b[:n], at); err != nil && err != io.EOF {
			return 0, err
		}
		if err := eachData(b[:n], func(from, end int) error { need += int64(end - from); return nil }); err != nil {
			return 0, err
		}
		at, read = at+n, read+n
		j.progress(read, rest)
	}
	return need, nil
}

// copyRange copies the range [at, end), which contains data bytes of data.
func (j *job) copyRange(ctx context.Context, at, end, data int64) error {
	if data == 0 && !j.to.isDevice() {
		return ctx.Err()
	}
	var err error
	if j.from.direct {
		err = j.read(ctx, at, end)
	} else {
		err = j.convert(ctx, at, end, data)
	}
	if err != nil {
		return err
	}
	return ctx.Err()
}

// convert copies a range with qemu-img.
func (j *job) convert(ctx context.Context, at, end, data int64) error {
	driver := "file"
	args := []string{"convert", "-p", "-n"}
	if j.to.isDevice() {
		driver = "host_device" // holes must overwrite the device's old content with zeros
	} else {
		args = append(args, "--target-is-zero")
	}
	// Commas in an option value are escaped by doubling.
	to := fmt.Sprintf("driver=raw,offset=%d,size=%d,file.driver=%s,file.filename=%s", at, end-at, driver, strings.ReplaceAll(j.to.disk.Name(), ",", ",,"))
	args = append(args, "--target-image-opts", j.from.node().window(at, end-at).String(), to)
	err := qemuImg(ctx, percent(func(p float64) { j.progress(j.done+int64(p/100*float64(data)), j.total) }), args...)
	j.done += data
	return err
}

// read copies a range of a disk that can be read directly, without qemu-img.
func (j *job) read(ctx context.Context, at, end int64) error {
	b := make([]byte, chunkBytes)
	for at < end {
		if err := ctx.Err(); err != nil {
			return err
		}
		data := end // a file that ends within a sector is padded with zeros
		if at < j.from.size {
			data = min(j.nextData(at), end)
		}
		if data > at {
			if err := j.hole(at, data-at); err != nil {
				return err
			}
			at = data
			continue
		}
		n := min(int64(len(b)), max(j.nextHole(at)-at, 1), end-at)
		if k, err := j.from.ReadAt(b[:n], at); int64(k) < n {
			return fmt.Errorf("read %d bytes at %d: %w", n, at, err)
		}
		if err := j.write(b[:n], at); err != nil {
			return err
		}
		at += n
		j.done += n
		j.progress(j.done, j.total)
	}
	return nil
}

// hole handles a range of zeros, which only a device needs written.
func (j *job) hole(at, n int64) error {
	if !j.to.isDevice() {
		return nil
	}
	return j.zeros(at, n)
}

// write writes b at offset at. It skips zero blocks in a file, which is sparse, but must overwrite a device's old
// content.
func (j *job) write(b []byte, at int64) error {
	if !j.to.isDevice() {
		return writeData(j.to.disk, b, at)
	}
	if blockfile.IsZero(b) {
		return j.zeros(at, int64(len(b)))
	}
	_, err := j.to.disk.WriteAt(b, at)
	return err
}

func (j *job) zeros(at, n int64) error {
	err := blockfile.Zero(j.to.disk, at, n, true)
	if errors.Is(err, errors.ErrUnsupported) {
		_, err = blockfile.WriteZeros(j.to.disk, at, n)
	}
	return err
}

func (j *job) nextData(at int64) int64 {
	if b, is := j.from.from.(backupstore.Source); is {
		return seekBackup(at, b.NextData)
	}
	return blockfile.NextData(j.from.file, j.from.at+at, j.from.at+j.from.size) - j.from.at
}

func (j *job) nextHole(at int64) int64 {
	if b, is := j.from.from.(backupstore.Source); is {
		return seekBackup(at, b.DataUntil)
	}
	return blockfile.NextHole(j.from.file, j.from.at+at, j.from.at+j.from.size) - j.from.at
}

// seekBackup returns the result of find, or at if find fails. The next read at that offset then reports the error.
func seekBackup(at int64, find func(int64) (int64, error)) int64 {
	if found, err := find(at); err == nil {
		return found
	}
	return at
}

// writeData writes b, skipping its zero blocks.
func writeData(to *os.File, b []byte, at int64) error {
	return eachData(b, func(from, end int) error {
		_, err := to.WriteAt(b[from:end], at+int64(from))
		return err
	})
}

// eachData calls fn for each run of blocks that are not all zeros.
func eachData(b []byte, fn func(from, end int) error) error {
	const block = 4096
	for from := 0; from < len(b); {
		end := from
		for end < len(b) && !blockfile.IsZero(b[end:min(end+block, len(b))]) {
			end = min(end+block, len(b))
		}
		if end > from {
			if err := fn(from, end); err != nil {
				return err
			}
		}
		from = min(end+block, len(b))
	}
	return nil
}

// beginUnpack prepares the target for the output of a compressed image.
func (t *target) beginUnpack() error {
	if t.isDevice() {
		return errors.New("a compressed image cannot be imported directly to a device: import it to a file first, then import that file")
	}
	return t.reset()
}

// setAside renames the unpacked file, which is itself an image, and creates an empty disk in its place.
func (t *target) setAside() (image string, err error) {
	image = filepath.Join(t.dir, packedName)
	if err := os.Rename(t.disk.Name(), image); err != nil {
		return "", err
	}
	t.disk.Close()
	t.disk, err = os.OpenFile(filepath.Join(t.dir, diskName), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	return image, err
}
