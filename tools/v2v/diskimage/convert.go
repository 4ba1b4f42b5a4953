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
)

// SectorBytes is the unit of a disk's size.
const SectorBytes = 512

// Options go with Import and Export.
type Options struct {
	Format   Format // of the foreign image; empty: recognized
	Number   int    // which disk of an OVA, from 0
	Member   string // the same by its name there, as the description has it; empty: Number says which
	Manifest string // a file that may be there, with the digests of the images beside it
	Replace  bool   // the target may exist
	Compress bool   // of the target, where its format can
	// Raw says that the source of an export is a raw disk, whatever its first bytes look like.
	Raw bool
	// Keys decrypt backups.
	Keys encryption.Keys
	// Salvage replaces the damaged parts of a backup with zeros, and lists them in Info.Lost.
	Salvage bool
	// Progress hears how much of what has to be read is read, in bytes. Where the work has several steps
	// it begins again. nil: nobody listens.
	Progress func(done, total int64)

	// For tests: instead of pieceBytes, and of what the file system says.
	piece int64
	room  func(dir string) (free, total int64, err error)
}

// Import makes a raw disk out of an image: a file, or the content of a block device. A file appears whole,
// durable and under its name only when everything is read; until then an older one of that name stays as
// it is. An import that broke off goes on when it is called again.
func Import(ctx context.Context, image, path string, o Options) (Info, error) {
	p, err := Prepare(ctx, image, path, o)
	if err != nil {
		return Info{}, err
	}
	defer p.Close()
	return p.Commit()
}

// Several is one of the images that Fits looks at, and where its disk will be.
type Several struct {
	Image, Path string
	Options     Options
}

// Fits looks whether there is room for the data of all of these disks, which are to lie in one folder. Nobody
// knows that of a packed one.
func Fits(ctx context.Context, dir string, all []Several) error {
	need := int64(0)
	free, _, err := room(dir)
	if err != nil {
		return fmt.Errorf("check free space in %s: %w", dir, err)
	}
	for _, one := range all {
		s, err := openDisk(one.Image, one.Options)
		if err != nil {
			return fmt.Errorf("import %s: %w", one.Image, err)
		}
		// What an earlier attempt has read is there.
		if st, err := os.Stat(filepath.Join(workFolder(one.Path), diskName)); err == nil {
			free += int64(blocksOf(st))
		}
		j := newJob(s, &target{}, one.Options)
		n := int64(0)
		if s.packed == nil {
			if err = j.survey(ctx); err == nil {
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
		return noRoom(need, free, dir)
	}
	return nil
}

// ErrNoRoom says that an import would not fit. Nothing has been written then.
var ErrNoRoom = errors.New("not enough disk space")

func noRoom(need, free int64, where string) error {
	return fmt.Errorf("%w: the image has %s of data, and the file system of %s has %s free besides what is reserved for guests and running jobs", ErrNoRoom, textfmt.Size(uint64(need)), where, textfmt.Size(uint64(free)))
}

// Prepared is a disk that is read and has not got its name yet. Whoever imports several disks, of which
// none is of use without the others, commits them when all are there.
type Prepared struct {
	path string // as it was asked for
	from *source
	to   *target
	// original is the state of the image's files before the copy. from may be a file that was unpacked from them.
	original stamps
}

// Prepare does what takes time of an Import. Where its result is closed without a Commit, the next Prepare
// of the same image finds it.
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
	t, err := openTarget(path, o.Replace, s.identity(), s.is)
	if err != nil {
		s.Close()
		return nil, err
	}
	p := &Prepared{path: path, from: s, to: t, original: original}
	err = t.withinBudget(ctx, o, p.read)
	if err = cmp.Or(p.checkUnchanged(), err); err != nil { // a change may be why the image could not be read
		err = t.abandon(err)
		p.Close()
		return nil, err
	}
	return p, nil
}

// checkUnchanged gives up the copy if the image was written since it was opened.
func (p *Prepared) checkUnchanged() error {
	err := p.original.check()
	if err != nil {
		p.to.note.Done = 0
	}
	return err
}

func (p *Prepared) read(ctx context.Context, o Options) error {
	if p.to.isDevice() {
		if st, err := p.to.disk.Stat(); err != nil || p.from.is(st) {
			return errors.Join(err, errors.New("the image is stored on the target device"))
		}
	}
	if p.to.note.Done == 0 {
		// Otherwise that was done before the first piece, and the image is the same.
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
	if err := p.enter(p.to.disk.Name(), p.from.format); err != nil {
		return err
	}
	if p.from.direct {
		return p.to.resize(p.from.size, func(int64) (int64, error) { return 0, nil })
	}
	image, err := p.to.setAside()
	if err != nil {
		return err
	}
	if err := p.enter(image, p.from.format); err != nil {
		return err
	}
	return newJob(p.from, p.to, o).run(ctx)
}

// enter goes on with another image: one that was packed in the first.
func (p *Prepared) enter(image string, format Format) error {
	inside, err := openSource(image, Options{Format: format})
	if err != nil {
		return fmt.Errorf("decompressed content: %w", err)
	}
	p.from.Close()
	p.from = inside
	return nil
}

// Disk is what has been read.
func (p *Prepared) Disk() *io.SectionReader { return io.NewSectionReader(p.to.disk, 0, p.to.size) }

// Change lets write alter the disk. It is no copy of its image then, so no later Prepare goes on with it.
func (p *Prepared) Change(write func(io.WriterAt) error) error {
	if !p.to.isDevice() {
		if err := p.to.forget(); err != nil {
			return err
		}
	}
	return write(p.to.disk)
}

// Abandon adds to the reason for which the disk is not committed what becomes of it.
func (p *Prepared) Abandon(why error) error {
	switch {
	case p.to.isDevice():
		return fmt.Errorf("%w. %s contains the unmodified disk", why, p.path)
	case p.Stays():
		return fmt.Errorf("%w. The disk is kept in %s so that you can retry with this image", why, p.to.dir)
	}
	return why
}

// Commit gives the disk its name.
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
	if p.to.lost != "" {
		i.Notes = append(i.Notes, p.to.lost)
	}
	return i, nil
}

// Stays says whether the next Prepare finds the disk where this one is not committed.
func (p *Prepared) Stays() bool { return p != nil && !p.to.isDevice() && p.to.note.Done > 0 }

// Close lets go of image and disk.
func (p *Prepared) Close() {
	p.from.Close()
	p.to.close()
}

// is says whether a file is the one that is read.
func (s *source) is(other fs.FileInfo) bool {
	st, err := s.file.Stat()
	if err != nil {
		return false
	}
	a, okA := st.Sys().(*syscall.Stat_t)
	b, okB := other.Sys().(*syscall.Stat_t)
	return os.SameFile(st, other) || s.isDevice && okA && okB && a.Rdev == b.Rdev
}

// identity is a text that another image, or this one after a change, does not have. Empty: nobody can
// tell, or what is copied is of no use to a second attempt.
func (s *source) identity() string {
	if s.isDevice || s.packed != nil || s.salvage != nil {
		return ""
	}
	type part struct {
		Path     string
		Size     int64
		Modified int64
		Changed  int64 // programs that copy files restore their modification time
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
