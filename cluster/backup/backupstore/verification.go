package backupstore

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sort"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// verificationDir is the subfolder that holds the result of each image's last verification, so that every host and any
// later cluster can read it. Images themselves never change. Where a result can't be replaced (WORM storage), further
// results go into numbered files, and the last one counts.
const verificationDir = ".pollux-verified"

// maxDamageLength limits the description of damage, in bytes.
const maxDamageLength = 300

type verification struct {
	Sum    string    `json:"sum"` // of the image: another one may take its name
	Time   time.Time `json:"time"`
	Damage string    `json:"damage,omitempty"`
	// Suspects is how many of an index's packs were suspect. More of them outdate the result.
	Suspects int `json:"suspects,omitempty"`
}

func newVerification(i *image, at time.Time, damage error, suspects int) verification {
	v := verification{Sum: i.sum(), Time: at, Suspects: suspects}
	if damage != nil {
		v.Damage = textfmt.Short(damage.Error(), maxDamageLength)
	}
	return v
}

func verificationFile(i *image, generation int) string {
	if generation == 0 {
		return verificationDir + "/" + i.name + ".json"
	}
	return fmt.Sprintf("%s/%s.%d.json", verificationDir, i.name, generation)
}

// lastGeneration finds the newest of an image's results by binary search: years of weekly ones may exist.
func lastGeneration(dir fsproxy.Dir, i *image) int {
	isLast := func(n int) bool {
		_, err := dir.Lstat(verificationFile(i, n+1))
		return err != nil
	}
	limit := 0
	for !isLast(limit) && limit < 1<<20 {
		limit = 2*limit + 1
	}
	return sort.Search(limit, isLast)
}

// lastVerification returns the zero value if none is recorded.
func lastVerification(dir fsproxy.Dir, i *image) (v verification) {
	file, err := dir.OpenFile(verificationFile(i, lastGeneration(dir, i)), os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return v
	}
	defer file.Close()
	if json.NewDecoder(io.LimitReader(file, maxLabelBytes)).Decode(&v) != nil || v.Sum != i.sum() {
		return verification{}
	}
	return v
}

// recordVerification stores a result if it can: the directory may be read-only or full. An image without a record is
// verified again.
func recordVerification(dir fsproxy.Dir, i *image, damage error) verification {
	return storeVerification(dir, i, newVerification(i, time.Now().UTC(), damage, 0))
}

func storeVerification(dir fsproxy.Dir, i *image, v verification) verification {
	content, err := json.Marshal(v)
	if _, deleted := dir.Lstat(i.name); err != nil || deleted != nil || dir.MkdirAll(verificationDir, 0o700) != nil {
		return v
	}
	content = append(content, '\n')
	last := lastGeneration(dir, i)
	if last == 0 {
		temporary := verificationDir + "/" + rand.Text() + partial
		if err = create(dir, temporary, content); err == nil && dir.Rename(temporary, verificationFile(i, 0)) == nil {
			return v
		}
		_ = dir.Remove(temporary)
	}
	if next := verificationFile(i, last+1); err == nil {
		if err := create(dir, next, content); err != nil && !errors.Is(err, fs.ErrExist) {
			_ = dir.Remove(next) // an empty file would hide the previous result
		}
	}
	return v
}

// AvoidDamaged keeps the set from building on points that the catalog lists as damaged, because their verification
// results may not have been stored in the directory. path is that directory.
func (s *Set) AvoidDamaged(path string, listed []restorepoint.Point) {
	s.path, s.damaged = path, map[string]string{}
	for _, p := range listed {
		if p.Damage != "" && !p.Suspect() {
			s.damaged[p.ID] = p.Damage
		}
	}
}

// listedDamage returns what the catalog knows to be wrong with a chain; "" if nothing.
func (s *Set) listedDamage(c *Chain) string {
	for _, i := range c.images {
		if damage := s.damaged[i.id(s.path)]; damage != "" {
			return damage
		}
	}
	return ""
}

// recordedDamage returns what an earlier verification found wrong with a chain; "" if nothing.
func recordedDamage(dir fsproxy.Dir, c *Chain) string {
	for _, i := range c.images {
		if v := lastVerification(dir, i); v.Damage != "" {
			return v.Damage
		}
	}
	return ""
}

// RecordDamage records the damage that reading the backup has run into. dir is the directory that it was opened in.
func (w *Backup) RecordDamage(dir fsproxy.Dir) (found bool) {
	for _, c := range w.Disks {
		for _, i := range c.images {
			if i.index != nil && len(i.packs.damaged) > 0 { // the next scan finds the backups that need the damaged blobs
				markSuspects(dir, i.index.Series, i.packs.damaged)
				last := lastVerification(dir, i)
				storeVerification(dir, i, newVerification(i, last.Time, slices.Collect(maps.Values(i.packs.damaged))[0], last.Suspects))
				found = true
			} else if i.damage != nil {
				recordVerification(dir, i, i.damage)
				found = true
			}
		}
	}
	return found
}
