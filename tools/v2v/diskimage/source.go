package diskimage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// source is an image that is read: a file of its own, or a stretch of an archive.
type source struct {
	content
	file     *os.File
	from     io.ReaderAt // the same, or its pieces
	at, n    int64       // where it lies in the file
	within   string
	packed   *packer // nil: it is not
	claims   []claim // what a manifest says of it
	isDevice bool
	keys     encryption.Keys
	backup   *backupstore.Chain   // that the image is of, with those that it builds on; nil: it is none
	salvage  *backupstore.Salvage // reads backup, with Options.Salvage

	// Of a file in pieces only. The first one is file.
	pieces joined
	others []*os.File
	called string // the name of the whole
}

// openSource opens an image and finds out what it is, or, with a format, whether it is that. The image is
// locked against guests of Pollux for as long as it is open.
func openSource(path string, o Options) (*source, error) {
	s, err := openFile(path)
	if err != nil {
		return nil, err
	}
	s.keys = o.Keys
	if err := s.look(o.Format); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// openDisk opens an image, or one of an archive's disks.
func openDisk(path string, o Options) (*source, error) {
	s, err := openSource(path, o)
	if err != nil {
		return nil, err
	}
	switch {
	case o.Salvage && s.backup == nil:
		err = errors.New("only a Pollux backup with an intact header can be salvaged")
	case o.Salvage:
		s.salvage = &backupstore.Salvage{Source: s.backup}
		s.from = s.salvage
	case s.format == OVA:
		err = s.enter(o.Member, o.Number)
	case o.Member != "":
		err = fmt.Errorf("not an archive, so it cannot contain %q", o.Member)
	case o.Manifest != "":
		err = s.listed(o.Manifest)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *source) Close() error {
	var err error
	if s.backup != nil {
		err = s.backup.Close()
	}
	for _, f := range append([]*os.File{s.file}, s.others...) {
		if f != nil {
			err = errors.Join(err, f.Close())
		}
	}
	return err
}

// ReadAt makes an io.ReaderAt of the image, wherever it lies.
func (s *source) ReadAt(p []byte, off int64) (int, error) {
	return io.NewSectionReader(s.from, s.at, s.n).ReadAt(p, off)
}

// openFile opens a file, or its pieces where only those are there.
func openFile(path string) (*source, error) {
	if !strings.HasSuffix(path, firstPiece) {
		s, err := openWhole(path)
		if !errors.Is(err, fs.ErrNotExist) {
			return s, err
		}
	}
	return openPieces(path)
}

func openWhole(path string) (*source, error) {
	// A pipe would have the opening wait for somebody who writes.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		if named, ok := errors.AsType[*fs.PathError](err); ok {
			err = named.Err // callers say which file it was
		}
		return nil, err
	}
	s := &source{file: f, from: f}
	if err := s.measure(); err != nil {
		f.Close()
		return nil, err
	}
	return s, nil
}

func (s *source) measure() error {
	st, err := s.file.Stat()
	if err != nil {
		return err
	}
	switch m := st.Mode(); {
	case m.IsRegular():
	case m&fs.ModeDevice != 0 && m&fs.ModeCharDevice == 0:
		s.isDevice = true
	default:
		return errors.New("neither a file nor a block device")
	}
	if s.n, err = s.file.Seek(0, io.SeekEnd); err != nil {
		return fmt.Errorf("determine its size: %w", err)
	}
	if s.n == 0 {
		return errors.New("it is empty")
	}
	if err := lockFile(s.file, unix.LOCK_SH); errors.Is(err, unix.EWOULDBLOCK) || usedByQEMU(s.file) {
		return errors.New("it is in use by a running VM or another writer: stop that first")
	}
	// What lseek calls a hole is one only when everything is written. Where nothing can be written back nothing is missing.
	_ = blockfile.Sync(s.file)
	return nil
}

// usedByQEMU says whether a process of QEMU on this host may write to a file: it then holds a lock on byte 101
// (block/file-posix.c: one byte from 100 on for each permission).
func usedByQEMU(f *os.File) bool {
	const writes = 101
	l := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: writes, Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l) == nil && l.Type != unix.F_UNLCK
}

