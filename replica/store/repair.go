package store

import (
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/storage/cbt"
)

// writable returns a disk, or nil if it is read-only or detached.
func (s *Store) writable(disk int) *Disk {
	if all := s.Disks(); disk < len(all) && !all[disk].ReadOnly {
		return all[disk]
	}
	return nil
}

// Damage lists the ranges that could not be repaired. It does no I/O.
func (d *Disk) Damage() []cbt.Damage { return d.tracker.Damage() }

// Damaged reports whether a range has damage of one of these kinds.
func (d *Disk) Damaged(offset, n int64, kinds ...cbt.Kind) bool {
	return slices.ContainsFunc(d.Damage(), func(o cbt.Damage) bool { return o.Overlaps(offset, n) && slices.Contains(kinds, o.Kind) })
}

// MayBeDamaged reports whether a range has damage, or may have some that did not fit into the list. It does no I/O.
func (s *Store) MayBeDamaged(disk int, offset, n int64) bool {
	d := s.writable(disk)
	return d != nil && (len(d.Damage()) == cbt.MaxDamage || d.Damaged(offset, n, cbt.Corrupt, cbt.Conflict, cbt.Unreadable, cbt.Lost))
}

func (s *Store) report(d *Disk, damage cbt.Damage) {
	if d.tracker.AddDamage(damage) && s.onDamage != nil {
		s.onDamage(d.number, damage, false)
	}
}

// content returns nil if the range is unreadable.
func (d *Disk) content(r cbt.Damage) []byte {
	data, _ := readRange(d, r.Offset, make([]byte, r.Bytes))
	return data
}

func (d *Disk) blockRange(block int64) cbt.Damage {
	return cbt.Damage{Offset: block * cbt.BlockBytes, Bytes: min(cbt.BlockBytes, d.Size()-block*cbt.BlockBytes)}
}

// newPass begins a pass that repairs what it finds. found, if not nil, gets the verdict on each block that didn't match.
func (s *Store) newPass(d *Disk, compare bool, found map[int64]verdict) *cbt.Pass {
	pass := d.tracker.NewPass(d, compare)
	pass.Repair = func(block int64, data []byte, want cbt.Sum) bool {
		v := s.repair(d, block, data, want)
		if found != nil {
			found[block] = v
		}
		return v == useOther || v == badChecksum
	}
	return pass
}

// Verify repairs the block at an offset if it has a checksum, and is unreadable or does not match it.
func (s *Store) Verify(disk int, offset int64) {
	d, block := s.writable(disk), offset/cbt.BlockBytes
	if d == nil {
		return
	}
	if want, known := d.tracker.Checksum(block); known {
		pass := s.newPass(d, true, nil)
		defer pass.Close()
		if pass.Verify(offset, 1); pass.ReadBytes == 0 {
			s.repair(d, block, nil, want)
		}
	}
}

// verify checks and repairs a range.
func (s *Store) verify(d *Disk, offset, n int64) (found map[int64]verdict) {
	found = map[int64]verdict{}
	pass := s.newPass(d, true, found)
	defer pass.Close()
	pass.Verify(offset, n)
	return found
}

// repair replaces a block with the other host's if that has the checksum want, on the disk and in data. Data is nil for an
// unreadable block.
func (s *Store) repair(d *Disk, block int64, data []byte, want cbt.Sum) verdict {
	ask := d.blockRange(block)
	damage, known := ask, s.MayBeDamaged(d.number, ask.Offset, ask.Bytes)
	damage.Kind, damage.Own = cbt.Corrupt, xxh3.Hash(data)
	if known {
		ask = damage
	}
	other := s.query(d, ask)
	v := decideRepair(want, data, other, known)
	switch v {
	case badChecksum:
		d.tracker.Forget(block)
		return v
	case useOther:
		defer copy(data, other.Data)
		s.replaced.add(d.Name(), damage.Offset, data)
		if d.restore(block, other.Data, want) == nil {
			if d.tracker.RemoveDamage(damage); s.onDamage != nil {
				s.onDamage(d.number, damage, true)
			}
			return v
		}
	}
	if data == nil {
		return v
	}
	if sum, valid := d.tracker.Checksum(block); !valid || sum != want { // written meanwhile, but perhaps not where it is bad
		damage.Kind, damage.Other = cbt.Lost, cbt.DifferingParts(data, d.content(damage))
		if v == useOther && !known {
			damage.Other |= ^cbt.DifferingParts(data, other.Data)
		}
	}
	if !damage.Overwritten() {
		s.report(d, damage)
	}
	return v
}

// restore writes a repaired block. Backups and forks don't see it as a write, because they must not preserve the
// damaged content.
func (d *Disk) restore(block int64, data []byte, sum cbt.Sum) error {
	offset, n := block*cbt.BlockBytes, int64(len(data))
	return d.tracker.Restore(block, sum, func() error {
		if err := errors.Join(d.changes.Mark(d.number, offset, n), d.injected("write", offset, n)); err != nil {
			return err
		}
		_, err := d.file.WriteAt(data, offset)
		return err
	})
}
