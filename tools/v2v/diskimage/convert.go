package diskimage

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// SectorBytes is the unit of a disk's size.
const SectorBytes = 512

// Options configures Import and Export.
type Options struct {
	Format   Format // of the foreign image; detected if empty
	Number   int    // index of the disk in an OVA, from 0
	Member   string // name of that disk in the OVF descriptor; if empty, Number selects it
	Manifest string // path of a manifest with the images' digests; it need not exist
	Replace  bool   // overwrite an existing target
	Compress bool   // compress the target, if its format supports that
	// Raw treats the source of an export as a raw disk, whatever its first bytes are.
	Raw bool
	// Keys decrypt backups.
	Keys encryption.Keys
	// Bucket is the folder in object storage that has the image, which is a backup. It is nil for a local file.
	Bucket fsproxy.Dir
	// Salvage replaces the damaged parts of a backup with zeros, and lists them in Info.Lost.
	Salvage bool
	// Progress, if not nil, is called with the bytes read and the total to read. It restarts for each phase of the
	// work.
	Progress func(done, total int64)

	// Test overrides for pieceBytes and for the file system's free space.
	piece     int64
	freeSpace func(dir string) (free, total int64, err error)
}

// Import converts an image, which is a file or a block device, to a raw disk. A target file gets its name only when it
// is complete and durable; until then an existing file of that name is untouched. Calling Import again resumes an
// interrupted import.
func Import(ctx context.Context, image, path string, o Options) (Info, error) {
	p, err := Prepare(ctx, image, path, o)
	if err != nil {
		return Info{}, err
	}
	defer p.Close()
	return p.Commit()
}

// Request is an image for Fits to check, with the path of its future disk.
type Request struct {
	Image, Path string
	Options     Options
}

// Fits returns an error if dir lacks the space for the data of all the disks. Compressed images are not counted,
// because their size is unknown.
func Fits(ctx context.Context, dir string, all []Request) error {
	need := int64(0)
	free, _, err := freeSpace(dir)
	if err != nil {
		return fmt.Errorf("check free space in %s: %w", dir, err)
	}
	for _, one := range all {
		s, err := openDisk(one.Image, one.Options)
		if err != nil {
			return fmt.Errorf("import %s: %w", one.Image, err)
		}
		// Space that an earlier attempt has allocated is reused.
		if st, err := os.Stat(filepath.Join(workFolder(one.Path), diskName)); err == nil {
			free += int64(blocksOf(st))
		}
		j := newJob(s, &target{}, one.Options)
		n := int64(0)
		if s.packed == nil {
			if err = j.mapData(ctx); err == nil {
				n, err = j.need(ctx, free-need)
			}
		}
		s.Close()
		if err != nil {
			return fmt.Errorf("import %s: %w", one.Image, err)
		}
		need += n
	}
	if need > free {
		return noSpaceError(need, free, dir)
	}
	return nil
}

// DataBytes returns how much a conversion of an image writes; for a compressed one, its own size. Only if that exceeds
// free does it read the image to find blocks of zeros.
func DataBytes(ctx context.Context, image string, o Options, free int64) (int64, error) {
	s, err := openDisk(image, o)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	if s.packed != nil {
		return min(s.n, s.size), nil
	}
	j := newJob(s, &target{}, o)
	if err := j.mapData(ctx); err != nil {
		return 0, err
	}
	return j.need(ctx, free)
}

// ErrNoSpace means that an import would not fit. Nothing has been written.
var ErrNoSpace = errors.New("not enough disk space")

func noSpaceError(need, free int64, where string) error {
	return fmt.Errorf("%w: the image has %s of data, and the file system of %s has %s free besides what is reserved for guests and running jobs", ErrNoSpace, textfmt.Size(uint64(need)), where, textfmt.Size(uint64(free)))
}

// Prepared is a disk that has been copied but not yet renamed to its final path. A caller that needs several disks
// together commits them once all are prepared.
type Prepared struct {
	path string // as given by the caller
	from *source
	to   *target
	// original is the state of the image's files before the copy. from may be a file that was unpacked from them.
	original stamps
}

// Prepare does the slow part of Import. If its result is closed without Commit, the next Prepare of the same image
// reuses the copy.
func Prepare(ctx context.Context, image, path string, o Options) (_ *Prepared, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("import %s: %w", image, err)
		}
	}()
	s, err := openDisk(image, o)
	if err != nil {
		return nil, err
	}
	original := s.stamp()
	if err := s.checkLatest(); err != nil {
		s.Close()
		return nil, err
	}
	t, err := openTarget(path, o.Replace, s.identity(), s.sameFile)
	if err != nil {
		s.Close()
		return nil, err
	}
	p := &Prepared{path: path, from: s, to: t, original: original}
	err = t.withinBudget(ctx, o, p.read)
	if err = cmp.Or(p.checkUnchanged(), err); err != nil { // a change may have caused the read error
		err = t.abandon(err)
		p.Close()
		return nil, err
	}
	return p, nil
}

// checkUnchanged returns an error, and discards the progress, if the image was written since it was opened.
func (p *Prepared) checkUnchanged() error {
	err := p.original.check()
	if err != nil {
		p.to.progress.Done = 0
	}
	return err
}

