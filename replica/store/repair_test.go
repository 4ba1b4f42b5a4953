package store

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/cbt/cbttest"
)

const (
	pairBytes = 3 * cbt.BlockBytes
	badAt     = cbt.BlockBytes + sectorBytes
)

// storePair is a primary a and its replica b, with equal disks and no checksums yet.
type storePair struct {
	*testing.T
	a, b *tracked
	good []byte
}

func newStorePair(t *testing.T) *storePair {
	p := &storePair{T: t, a: newTracked(t, 3), b: newTracked(t, 3)}
	p.good = p.a.data()
	p.connect()
	return p
}

func (p *storePair) connect() {
	p.a.s.isPrimary.Store(true)
	p.b.s.isPrimary.Store(false)
	p.a.s.Connect(p.b.s.Receive, nil)
	p.b.s.Connect(p.a.s.Receive, nil)
}

func (x *tracked) data() []byte { return x.disk().content(cbt.Damage{Bytes: pairBytes}) }
func (x *tracked) rot()         { x.tamper(x.disk().Name(), badAt) }

// scrub makes one pass, and returns what the replica wants overwritten.
func (p *storePair) scrub() []checkpoint.BlockRange {
	p.a.s.rechecks.last, p.b.s.rechecks.last = time.Time{}, time.Time{}
	p.a.s.Scrub(0, 0, pairBytes, func(int, int64, int64) {})
	var sums []checkpoint.BlockSum
	for block := range slices.Chunk(p.a.data(), cbt.BlockBytes) {
		sums = append(sums, checkpoint.SumBlocks(int64(len(sums))*cbt.BlockBytes, block))
	}
	differ, _, err := p.b.s.Compare(0, sums)()
	p.b.must(err)
	return differ
}

func (p *storePair) expect(x *tracked, good bool, kinds ...cbt.Kind) {
	p.Helper()
	same := slices.EqualFunc(x.disk().Damage(), kinds, func(d cbt.Damage, k cbt.Kind) bool { return d.Kind == k && d.Overlaps(badAt, 1) })
	if got := bytes.Equal(x.data(), p.good); got != good || !same {
		p.Fatalf("good data: %t, damage: %v; want %t, %v", got, x.disk().Damage(), good, kinds)
	}
}

func TestScrubRepairsFromTheCopyThatMatches(t *testing.T) {
	p := newStorePair(t)
	for _, fault := range []func(){
		func() {}, p.a.rot, p.b.rot, p.a.rot,
		func() { p.a.tamper(p.a.disk().Name()+cbt.Suffix, 4096+cbt.SumBytes) },
	} {
		if fault(); len(p.scrub()) > 0 {
			t.Error("the replica asks to be overwritten")
		}
		p.expect(p.a, true)
		p.expect(p.b, true)
	}
	p.scrub()
	p.a.rot()
	p.b.tamper(p.b.disk().Name(), badAt+1)
	if len(p.scrub()) > 0 {
		t.Error("one bad copy would replace another")
	}
	p.expect(p.a, false, cbt.Corrupt)
	p.expect(p.b, false, cbt.Corrupt)
}

func TestUndecidedVersionsAreKept(t *testing.T) {
	p := newStorePair(t)
	p.a.rot()
	if len(p.scrub())+len(p.scrub()) > 0 {
		t.Error("the replica asks to be overwritten")
	}
	p.a.restart(func() {})
	p.a, p.b = p.b, p.a
	p.connect()
	p.expect(p.a, true, cbt.Conflict)
	p.expect(p.b, false, cbt.Conflict)
	for _, x := range []*tracked{p.a, p.b} {
		if _, at := x.s.ScrubPosition(); at != pairBytes {
			t.Errorf("the scrub would resume at %d", at)
		}
	}
	if skip, err := p.a.s.Salvage(0, 0, pairBytes, false); err != nil || len(skip) != 1 {
		t.Errorf("a resync would skip %v: %v", skip, err)
	}
	p.a.write(badAt, 512)
	if skip, err := p.a.s.Salvage(0, 0, pairBytes, false); err != nil || len(skip) != 0 {
		t.Errorf("a resync would skip the guest's write: %v", err)
	}
	p.b.write(badAt, 512)
	p.scrub()
	p.expect(p.a, false)
	p.expect(p.b, false)
}

type suspectImage struct {
	cbttest.Image
	suspect string
}

func (i *suspectImage) MarkSuspect(what string) error { i.suspect = what; return nil }