// look finds out what the image is, and refuses what can't be taken.
func (s *source) look(format Format) error {
	if backupstore.IsEncryptedName(s.file.Name()) {
		if err := s.lookForBackup(); err != nil || s.backup != nil {
			return err
		}
	}
	if format != Raw && encryption.IsEncrypted(s) {
		return errors.New("it is encrypted with age: give a backup its original name, NAME.N.qcow2.age, or decrypt any other file first")
	}
	head := make([]byte, SectorBytes)
	n, err := s.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return err
	}
	// A raw disk's first bytes are its guest's. That it is packed somebody must have said with its name.
	if p := packing(head[:n]); p != nil && (format != Raw || strings.EqualFold(filepath.Ext(s.name()), p.suffix)) {
		s.packed, s.content = p, content{format: format}
		return nil
	}
	if s.pieces != nil {
		s.packed, s.content = &joining, content{format: format}
		return nil
	}
	if format == Raw {
		s.content = content{format: Raw, size: s.n, direct: true}
		return nil
	}
	if s.content, err = recognize(s, s.n); err != nil {
		return err
	}
	if format != "" && format != s.format {
		return fmt.Errorf("the format is not %s; it looks like %s", format, s.format)
	}
	if s.format == Raw && strings.EqualFold(filepath.Ext(s.name()), ".vhd") {
		return damaged("the name suggests a VHD, but the VHD footer is missing. For a raw disk, use --format raw")
	}
	if s.format == QCOW2 && !s.isDevice {
		if err := s.lookForBackup(); err != nil {
			return err
		}
	}
	return s.alone()
}

// lookForBackup finds out whether an image is a backup of Pollux. Of these the backing files are read, too: each names the sum of the one before, so no
// stranger can have it name another file.
func (s *source) lookForBackup() error {
	b, err := backupstore.Open(s.file.Name(), s.keys)
	if encryption.Missing(err) != "" {
		return err
	}
	if errors.Is(err, backupstore.ErrNoBackup) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	s.backup, s.from, s.at, s.n = b, b, 0, b.Size()
	s.content = content{format: QCOW2, size: b.Size(), direct: true}
	return nil
}

// whole looks at what recognize has left out, since it takes longer.
func (s *source) whole(ctx context.Context) error {
	if s.format == QCOW2 {
		return qcow2Packed(ctx, s, s.n)
	}
	return nil
}

// name is that of the image, in its archive if it has one.
func (s *source) name() string {
	return cmp.Or(s.within, s.called, s.file.Name())
}

// alone refuses an image that is not a whole disk in itself.
func (s *source) alone() error {
	switch {
	case s.backing != "":
		return fmt.Errorf("%w: it contains only the changes since a snapshot or relative to %q. Delete the snapshots or flatten the image (qemu-img convert) on the source system", ErrForeign, s.backing)
	case s.external != "":
		return fmt.Errorf("%w: its data is in %s. Flatten it on the source system (qemu-img convert)", ErrForeign, s.external)
	case s.sectorBytes != 0 && s.sectorBytes != SectorBytes:
		return fmt.Errorf("its disk has sectors of %d bytes, but guests use %d. Copy it to a disk with that sector size on the source system", s.sectorBytes, SectorBytes)
	case s.encrypted:
		return errors.New("it is encrypted: decrypt it on the source system")
	case len(s.extents) > 0 && s.within != "":
		return fmt.Errorf("%w: its data is in %q and possibly other files. Extract the archive (tar xf), and import the extracted files", ErrForeign, s.extents[0])
	}
	for _, e := range s.extents {
		if _, err := s.extent(e); err != nil {
			return err
		}
	}
	return nil
}

// extent finds a file that a VMDK's descriptor names. It lies beside the descriptor, and nowhere else: the
// name comes from a stranger.
func (s *source) extent(name string) (fs.FileInfo, error) {
	dir, err := filepath.Abs(filepath.Dir(s.file.Name()))
	if err != nil {
		return nil, err
	}
	path := name
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, name)
	}
	// QEMU takes what stands before a colon for the way to get there, such as a network.
	if filepath.Dir(path) != dir || strings.ContainsAny(name, ":\\") {
		return nil, fmt.Errorf("%w: the extent %q is outside the image's directory", ErrForeign, name)
	}
	st, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("its data file %q is missing: copy it to the same directory", name)
	case err != nil:
		return nil, err
	case !st.Mode().IsRegular():
		return nil, fmt.Errorf("%w: %q is not a regular file", ErrForeign, name)
	}
	return st, nil
}

// node describes the image to QEMU. It opens no backing file: whether there is one is judged before, and may
// be judged in another way there.
func (s *source) node() node {
	n := node{"driver": "file", "filename": s.file.Name()}
	if s.isDevice {
		n["driver"] = "host_device"
	}
	if s.within != "" {
		n = n.window(s.at, s.n)
	}
	n = node{"driver": drivers[s.format], "backing": nil, "file": n}
	if s.format == VHD {
		// The geometry in a VHD of VirtualBox is smaller than its disk.
		n["force_size_calc"] = "current_size"
	}
	return n
}
