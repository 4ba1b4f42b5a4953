package undolog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/reflink"
	"github.com/pollux-ha/pollux/storage/volume"
)

// PartPath returns where a disk's part is, if it has one. A disk that was moved off named storage has it in the guest's
// directory.
func PartPath(disk string) string {
	if v, owns := volume.Of(disk); owns {
		disk = v.Path()
	}
	return disk + volume.PreviousSuffix
}

// Dir returns the directory in which a disk's regions are saved, given that of the log.
func Dir(disk, logDir string) string {
	if v, owns := volume.Of(disk); owns {
		return filepath.Dir(v.Path())
	}
	return logDir
}

// HeaderOf returns the zero Header for a log or part that is missing, empty or unreadable.
func HeaderOf(path string) Header {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return Header{}
	}
	defer f.Close()
	h, _ := ReadHeader(f)
	return h
}

// OpenPart opens the part of a disk, if it has one. With create, a volume gets one if there is space for a file.
func (l *Log) OpenPart(disk *os.File, create bool) error {
	path, flags := PartPath(disk.Name()), os.O_RDWR|unix.O_NOFOLLOW
	if _, owns := volume.Of(disk.Name()); owns && create {
		flags |= os.O_CREATE
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) || durable.IsNoSpace(err) {
		return nil
	} else if err != nil {
		return err
	}
	part, err := Open(f)
	if l.parts[cbt.NameHash(disk.Name())] = part; err != nil || part.Active() {
		return err
	}
	_ = reflink.Prepare(f, disk) // otherwise regions are copied
	return durable.SyncDir(filepath.Dir(path))
}

// inPart reports whether a disk's regions are in a part.
func (h Header) inPart(disk int) bool { return h.inParts>>disk&1 != 0 }

// ownSize returns how much of a disk the log's own file has space for.
func (h Header) ownSize(disk int) int64 {
	if h.inPart(disk) {
		return 0
	}
	return h.Sizes[disk]
}

// LacksPart reports whether a disk's part is missing, or belongs to another log.
func (h Header) LacksPart(disk string) bool {
	i := slices.Index(h.names, cbt.NameHash(disk))
	return i >= 0 && h.inPart(i) && HeaderOf(PartPath(disk)).ID != h.ID
}

// holder returns the log or part that has a disk, and the disk's number there.
func (l *Log) holder(disk int) (*Log, int) {
	if l.inPart(disk) {
		return l.parts[l.names[disk]], 0
	}
	return l, disk
}

// withParts calls fn for the log, and then for its parts.
func (l *Log) withParts(fn func(*Log) error) error {
	err := fn(l)
	for _, part := range l.parts {
		err = errors.Join(err, fn(part))
	}
	return err
}
