package backupstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Pack makes the set write a packed backup instead of qcow2 images. Storage that can lock files does so for lock. It
// must be called before the first Resize.
func (s *Set) Pack(lock time.Duration) { s.packed, s.lock = true, lock }

// maxBases is how many of the latest backups are tried as the base of a new one.
const maxBases = 3

// beginPacked starts the packed backup of a disk.
func (s *Set) beginPacked(d *disk, size int64) (err error) {
	var damaged map[pack]error
	var base *image
	for _, f := range slices.Backward(d.earlier[max(0, len(d.earlier)-maxBases):]) {
		if base, err = openImage(s.dir, f.name, s.keys); err == nil {
			base.file.Close()
			break
		}
		if IsUnreadable(err) {
			return err
		}
		d.fullReason = err.Error()
	}
	if base != nil && base.index != nil {
		v, err := takeInventory(s.dir, d.name)
		if err != nil {
			return err
		}
		damaged = v.suspects(base.index)
	}
	if base != nil {
		if d.fullReason = s.unusablePacked(d, base, size, len(damaged)); d.fullReason != "" {
			base, damaged = nil, nil
		}
	}
	d.base = base
	d.packer, err = newPackWriter(s.dir, d.file, indexHeader{Series: d.name, Number: s.number, Size: size}, base, damaged, s.keys)
	if err == nil && d.exclusive { // before they take the space that this attempt needs
		d.packer.removeLeftovers()
	}
	return err
}

// unusablePacked returns why a packed backup can't build on base, or "" if it can.
func (s *Set) unusablePacked(d *disk, base *image, size int64, suspects int) string {
	c := &Chain{images: []*image{base}}
	switch {
	case base.index == nil:
		return base.name + " has the earlier format"
	case base.index.Series != d.name:
		return base.name + " was renamed"
	case suspects == 0: // so known damage can't be located
		return cmp.Or(recordedDamage(s.dir, c), s.listedDamage(c), largerBase(c, size), s.keyMismatch(c))
	}
	return cmp.Or(largerBase(c, size), s.keyMismatch(c))
}

const (
	// maxLockSlack limits how much longer than necessary packs are locked, which spares most backups the extension.
	maxLockSlack = 7 * 24 * time.Hour
	lockRequests = 8
)

// lockPacked has the storage lock a disk's index, and all the packs that it needs.
func (s *Set) lockPacked(d *disk) error {
	store, can := s.dir.(fsproxy.Retainer)
	if !can || s.lock == 0 {
		return nil
	}
	w, until := d.packer, time.Now().Add(s.lock)
	packs := w.packs()
	w.Lock, w.PacksLockedUntil = s.lock, until.Add(min(s.lock/4, maxLockSlack)).UTC()
	if d.base != nil && d.base.index.PacksLockedUntil.After(until) {
		w.PacksLockedUntil = d.base.index.PacksLockedUntil
		packs = slices.DeleteFunc(packs, func(p pack) bool { return p.run != w.run })
	}
	if err := lockPacks(store, d.name, packs, w.PacksLockedUntil); err != nil {
		return err
	}
	// Without its label, the plan would no longer continue or prune the folder. A manual backup has none.
	if err := store.Retain(labelFile, w.PacksLockedUntil); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if d.base == nil || d.base.index.Lock < s.lock {
		if err := s.lockEarlier(store, d); err != nil {
			return err
		}
	}
	return store.Retain(d.name+partial, until)
}

// lockEarlier applies a new or longer lock to a disk's earlier backups.
func (s *Set) lockEarlier(store fsproxy.Retainer, d *disk) error {
	done := map[pack]bool{}
	for _, p := range d.packer.packs() {
		done[p] = true
	}
	for _, f := range slices.Backward(d.earlier) {
		i, err := openImage(s.dir, f.name, s.keys)
		if IsUnreadable(err) {
			return err
		} else if err != nil {
			continue
		}
		i.file.Close()
		until := i.time.Add(s.lock)
		if i.index == nil || i.index.Lock >= s.lock || time.Until(until) < time.Minute {
			continue
		}
		packs := slices.DeleteFunc(i.index.packs(), func(p pack) bool { return done[p] })
		for _, p := range packs {
			done[p] = true
		}
		if err := cmp.Or(lockPacks(store, d.name, packs, until), store.Retain(f.name, until)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func lockPacks(store fsproxy.Retainer, series string, packs []pack, until time.Time) error {
	var requests errgroup.Group
	requests.SetLimit(lockRequests)
	for some := range slices.Chunk(packs, max(1, len(packs)/lockRequests)) {
		requests.Go(func() error {
			for _, p := range some {
				if err := store.Retain(p.path(series), until); err != nil {
					return fmt.Errorf("lock %s: %w", p.path(series), cause(err))
				}
			}
			return nil
		})
	}
	return requests.Wait()
}

// packedNote describes a packed backup of a disk for the user.
func (d *disk) packedNote(name string) string {
	text := fmt.Sprintf("%s: %d MiB", name, (d.packer.clusters*ClusterBytes+1<<20-1)>>20)
	stored := fmt.Sprintf(", stored in %d MiB", (d.bytes+1<<20-1)>>20)
	switch {
	case d.base == nil && d.fullReason != "":
		return text + stored + ", full backup, because " + d.fullReason
	case d.base == nil:
		return text + stored + ", full backup"
	}
	if text += " that differ from " + d.base.name + stored; d.packer.damage != nil {
		text += fmt.Sprintf(". Damaged data of earlier backups was copied again: %v", d.packer.damage)
	}
	return text
}
