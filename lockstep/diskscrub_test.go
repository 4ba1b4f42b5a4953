package lockstep

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
)

// The disk scrub goes through a disk that is being written, takes nothing for a difference that is none, and has what
// differs sent again.
func TestDiskScrub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.e.cfg.ScrubBytes = readDisk
		b.protect()
		busy := func(i int) {
			b.m.writeDisk(0, int64(i*7919%(readDisk-600)), slices.Repeat([]byte{byte(i)}, 600))
			if i%5 == 0 {
				b.m.zeroDisk(0, int64(i*104_729%(readDisk-9000)), 9000)
			}
			if i%3 == 0 {
				b.m.send("somebody waits")
			}
			time.Sleep(10 * time.Millisecond)
		}
		for i := range 1000 {
			busy(i)
		}
		synctest.Wait()
		b.r.get(func() {
			if b.r.scrubbed < 2*readDisk || len(b.r.lost) > 0 {
				t.Errorf("%d bytes compared in 10 s, different: %v", b.r.scrubbed, b.r.lost)
			}
		})
		const bad = 600_000
		b.m.writeDisk(0, bad, []byte("as it should be")) // no hole
		b.until("there", func() bool {
			s := b.status()
			b.e.mu.Lock()
			defer b.e.mu.Unlock()
			return s.EpochAcked == s.EpochCaptured && s.EpochCaptured > 0 && b.e.diskWrites.bytes == 0
		})
		b.r.get(func() { b.r.disks[0].data[bad] ^= 1 })
		for i := 0; b.status().DiskDiverged == 0; i++ {
			if i == 2000 {
				t.Fatal("never found")
			}
			b.m.send("somebody waits")
			time.Sleep(10 * time.Millisecond)
			synctest.Wait()
		}
		b.until("sent again", func() bool {
			b.r.mu.Lock()
			defer b.r.mu.Unlock()
			return slices.Equal(b.r.disks[0].data, b.m.disks[0].data)
		})
		b.r.get(func() {
			if len(b.r.lost) != 1 || b.r.lost[0].Offset > bad || b.r.lost[0].Offset+checkpoint.MaxBlockBytes <= bad {
				t.Errorf("different: %v", b.r.lost)
			}
		})
		if s := b.status(); s.Mode != "protected" || s.DiskResent != 64<<10 || s.DiskScrubbed == 0 {
			t.Errorf("%+v", s)
		}
		b.close()
	})
}

// A replica can't have more copied to it than it was asked about.
func TestReplicaLosesTooMuch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, readDisk)
		b.protect()
		for _, m := range []*checkpoint.BlocksLost{
			{Ranges: []checkpoint.BlockRange{{Offset: 0, Bytes: 512}}},
			{Disk: 1, Ranges: []checkpoint.BlockRange{{Offset: 0, Bytes: 512}}},
			{Ranges: []checkpoint.BlockRange{{Offset: readDisk, Bytes: 512}}},
		} {
			resumed := 0
			b.r.get(func() { resumed = b.r.resumes })
			if err := b.r.w.Write(m); err != nil {
				t.Fatal(err)
			}
			b.until("another stream", func() bool {
				n := 0
				b.r.get(func() { n = b.r.resumes + b.r.fills })
				return n > resumed+1
			})
			b.untilMode("protected")
		}
		if s := b.status(); s.DiskResent != 0 {
			t.Errorf("%+v", s)
		}
		b.close()
	})
}
