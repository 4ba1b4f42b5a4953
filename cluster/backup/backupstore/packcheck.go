package backupstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/internal/cpuyield"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Packed backups share most of their data, so each is verified in two steps. The first reads what differs from the
// preceding verified backup, and marks each pack with damage as suspect. The second reads what the backup needs of the
// suspect packs. So data is read once, and damage fails only the backups that need the damaged blob.

// verifyBatch is how many clusters a verification reads at once.
const verifyBatch = 64

// suspectDir has a file for each suspect pack of a series.
func suspectDir(series string) string { return verificationDir + "/" + series + packsSuffix }

// markSuspects records damaged packs if it can: the directory may be read-only or full.
func markSuspects(dir fsproxy.Dir, series string, damaged map[pack]error) {
	for p, why := range damaged {
		if dir.MkdirAll(suspectDir(series), 0o700) == nil {
			_ = create(dir, suspectDir(series)+"/"+p.name(), []byte(textfmt.Short(why.Error(), maxDamageLength)+"\n"))
		}
	}
}

// inventory is what a directory has of a series' packs.
type inventory struct {
	stored, marked map[packID]int64 // the sizes of the files
}

func takeInventory(dir fsproxy.Dir, series string) (v inventory, err error) {
	if v.stored, err = listPacks(dir, series+packsSuffix); err != nil {
		return v, err
	}
	if v.marked, err = listPacks(dir, suspectDir(series)); errors.Is(err, fs.ErrPermission) { // as for verification results
		return v, nil
	}
	return v, err
}

func listPacks(dir fsproxy.Dir, name string) (map[packID]int64, error) {
	files, err := listFiles(dir, name)
	sizes := make(map[packID]int64, len(files))
	for name, size := range files {
		if id, is := parsePack(name); is {
			sizes[id] = size
		}
	}
	return sizes, err
}

func (v inventory) missing(p pack) bool {
	_, exists := v.stored[p.packID]
	return !exists
}

func (v inventory) suspect(p pack) bool {
	_, marked := v.marked[p.packID]
	return marked || v.stored[p.packID] != int64(p.bytes)
}

// suspects returns the packs of an index that are missing or may be damaged.
func (v inventory) suspects(x *index) map[pack]error {
	all := map[pack]error{}
	for _, p := range x.slots {
		if p.number != 0 && v.suspect(p) {
			all[p] = errors.New(p.path(x.Series) + " is damaged or missing")
		}
	}
	return all
}

// seriesCheck is the state of a check within one series.
type seriesCheck struct {
	inventory
	series string
	// trusted is the last image whose verification still counts, and trustedAt the time of that.
	trusted   *image
	trustedAt time.Time
	// verdicts are the results of the second step, by table.
	verdicts map[tableID]error
	buf      []byte
}

type tableID struct {
	pack pack
	ref  uint64
}

func (i *image) tableID(part int) tableID {
	if part >= len(i.l1) || i.l1[part] == 0 {
		return tableID{}
	}
	return tableID{i.index.packOf(blobRef(i.l1[part])), i.l1[part]}
}

// verifyPacked is verifyData for an index.
func (c *check) verifyPacked(i *image, r *checkedImage) error {
	if c.series == nil || c.series.series != i.index.Series {
		v, err := takeInventory(c.dir, i.index.Series)
		if err != nil {
			return err
		}
		c.series = &seriesCheck{inventory: v, series: i.index.Series, verdicts: map[tableID]error{}}
	}
	s, last := c.series, lastVerification(c.dir, i)
	r.verified = last.Time
	if k := slices.IndexFunc(i.index.slots, func(p pack) bool { return p.number != 0 && s.missing(p) }); k >= 0 {
		return fmt.Errorf("it depends on %s, which is missing", i.index.slots[k].path(s.series))
	}
	i.packs.uncached, i.packs.noWait = true, c.outage
	defer i.packs.close()
	progress := func(n int64) {
		r.ReadBytes += uint64(n)
		if c.done += n; c.progress != nil {
			c.progress(c.done, max(c.done, c.total))
		}
	}
	due := c.maxAge != Never && time.Since(last.Time).Abs() >= c.maxAge
	if due {
		at, err := s.readNew(c.ctx, i, progress)
		markSuspects(c.dir, s.series, i.packs.damaged)
		if err != nil {
			return err
		}
		last.Time = at
	}
	if suspects := len(s.suspects(i.index)); due || suspects > last.Suspects {
		var damage error
		if suspects > 0 {
			if damage = s.readSuspect(c.ctx, i); damage != nil && !IsDamage(damage) {
				return damage
			}
		}
		last = storeVerification(c.dir, i, newVerification(i, last.Time, damage, suspects))
	}
	if r.verified = last.Time; !last.Time.IsZero() && (last.Damage == "" || len(s.suspects(i.index)) >= max(last.Suspects, 1)) {
		s.trusted, s.trustedAt = i, last.Time
	}
	if last.Damage != "" {
		return errors.New(last.Damage)
	}
	return nil
}

