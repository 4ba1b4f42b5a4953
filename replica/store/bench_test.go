package store

import (
	"context"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/replica/writeintent"
)

// BenchmarkFlushedWrites writes 4 KiB and syncs, as a guest's database does: with a record of changes whose base is renewed
// every so many writes, and without a base, when there is nothing to record.
func BenchmarkFlushedWrites(b *testing.B) {
	const regions, renewed = 256, 20_000
	for _, bc := range []struct {
		name             string
		recorded, random bool
	}{{"random/solo", false, true}, {"random/recorded", true, true}, {"sequential/solo", false, false}, {"sequential/recorded", true, false}} {
		b.Run(bc.name, func(b *testing.B) {
			cfg := config(b.TempDir())
			cfg.Journal, cfg.Disks[0].Size = filepath.Join(b.TempDir(), "journal"), regions*writeintent.RegionBytes
			s, err := Open(context.Background(), cfg)
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			d, p, r := s.Disks()[0], make([]byte, 4096), rand.New(rand.NewPCG(1, 2))
			n, blocks := 0, int64(regions*writeintent.RegionBytes/4096)
			for b.Loop() {
				if bc.recorded && n%renewed == 0 {
					id := checkpoint.BaseID{1, byte(n / renewed)}
					s.Record().Begin(id)
					if err := s.Record().Commit(id); err != nil {
						b.Fatal(err)
					}
				}
				at := int64(n) % blocks
				if bc.random {
					at = r.Int64N(blocks)
				}
				if _, err := d.WriteAt(p, at*4096); err != nil {
					b.Fatal(err)
				}
				if err := d.Sync(); err != nil {
					b.Fatal(err)
				}
				n++
			}
		})
	}
}
