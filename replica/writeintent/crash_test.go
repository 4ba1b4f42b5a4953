package writeintent

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/tests/crash/shim"
)

const (
	crashRegion = 1 << 10
	crashDisk   = 80 * crashRegion // two words
	crashBases  = 4
	crashWrites = 9 // between two bases
)

// story is a disk's: some writes, a new base, and again.
type story struct {
	writes []change
	asOf   [crashBases + 1][]byte // the disk as of each base; they count from 1
}

func newStory() *story {
	r := rand.New(rand.NewPCG(6, 2))
	s := &story{}
	disk := make([]byte, crashDisk)
	for base := 1; base <= crashBases; base++ {
		for range crashWrites {
			w := change{off: sector * r.Int64N(crashDisk/sector-2), data: bytes.Repeat([]byte{byte(len(s.writes) + 1)}, sector*(1+r.IntN(2))), size: -1}
			disk = w.do(disk)
			s.writes = append(s.writes, w)
		}
		s.asOf[base] = bytes.Clone(disk)
	}
	return s
}

func openAt(dir string) (*Record, *os.File, *os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "changes"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, nil, err
	}
	disk, err := os.OpenFile(filepath.Join(dir, "disk"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, nil, nil, err
	}
	now := func() time.Time { return time.Unix(1e9, 0) }
	return Open(f, Config{Sizes: []int64{crashDisk}, RegionBytes: crashRegion, Now: now}), f, disk, nil
}

// live runs the scenario. The note "base N" means that the record has base N.
func (s *story) live(dir string, note func(string)) error {
	r, _, disk, err := openAt(dir)
	if err != nil {
		return err
	}
	if err := disk.Truncate(crashDisk); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := d.Sync(); err != nil {
		return err
	}
	for i, w := range s.writes {
		if err := r.Mark(0, w.off, int64(len(w.data))); err != nil {
			return err
		}
		if _, err := disk.WriteAt(w.data, w.off); err != nil {
			return err
		}
		if (i+1)%crashWrites != 0 {
			continue
		}
		base := (i + 1) / crashWrites
		r.Begin(checkpoint.BaseID{byte(base)})
		if err := disk.Sync(); err != nil {
			return err
		}
		if err := r.Commit(checkpoint.BaseID{byte(base)}); err != nil {
			return err
		}
		note(fmt.Sprint("base ", base))
	}
	return nil
}

// check opens what a loss of power has left: outside of the regions that the record names, the disk is as of its base.
func (s *story) check(dir string, notes []string) error {
	r, f, disk, err := openAt(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	defer disk.Close()
	id, why := r.Base()
	base := int(id[0])
	if base < len(notes) {
		return fmt.Errorf("the record has base %d (%s), %d was durable", base, why, len(notes))
	}
	if base == 0 {
		return nil
	}
	got := make([]byte, crashDisk)
	if _, err := disk.ReadAt(got, 0); err != nil && err != io.EOF {
		return err
	}
	m := r.Since(id)
	for region := range int64(crashDisk / crashRegion) {
		at, end := region*crashRegion, (region+1)*crashRegion
		if !m.Has(0, region) && !bytes.Equal(got[at:end], s.asOf[base][at:end]) {
			return fmt.Errorf("region %d is not as of base %d, and the record does not name it", region, base)
		}
	}
	return nil
}

func TestRecordSurvivesEveryCrash(t *testing.T) {
	s := newStory()
	shim.EveryCrash(t, shim.Record(t, s.live), s.check)
}
