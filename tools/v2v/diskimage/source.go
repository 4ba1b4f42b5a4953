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

// source is an image being read: a whole file, or a range of an archive.
type source struct {
	content
	file     *os.File    // nil for a backup in object storage
	from     io.ReaderAt // file, or its joined pieces
	at, n    int64       // offset and length in from
	within   string
	packed   *packer // nil if neither compressed nor split
	claims   []claim // digests from a manifest
	isDevice bool
	keys     encryption.Keys
	backup   *backupstore.Chain   // the image with its backing chain; nil if it is not a backup
	salvage  *backupstore.Salvage // reads backup, with Options.Salvage

	// For split files only. The first piece is file.
	pieces     joined
	others     []*os.File
	joinedName string // the name without the piece suffix
}

// openSource opens an image and detects its format, or verifies o.Format if set. While open, the image is locked
// against Pollux guests.
func openSource(path string, o Options) (*source, error) {
	if o.Bucket != nil {
		b, err := backupstore.OpenIn(o.Bucket, filepath.Base(path), o.Keys)
		if err != nil {
			return nil, err
		}
		s := &source{}
		s.useBackup(b)
		return s, nil
	}
	s, err := openFile(path)
	if err != nil {
		return nil, err
	}
	s.keys = o.Keys
	if err := s.detect(o.Format); err != nil {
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
		err = s.selectDisk(o.Member, o.Number)
	case o.Member != "":
		err = fmt.Errorf("not an archive, so it cannot contain %q", o.Member)
	case o.Manifest != "":
		err = s.loadManifest(o.Manifest)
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

// ReadAt reads from the image, at an offset relative to its start.
func (s *source) ReadAt(p []byte, off int64) (int, error) {
	return io.NewSectionReader(s.from, s.at, s.n).ReadAt(p, off)
}

// openFile opens a file, or its pieces if only those exist.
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
	// Without O_NONBLOCK, opening a FIFO would block until it has a writer.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		if named, ok := errors.AsType[*fs.PathError](err); ok {
			err = named.Err // callers add the file name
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
	// The holes that lseek reports are reliable only after writeback. A file that cannot be synced has nothing pending.
	_ = blockfile.Sync(s.file)
	return nil
}

// usedByQEMU reports whether a QEMU process on this host may write to f. It then holds a lock on byte 101
// (block/file-posix.c: one byte per permission, starting at 100).
func usedByQEMU(f *os.File) bool {
	const writes = 101
	l := unix.Flock_t{Type: unix.F_WRLCK, Whence: io.SeekStart, Start: writes, Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l) == nil && l.Type != unix.F_UNLCK
}

// detect determines the image's format, and rejects images that cannot be imported.
func (s *source) detect(format Format) error {
	if name := s.file.Name(); backupstore.IsEncryptedName(name) || format != Raw && backupstore.IsIndexName(name) {
		if err := s.detectBackup(); err != nil || s.backup != nil {
			return err
		}
	}
	if format != Raw && encryption.IsEncrypted(s) {
		return errors.New("it is encrypted with age: give a backup its original name, NAME.N.index.age or NAME.N.qcow2.age, or decrypt any other file first")
	}
	head := make([]byte, SectorBytes)
	n, err := s.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return err
	}
	// The guest controls a raw disk's first bytes, so it counts as compressed only if its file name also has the
	// suffix.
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
		if err := s.detectBackup(); err != nil {
			return err
		}
	}
	return s.checkSelfContained()
}

// detectBackup checks whether the image is a Pollux backup, and if so opens its backing chain too. Each backup holds
// its predecessor's checksum, so a crafted one cannot refer to an unrelated file.
func (s *source) detectBackup() error {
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
	s.useBackup(b)
	return nil
}

func (s *source) useBackup(b *backupstore.Chain) {
	s.backup, s.from, s.at, s.n = b, b, 0, b.Size()
	if s.content = (content{format: QCOW2, size: b.Size(), direct: true}); b.Packed() {
		s.format = Backup
	}
}

// checkData runs the checks that are too slow for recognize.
func (s *source) checkData(ctx context.Context) error {
	if s.format == QCOW2 {
		return checkQCOW2Compressed(ctx, s, s.n)
	}
	return nil
}

// name returns the image's path, or its name within its archive.
func (s *source) name() string {
	return cmp.Or(s.within, s.joinedName, s.file.Name())
}

// checkSelfContained returns an error unless the image is a complete disk that is usable on its own.
func (s *source) checkSelfContained() error {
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

// extent stats a file that a VMDK descriptor names. The name is untrusted, so the file must be in the descriptor's
// directory.
func (s *source) extent(name string) (fs.FileInfo, error) {
	dir, err := filepath.Abs(filepath.Dir(s.file.Name()))
	if err != nil {
		return nil, err
	}
	path := name
	if !filepath.IsAbs(path) {
		path = filepath.Join(dir, name)
	}
	// QEMU treats the text before a colon as a protocol, possibly a network one.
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

// node describes the image to QEMU. It disables the backing file, because QEMU's parser may find one where the earlier
// check did not.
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
		// In VirtualBox's VHDs, the CHS geometry is smaller than the disk.
		n["force_size_calc"] = "current_size"
	}
	return n
}