func TestBackupOfARottenReplica(t *testing.T) {
	p := newStorePair(t)
	p.scrub()
	want, err := cbttest.Of(p.a.disk())
	p.a.must(err)
	p.b.rot()
	p.b.s.peer.Store(nil)
	for _, repairable := range []bool{false, false, true} {
		if repairable {
			p.connect()
		}
		image := &suspectImage{}
		_, err := p.b.s.Backup(t.Context(), []Target{image}, BackupOptions{})
		if err != nil || image.Equal(want) != repairable || (image.suspect == "") != repairable {
			t.Fatalf("repairable %t: suspect %q, %v", repairable, image.suspect, err)
		}
	}
	p.expect(p.b, true)
}

func TestSalvage(t *testing.T) {
	p := newStorePair(t)
	fail := func(offset, n int64) {
		p.a.must(p.a.disk().Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Offset: offset, Bytes: n, Seconds: 3600}))
	}
	fail(badAt, sectorBytes)
	if skip, err := p.a.s.Salvage(0, 0, pairBytes, true); err != nil || !slices.Equal(skip, []checkpoint.BlockRange{{Offset: badAt, Bytes: sectorBytes}}) {
		t.Fatalf("without a checksum: %v, %v", skip, err)
	}
	p.expect(p.a, false, cbt.Unreadable)
	p.expect(p.b, true, cbt.Lost)
	p.a.disk().fault.Store(nil)
	p.scrub()
	p.expect(p.b, true)

	for i, fault := range []func(){p.a.rot, func() { fail(badAt, sectorBytes) }} {
		fault()
		_, err := p.a.s.Salvage(0, 0, pairBytes, i == 1)
		p.a.must(err)
		p.expect(p.a, true)
	}
	fail(0, 0)
	if _, err := p.a.s.Salvage(0, 1<<30, 1, true); err == nil {
		t.Error("the replica of a disk that is offline would pass for current")
	}
}

func TestDigestsPassABadSector(t *testing.T) {
	x := newTracked(t, 2*maxUnreadable)
	for _, n := range []int64{sectorBytes, 0} {
		x.must(x.disk().Inject(ipc.DiskFault{Kind: ipc.DiskUnreadable, Bytes: n, Seconds: 3600}))
		if err := x.s.Digests(nil, func(*checkpoint.DiskDigests) error { return nil }); (err == nil) != (n > 0) {
			t.Errorf("%d bytes unreadable (0: all): %v", n, err)
		}
	}
}

func TestRepairNeverUndoesAWrite(t *testing.T) {
	p := newStorePair(t)
	p.scrub()
	p.a.rot()
	var want []byte
	p.b.s.Connect(func(m checkpoint.Message) {
		p.a.write(cbt.BlockBytes, 512)
		want = p.a.data()
		p.a.s.Receive(m)
	}, nil)
	if p.a.s.Verify(0, badAt); !bytes.Equal(p.a.data(), want) {
		t.Error("the write is lost")
	}
}

func TestOfflineRepairAfterAKill(t *testing.T) {
	x := newScrubbed(t)
	for _, edit := range []bool{false, true} {
		x.kill()
		if exit := x.noteExit(); edit {
			x.editAfter(exit)
		}
		x.s = open(t, x.cfg)
		x.wantEvidence(!edit)
	}
}

func TestVerdicts(t *testing.T) {
	type reply = checkpoint.BlockReply
	good, bad := []byte("good"), []byte("bad")
	for i, c := range []struct {
		other *reply
		known bool
		want  verdict
	}{
		{nil, false, noReply},
		{&reply{}, false, noGoodCopy},
		{&reply{Data: good, Damaged: true}, true, useOther},
		{&reply{Data: []byte("stale"), Verified: true}, false, noGoodCopy},
		{&reply{Data: bad}, false, noGoodCopy},
		{&reply{Data: bad, Verified: true}, false, badChecksum},
		{&reply{Data: bad, Verified: true}, true, noGoodCopy},
	} {
		if got := decideRepair(cbt.SumOf(good), bad, c.other, c.known); got != c.want {
			t.Errorf("decideRepair, row %d: %v", i, got)
		}
	}
	for i, c := range []struct {
		kind          cbt.Kind
		own           []byte
		other         *reply
		primary, want bool
	}{
		{cbt.Conflict, bad, nil, true, false},
		{cbt.Conflict, good, nil, true, true},
		{cbt.Conflict, good, &reply{Data: bad}, true, false},
		{cbt.Conflict, bad, &reply{Data: bad}, false, true},
		{cbt.Lost, bad, &reply{Data: bad}, true, false},
		{cbt.Lost, bad, &reply{Data: bad, Damaged: true}, false, false},
		{cbt.Lost, bad, &reply{Data: bad}, false, true},
		{cbt.Unreadable, nil, nil, true, false},
		{cbt.Unreadable, good, &reply{Data: bad}, true, false},
	} {
		if resolved(cbt.Damage{Kind: c.kind, Own: xxh3.Hash(bad)}, c.own, c.other, c.primary) != c.want {
			t.Errorf("resolved, row %d", i)
		}
	}
}
