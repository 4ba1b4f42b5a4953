package cbt

import (
	"iter"
	"os"

	"github.com/zeebo/xxh3"
)

// OpenIdle opens the cache of a disk that is not being written. The file stays valid if the host fails before Close.
//
// A cache that a crash has left open is not touched, and the tracker can't be enabled: only a guest process can recover
// it, using the write-intent record.
func OpenIdle(disk string, stamp Stamp) *Tracker {
	t := &Tracker{idle: true}
	f, err := OpenFile(disk)
	if err != nil {
		return t
	}
	file := &cacheFile{f}
	if h, valid := file.readHeader(); valid && h.Closed == (Sum{}) && h.Bases != [2][16]byte{} {
		file.Close()
		return t
	}
	t.Open(f, stamp, Recovery{})
	return t
}

// Restamp keeps a cache valid after Pollux has replaced or renamed the disk's file without changing its content.
func Restamp(disk string, before, after Stamp) { OpenIdle(disk, before).Close(after) }

// RecordCorrupt is a Pass.Repair for a disk without a replica. It lists the block as damaged; its checksum will
// identify a good copy.
func (t *Tracker) RecordCorrupt(block int64, data []byte, _ Sum) bool {
	t.AddDamage(Damage{Offset: block * BlockBytes, Bytes: int64(len(data)), Kind: Corrupt, Own: xxh3.Hash(data)})
	return false
}

// Clone gives a finished copy of an idle disk file the checksums and the damage of the original, if that has a valid cache.
// The new cache stays valid when it is renamed together with the copy.
func Clone(original *os.File, copied string) {
	from := openExisting(original)
	defer from.Close(Stamp{})
	if !from.Active() {
		return
	}
	Fill(copied, func(yield func(int64, *Sums) bool) {
		sums := new(Sums)
		for segment := range from.cached {
			if from.entries(segment*SegmentBlocks, sums[:]); !yield(segment, sums) {
				return
			}
		}
	}, from.Damage()...)
}

// Fill gives an idle disk file a cache with the checksums of some segments, which stays valid when it is renamed
// together with the file. A zero Sum is unknown. After an error there is no cache.
func Fill(disk string, segments iter.Seq2[int64, *Sums], damage ...Damage) {
	f, err := os.Open(disk)
	if err != nil {
		return
	}
	defer f.Close()
	stamp := StampOf(f, nil)
	stamp.File = Sum{} // a rename changes the ctime
	to := OpenIdle(disk, stamp)
	defer to.Close(stamp)
	if to.Enable() != nil {
		return
	}
	for segment, sums := range segments {
		to.importEntries(segment*SegmentBlocks, sums[:])
	}
	for _, d := range damage {
		to.AddDamage(d)
	}
}

// KnownDamage lists the damage of an idle disk file.
func KnownDamage(disk *os.File) []Damage {
	t := openExisting(disk)
	defer t.Close(Stamp{})
	return t.Damage()
}

// openExisting is OpenIdle for a regular file that has a cache. For others the tracker is inactive.
func openExisting(disk *os.File) *Tracker {
	if info, err := disk.Stat(); err != nil || !info.Mode().IsRegular() {
		return &Tracker{}
	}
	if _, err := os.Lstat(disk.Name() + Suffix); err != nil {
		return &Tracker{}
	}
	return OpenIdle(disk.Name(), StampOf(disk, nil))
}
