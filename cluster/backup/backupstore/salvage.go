package backupstore

import (
	"errors"
	"io"
	"slices"
	"sort"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Salvage is a Source that reads zeros where another one is damaged, and remembers those ranges.
type Salvage struct {
	Source
	Disk string // its name in Lost

	mu   sync.Mutex
	lost []hostinfo.LostRange // sorted, with gaps between them
}

// IsDamage reports whether err is bad data or a bad sector, as opposed to a failure such as a lost connection.
func IsDamage(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, unix.EIO) || errors.Is(err, unix.EBADMSG) || errors.Is(err, unix.EUCLEAN)
}

// ReadAt implements Source.
func (s *Salvage) ReadAt(p []byte, off int64) (int, error) {
	if n, err := s.Source.ReadAt(p, off); !IsDamage(err) {
		return n, err
	}
	return ReadAligned(p, off, s.Size(), func(data []byte, off int64) error {
		for cluster := range slices.Chunk(data, ClusterBytes) {
			if _, err := s.Source.ReadAt(cluster, off); IsDamage(err) {
				clear(cluster)
				s.lose(off, min(off+ClusterBytes, s.Size()))
			} else if err != nil && err != io.EOF {
				return err
			}
			off += ClusterBytes
		}
		return nil
	})
}

// NextData counts what a damaged table describes as data, so that it is read and found lost.
func (s *Salvage) NextData(at int64) (int64, error) {
	next, err := s.Source.NextData(at)
	if IsDamage(err) {
		return max(next, at), nil
	}
	return next, err
}

// DataUntil implements Source.
func (s *Salvage) DataUntil(at int64) (int64, error) {
	end, err := s.Source.DataUntil(at)
	if IsDamage(err) {
		return min(at+maxScanBytes, s.Size()), nil
	}
	return end, err
}

func (s *Salvage) lose(from, end int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := sort.Search(len(s.lost), func(i int) bool { return s.lost[i].End() >= from })
	last := first
	for ; last < len(s.lost) && s.lost[last].Offset <= end; last++ {
		from, end = min(from, s.lost[last].Offset), max(end, s.lost[last].End())
	}
	s.lost = slices.Replace(s.lost, first, last, hostinfo.LostRange{Disk: s.Disk, Offset: from, Bytes: end - from, LostBytes: end - from})
}

// Lost returns at most limit ranges that cover all damage read so far. If there are more, the closest are merged.
func (s *Salvage) Lost(limit int) []hostinfo.LostRange {
	s.mu.Lock()
	defer s.mu.Unlock()
	lost := slices.Clone(s.lost)
	for gap := int64(ClusterBytes); len(lost) > max(limit, 1); gap *= 2 {
		merged := lost[:1]
		for _, r := range lost[1:] {
			if last := &merged[len(merged)-1]; r.Offset-last.End() <= gap {
				last.Bytes, last.LostBytes = r.End()-last.Offset, last.LostBytes+r.LostBytes
			} else {
				merged = append(merged, r)
			}
		}
		lost = merged
	}
	return lost
}