// readNew is the first step. It returns when the least recently verified of the image's data was read.
func (s *seriesCheck) readNew(ctx context.Context, i *image, progress func(int64)) (time.Time, error) {
	at, old := time.Now().UTC(), s.trusted
	if old != nil {
		defer old.packs.close()
	}
	defer func() {
		for p := range i.packs.damaged {
			s.marked[p.packID] = 0
		}
		if len(i.packs.damaged) > 0 {
			clear(s.verdicts)
		}
	}()
	giveWay, end := cpuyield.Begin()
	defer end()
	for part := range i.l1 {
		if i.l1[part] == 0 {
			continue
		}
		if old != nil && old.tableID(part) == i.tableID(part) {
			at = earlier(at, s.trustedAt)
			continue
		}
		t, err := i.table(part)
		if IsDamage(err) && len(i.packs.damaged) > 0 {
			continue
		} else if err != nil {
			return at, err
		}
		var before *table
		if old != nil {
			before, _ = old.table(part) // without it, everything is read
		}
		err = s.eachBatch(ctx, t, func(k int64, ref blobRef) bool {
			if before != nil && before.entry(k) == uint64(ref) && string(before.sum(k)) == string(t.sum(k)) && old.index.packOf(ref) == i.index.packOf(ref) {
				at = earlier(at, s.trustedAt)
				return false
			}
			return true
		}, func(batch []blobRead) error {
			defer giveWay()
			defer progress(int64(len(batch)) * ClusterBytes)
			for {
				known := len(i.packs.damaged)
				batch = slices.DeleteFunc(batch, func(b blobRead) bool { return i.packs.damaged[i.index.packOf(b.ref)] != nil })
				if err := i.packs.read(batch); len(i.packs.damaged) == known {
					return err
				}
			}
		})
		if err != nil {
			return at, err
		}
	}
	return at, nil
}

// readSuspect is the second step. It returns the first damage.
func (s *seriesCheck) readSuspect(ctx context.Context, i *image) error {
	suspects := s.suspects(i.index)
	for part := range i.l1 {
		if i.l1[part] == 0 {
			continue
		}
		err, known := s.verdicts[i.tableID(part)]
		if !known {
			var t *table
			if t, err = i.table(part); err == nil {
				err = s.eachBatch(ctx, t, func(_ int64, ref blobRef) bool { return suspects[i.index.packOf(ref)] != nil }, i.packs.read)
			}
		}
		if err == nil || IsDamage(err) {
			s.verdicts[i.tableID(part)] = err
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachBatch calls read with the wanted clusters of a table, a batch at a time.
func (s *seriesCheck) eachBatch(ctx context.Context, t *table, wanted func(k int64, ref blobRef) bool, read func([]blobRead) error) error {
	if s.buf == nil {
		s.buf = make([]byte, ClusterBytes)
	}
	var all []blobRead
	for k := range int64(clustersPerTable) {
		if ref := blobRef(t.entry(k)); ref != 0 && wanted(k, ref) {
			all = append(all, clusterRead(ref, [sumBytes]byte(t.sum(k)), s.buf))
		}
	}
	for batch := range slices.Chunk(all, verifyBatch) {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := read(batch); err != nil {
			return err
		}
	}
	return ctx.Err()
}