func (p *Prepared) read(ctx context.Context, o Options) error {
	if p.to.isDevice() {
		if st, err := p.to.disk.Stat(); err != nil || p.from.sameFile(st) {
			return errors.Join(err, errors.New("the image is stored on the target device"))
		}
	}
	if p.to.progress.Done == 0 {
		// A resumed copy was verified before its first piece, and the image is unchanged.
		if err := p.from.verify(ctx, o.Progress); err != nil {
			return err
		}
	}
	if p.from.packed == nil {
		return newJob(p.from, p.to, o).run(ctx)
	}
	if err := newJob(p.from, p.to, o).unpack(ctx); err != nil {
		return err
	}
	if err := p.switchSource(p.to.disk.Name(), p.from.format); err != nil {
		return err
	}
	if p.from.direct {
		return p.to.resize(p.from.size, func(int64) (int64, error) { return 0, nil })
	}
	image, err := p.to.setAside()
	if err != nil {
		return err
	}
	if err := p.switchSource(image, p.from.format); err != nil {
		return err
	}
	return newJob(p.from, p.to, o).run(ctx)
}

// switchSource continues with the image that was unpacked from the current source.
func (p *Prepared) switchSource(image string, format Format) error {
	inside, err := openSource(image, Options{Format: format})
	if err != nil {
		return fmt.Errorf("decompressed content: %w", err)
	}
	p.from.Close()
	p.from = inside
	return nil
}

// Disk returns a reader for the copied disk.
func (p *Prepared) Disk() *io.SectionReader { return io.NewSectionReader(p.to.disk, 0, p.to.size) }

// Change calls write to modify the disk. The disk then differs from its image, so no later Prepare resumes from it.
func (p *Prepared) Change(write func(io.WriterAt) error) error {
	if !p.to.isDevice() {
		if err := p.to.clearProgress(); err != nil {
			return err
		}
	}
	return write(p.to.disk)
}

// Abandon extends why, the reason for not committing, with what happens to the disk.
func (p *Prepared) Abandon(why error) error {
	switch {
	case p.to.isDevice():
		return fmt.Errorf("%w. %s contains the unmodified disk", why, p.path)
	case p.Resumable():
		return fmt.Errorf("%w. The disk is kept in %s so that you can retry with this image", why, p.to.dir)
	}
	return why
}

// Commit makes the disk durable and renames it to its final path.
func (p *Prepared) Commit() (Info, error) {
	if err := p.checkUnchanged(); err != nil {
		return Info{}, p.to.abandon(err)
	}
	if err := p.to.finish(); err != nil {
		return Info{}, err
	}
	i, err := describeRaw(p.path)
	if err != nil {
		return i, err
	}
	i.Notes = append(p.from.oddities(), oddities(p.to.disk, p.to.size)...)
	if p.from.salvage != nil {
		i.Lost = p.from.salvage.Lost(math.MaxInt)
	}
	if p.to.restartNote != "" {
		i.Notes = append(i.Notes, p.to.restartNote)
	}
	return i, nil
}

// Resumable reports whether the next Prepare can reuse the disk if it is not committed.
func (p *Prepared) Resumable() bool { return p != nil && !p.to.isDevice() && p.to.progress.Done > 0 }

// Close releases the image and the disk.
func (p *Prepared) Close() {
	p.from.Close()
	p.to.close()
}

// sameFile reports whether other is the file or device that s reads.
func (s *source) sameFile(other fs.FileInfo) bool {
	st, err := s.file.Stat()
	if err != nil {
		return false
	}
	a, okA := st.Sys().(*syscall.Stat_t)
	b, okB := other.Sys().(*syscall.Stat_t)
	return os.SameFile(st, other) || s.isDevice && okA && okB && a.Rdev == b.Rdev
}

// identity returns a string that differs for any other image, and for this one after a change. It is empty if the
// identity cannot be determined or the copy cannot be resumed.
func (s *source) identity() string {
	if s.isDevice || s.packed != nil || s.salvage != nil {
		return ""
	}
	if s.file == nil {
		return s.backup.Sum()
	}
	type part struct {
		Path     string
		Size     int64
		Modified int64
		Changed  int64 // ctime, because copy tools restore the mtime
	}
	st, err := s.file.Stat()
	path, errAbs := filepath.Abs(s.file.Name())
	if err != nil || errAbs != nil {
		return ""
	}
	parts := []part{{path, st.Size(), st.ModTime().UnixNano(), changeTime(st)}}
	for _, name := range s.extents {
		if st, err = s.extent(name); err != nil {
			return ""
		}
		parts = append(parts, part{name, st.Size(), st.ModTime().UnixNano(), changeTime(st)})
	}
	if s.backup != nil {
		for _, f := range s.backup.Files() {
			if st, err = f.Stat(); err != nil {
				return ""
			}
			parts = append(parts, part{f.Name(), st.Size(), st.ModTime().UnixNano(), changeTime(st)})
		}
	}
	b, err := json.Marshal(struct {
		Parts  []part
		At, N  int64
		Format Format
	}{parts, s.at, s.n, s.format})
	if err != nil {
		return ""
	}
	return string(b)
}
