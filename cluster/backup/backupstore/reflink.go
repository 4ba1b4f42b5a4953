package backupstore

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/reflink"
)

// CloneSource is a disk of a running guest.
type CloneSource struct {
	File *os.File
	// Copy keeps its blocks unshared.
	Copy   bool
	cloner reflink.Cloner
}

// BeginReflink is BeginRaw for files that are cloned from sources, by disk, as the guest's process requests (ipc.Cloner).
// dir must be local.
func BeginReflink(dir fsproxy.Dir, names []string, sources []CloneSource) (*Set, error) {
	s, err := BeginRaw(dir, names)
	if err != nil {
		return nil, err
	}
	for i, d := range s.disks {
		if d == nil {
			continue
		}
		d.source, d.rawEnd = &sources[i], math.MaxInt64 // zeros must replace cloned data
		if err := reflink.Prepare(d.file.(*os.File), d.source.File); err != nil {
			return nil, errors.Join(err, s.Close())
		}
	}
	return s, nil
}

func (s *Set) checkInode(number int, inode uint64) error {
	if number < 0 || number >= len(s.disks) || s.disks[number] == nil || s.disks[number].source == nil {
		return ErrUnknown
	}
	var st unix.Stat_t
	f := s.disks[number].source.File
	if err := unix.Fstat(int(f.Fd()), &st); err != nil || st.Ino == inode {
		return err
	}
	return fmt.Errorf("%s was replaced while the guest was using it: put the original file back", f.Name())
}

func (s *Set) clonePiece(r *ipc.BackupReader, h ipc.StreamHeader) error {
	d, err := s.disk(int(h.Disk), h.Offset, h.Bytes)
	if err != nil || d.source == nil {
		return ErrUnknown
	}
	next := h.Offset + h.Bytes
	if d.source.Copy {
		err = reflink.Copy(d.file.(*os.File), d.source.File, h.Offset, next)
	} else {
		next, err = d.source.cloner.Piece(d.file.(*os.File), d.source.File, h.Offset, next)
	}
	if err != nil {
		return d.wrap(err)
	}
	return r.Answer(strconv.FormatInt(next, 10), nil)
}
