package backupstore

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// memoryDisk is a sparse disk, by cluster.
type memoryDisk struct {
	size     int64
	clusters map[int64][]byte
}

func newMemoryDisk(size int64) *memoryDisk { return &memoryDisk{size, map[int64][]byte{}} }

// fill gives clusters new content, of which half is random.
func (d *memoryDisk) fill(random *rand.ChaCha8, clusters ...int64) {
	for _, n := range clusters {
		d.clusters[n] = make([]byte, min(ClusterBytes, d.size-n*ClusterBytes))
		_, _ = random.Read(d.clusters[n][:len(d.clusters[n])/2])
	}
}

func (d *memoryDisk) clone() *memoryDisk { return &memoryDisk{d.size, maps.Clone(d.clusters)} }

func upTo(n int64) (all []int64) {
	for i := range n {
		all = append(all, i)
	}
	return all
}

// packInto backs up disk0 of g as a guest's process does: it sends only what differs from the baseline.
func packInto(dir fsproxy.Dir, name string, d *memoryDisk, keys encryption.Keys) (sent int, note string, err error) {
	folder, err := dir.OpenRoot(name)
	if err != nil {
		return 0, "", err
	}
	s, err := Begin(folder, []string{"g-disk0"})
	if err != nil {
		return 0, "", err
	}
	defer s.Close()
	s.Pack(0)
	if err := cmp.Or(s.UseKeys(func() encryption.Keys { return keys }), s.Describe(Description{}), s.Resize(0, d.size)); err != nil {
		return 0, "", err
	}
	_, baseline := s.baseline(0)
	sums := new(cbt.Sums)
	for n := int64(0); n < clusters(d.size) && err == nil; n++ {
		if baseline != nil && n%clustersPerTable == 0 {
			err = baseline(n/clustersPerTable, sums)
		}
		switch data := d.clusters[n]; {
		case err != nil || cbt.SumOf(data) == *sums.At(n):
		case data == nil:
			err = s.Zero(0, n*ClusterBytes, min(ClusterBytes, d.size-n*ClusterBytes))
		default:
			sent, err = sent+1, s.WriteAt(0, data, n*ClusterBytes)
		}
	}
	if err == nil {
		note, err = s.Finish(0)
	}
	return sent, note, err
}

// sameAs compares a source with the disk.
func (d *memoryDisk) sameAs(s Source) error {
	seen := 0
	err := Walk(context.Background(), s, func(data []byte, off int64) error {
		if seen++; !bytes.Equal(data, d.clusters[off/ClusterBytes]) {
			return fmt.Errorf("cluster %d differs", off/ClusterBytes)
		}
		return nil
	}, func(int64) {})
	if err == nil && (seen != len(d.clusters) || s.Size() != d.size) {
		err = fmt.Errorf("%d clusters of %d, %d bytes of %d", seen, len(d.clusters), s.Size(), d.size)
	}
	return err
}

func (d *memoryDisk) restoresFrom(dir fsproxy.Dir, name string, number int, keys encryption.Keys) error {
	folder, err := dir.OpenRoot(name)
	if err != nil {
		return err
	}
	defer folder.Close()
	w, err := OpenBackup(folder, "g", number, keys)
	if err != nil {
		return err
	}
	defer w.Close()
	return d.sameAs(w.Disks["disk0"])
}

// packedPlan is a plan's folder of packed backups, and the disks that they must hold.
type packedPlan struct {
	*planDir
	name   string
	random *rand.ChaCha8
	want   map[int]*memoryDisk
	last   int
}

func newPackedPlan(t *testing.T, encrypted bool) *packedPlan {
	p := &packedPlan{planDir: newPlanDir(t), random: rand.NewChaCha8([32]byte{1}), want: map[int]*memoryDisk{}}
	if encrypted {
		p.Keys = rotated(p.Keys)
	}
	p.name = p.fill("2026-12-01", 0)
	return p
}

func (p *packedPlan) backUp(d *memoryDisk) (sent int, note string) {
	p.t.Helper()
	sent, note, err := packInto(p.Dir, p.name, d, p.Keys)
	p.ok(err)
	p.last++
	p.want[p.last] = d.clone()
	return sent, note
}

func (p *packedPlan) drop(numbers ...int) {
	p.t.Helper()
	p.ok(p.RemovePoints(p.name, numbers), p.Collect(p.name))
	for _, n := range numbers {
		delete(p.want, n)
	}
}

// damaged verifies the folder, and returns the numbers of the damaged backups. Exactly those must fail to restore.
func (p *packedPlan) damaged(maxAge time.Duration) (numbers []int) {
	p.t.Helper()
	points, err := p.VerifiedPoints(p.t.Context(), p.name, maxAge)
	if p.ok(err); len(points) != len(p.want) {
		p.t.Fatalf("%d points, want %d", len(points), len(p.want))
	}
	for _, b := range points {
		if err := p.want[b.Number].restoresFrom(p.Dir, p.name, b.Number, p.Keys); (err != nil) != (b.Damage != "") || err != nil && !IsDamage(err) {
			p.t.Fatalf("backup %d is listed with %q, and restores with %v", b.Number, b.Damage, err)
		} else if err != nil {
			numbers = append(numbers, b.Number)
		}
	}
	return numbers
}

func (p *packedPlan) packs(pattern string) []string {
	all, err := filepath.Glob(filepath.Join(p.path, p.name, "g-disk0.packs", pattern))
	p.ok(err)
	return all
}

func (p *packedPlan) space() (n int64) {
	p.ok(filepath.Walk(p.path, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && !info.IsDir() {
			n += info.Size()
		}
		return err
	}))
	return n
}

func eitherWay(t *testing.T, test func(*testing.T, *packedPlan)) {
	for _, encrypted := range []bool{false, true} {
		t.Run(fmt.Sprint("encrypted=", encrypted), func(t *testing.T) { test(t, newPackedPlan(t, encrypted)) })
	}
}

// Backups expire in any order, and only changes are ever sent. The space stays bounded by what is kept.
func TestPackedBackupsExpireOneByOne(t *testing.T) {
	eitherWay(t, func(t *testing.T, p *packedPlan) {
		const used, far = 200, 3*clustersPerTable - 1
		d, choose := newMemoryDisk(far*ClusterBytes+512), rand.New(rand.NewPCG(1, 2))
		d.fill(p.random, append(upTo(used), far)...)
		p.backUp(d)
		one := p.space()
		if one > used*ClusterBytes*6/10 {
			t.Errorf("%d clusters that are half zeros take %d bytes", used, one)
		}
		for round := range 2 * MaxChain {
			n := choose.Int64N(used)
			d.fill(p.random, n, (n+7)%used)
			if delete(d.clusters, (n+50)%used); round == 100 {
				delete(d.clusters, far)
				d.size += 1 << 30
			}
			if sent, note := p.backUp(d); sent != 2 || strings.Contains(note, "full") {
				t.Fatalf("backup %d: %d clusters were sent: %s", p.last, sent, note)
			}
			if kept := slices.Sorted(maps.Keys(p.want)); len(kept) > 4 {
				p.drop(kept[choose.IntN(len(kept)-1)])
			}
			if round%64 == 0 && p.damaged(time.Hour) != nil {
				t.Fatal("a kept backup is damaged")
			}
		}
		for n := range p.want {
			if n != p.last {
				p.drop(n)
			}
		}
		if live := int64(len(d.clusters)) * ClusterBytes / 2; p.damaged(0) != nil || p.space() > 2*live {
			t.Errorf("%d bytes are left for %d of compressed data", p.space(), live)
		}
		p.ok(p.Remove(p.name))
		if left, _ := os.ReadDir(p.path); len(left) > 0 {
			t.Errorf("left: %v", left)
		}
	})
}

func TestPackedDamageCostsOnlyThePointsThatNeedIt(t *testing.T) {
	harms := map[string]struct {
		do   func(t *testing.T, pack string)
		want []int
	}{
		"a cluster":   {func(t *testing.T, pack string) { flip(t, pack, 100) }, []int{2, 3}},
		"a table":     {func(t *testing.T, pack string) { info, _ := os.Stat(pack); flip(t, pack, info.Size()-5) }, []int{2}},
		"truncation":  {func(_ *testing.T, pack string) { _ = os.Truncate(pack, 40<<10) }, []int{2, 3, 4}},
		"a lost pack": {func(_ *testing.T, pack string) { _ = os.Remove(pack) }, []int{2, 3, 4}},
	}
	for name, harm := range harms {
		t.Run(name, func(t *testing.T) {
			eitherWay(t, func(t *testing.T, p *packedPlan) {
				d := newMemoryDisk(100 * ClusterBytes)
				for _, changed := range [][]int64{upTo(100), {1, 2, 3, 4, 5}, {50}, {1}} {
					d.fill(p.random, changed...)
					p.backUp(d)
				}
				harm.do(t, p.packs("2-*")[0])
				for _, maxAge := range []time.Duration{0, Never} {
					if got := p.damaged(maxAge); !slices.Equal(got, harm.want) {
						t.Errorf("damaged: %v, want %v", got, harm.want)
					}
				}
				if sent, note := p.backUp(d); sent != 4 || !strings.Contains(note, "copied again") {
					t.Errorf("the repair has sent %d clusters: %s", sent, note)
				}
				p.drop(2, 3, 4)
				if got := p.damaged(0); got != nil || p.packs("2-*") != nil {
					t.Errorf("damaged: %v; left: %v", got, p.packs("2-*"))
				}
			})
		})
	}
}

// A restore runs into damage that the verification has not seen yet, and the next backup replaces it.
func TestARestoreReportsPackedDamage(t *testing.T) {
	p, d := newPackedPlan(t, false), newMemoryDisk(10*ClusterBytes)
	for _, changed := range [][]int64{upTo(10), {5}, {0}} {
		d.fill(p.random, changed...)
		p.backUp(d)
	}
	p.damaged(0)
	flip(t, p.packs("1-*")[0], 100)
	dir, _, err := p.open(p.name)
	p.ok(err)
	defer dir.Close()
	w, err := OpenBackup(dir, "g", 1, p.Keys)
	p.ok(err)
	defer w.Close()
	salvage := &Salvage{Source: w.Disks["disk0"]}
	if _, err := restored(t.Context(), salvage); err != nil || len(salvage.Lost(9)) != 1 || salvage.Lost(9)[0].Bytes != ClusterBytes || !w.RecordDamage(dir) {
		t.Fatalf("lost: %v, %v", salvage.Lost(9), err)
	}
	p.backUp(d)
	if got := p.damaged(Never); !slices.Equal(got, []int{1, 2}) {
		t.Errorf("damaged: %v", got)
	}
}

func TestADamagedIndexCostsOnePoint(t *testing.T) {
	eitherWay(t, func(t *testing.T, p *packedPlan) {
		d := newMemoryDisk(10 * ClusterBytes)
		for _, changed := range [][]int64{upTo(10), {5}} {
			d.fill(p.random, changed...)
			p.backUp(d)
		}
		index := filepath.Join(p.path, p.name, fileName("g-disk0.2.index", p.Keys))
		info, err := os.Stat(index)
		p.ok(err)
		flip(t, index, info.Size()-20)
		if sent, _ := p.backUp(d); sent != 1 {
			t.Errorf("%d clusters were sent", sent)
		}
		p.ok(p.Collect(p.name))
		if got := p.damaged(0); !slices.Equal(got, []int{2}) {
			t.Errorf("damaged: %v", got)
		}
	})
}

// The catalog adopts no damaged point that is unverified.
func TestAnInterruptedPackedBackupIsNotAdopted(t *testing.T) {
	p := newPackedPlan(t, false)
	for range 2 {
		s, err := begin(t, filepath.Join(p.path, p.name), "g-disk0", "g-vars")
		p.ok(err)
		s.Pack(0)
		p.ok(s.Take(t.Context(), 0, Raw{Bytes: 512}, func(int64) {}), s.Take(t.Context(), 1, Raw{Bytes: 512}, func(int64) {}))
	}
	p.ok(os.Remove(filepath.Join(p.path, p.name, "g-vars.1.index")))
	points, err := p.VerifiedPoints(t.Context(), p.name, 0)
	if err != nil || len(points) != 2 || points[0].Damage == "" || !points[0].Verified.IsZero() || points[1].Damage != "" || points[1].Verified.IsZero() {
		t.Errorf("%+v, %v", points, err)
	}
}

// Another host may prune the folder while a backup renames its indexes, one disk after the other.
func TestCollectSparesABackupThatIsBeingNamed(t *testing.T) {
	p, d := newPackedPlan(t, false), newMemoryDisk(ClusterBytes)
	d.fill(p.random, 0)
	folder := filepath.Join(p.path, p.name)
	s, err := begin(t, folder, "g-vars", "g-disk0")
	p.ok(err)
	s.Pack(0)
	for disk := range 2 {
		p.ok(s.Resize(disk, d.size), s.WriteAt(disk, d.clusters[0], 0))
		_, err := s.Finish(disk)
		p.ok(err)
	}
	named, unnamed := filepath.Join(folder, "g-disk0.1.index"), filepath.Join(folder, "g-disk0"+partial)
	p.ok(os.Rename(named, unnamed), p.Collect(p.name), os.Rename(unnamed, named))
	p.ok(d.restoresFrom(p.Dir, p.name, 1, p.Keys))

	// If it is never completed, its packs go after the next backup.
	p.ok(os.Remove(named))
	p.backUp(d)
	if p.ok(p.Collect(p.name)); p.packs("1-*") != nil {
		t.Errorf("left: %v", p.packs("1-*"))
	}
}

func TestVerificationReadsSharedDataOnce(t *testing.T) {
	p, d := newPackedPlan(t, false), newMemoryDisk(100*ClusterBytes)
	for _, changed := range [][]int64{upTo(100), {5}, {6, 7}, nil} {
		d.fill(p.random, changed...)
		p.backUp(d)
	}
	p.drop(2)
	checked, err := Check(t.Context(), filepath.Join(p.path, p.name), nil, p.Keys)
	var read []uint64
	for _, c := range checked {
		read = append(read, c.ReadBytes/ClusterBytes)
	}
	if err != nil || !slices.Equal(read, []uint64{100, 3, 0}) {
		t.Errorf("clusters read: %v, %v", read, err)
	}
}

func TestPackedBackupsHoldNoPlaintext(t *testing.T) {
	p, d := newPackedPlan(t, true), newMemoryDisk(ClusterBytes)
	d.fill(p.random, 0)
	p.backUp(d)
	for _, name := range append(p.packs("*"), filepath.Join(p.path, p.name, "g-disk0.1.index.age")) {
		if b, err := os.ReadFile(name); err != nil || bytes.Contains(b, d.clusters[0][100:132]) || bytes.Contains(b, []byte(indexMagic)) {
			t.Errorf("%s is readable, %v", name, err)
		}
	}
	if err := d.restoresFrom(p.Dir, p.name, 1, encryption.Keys{}); encryption.Missing(err) == "" {
		t.Errorf("without the key: %v", err)
	}
	p.Keys = rotated(p.Keys)
	if _, note := p.backUp(d); !strings.Contains(note, "full backup, because") || p.damaged(0) != nil {
		t.Errorf("with a new key: %s", note)
	}
}

// A process may send pieces again, in any order. A qcow2 chain is followed by a full packed backup.
func TestPackedWritesInAnyOrder(t *testing.T) {
	dir, random := t.TempDir(), rand.New(rand.NewPCG(3, 4))
	disk := make([]byte, packBytes+40*ClusterBytes+512)
	_, _ = rand.NewChaCha8([32]byte{}).Read(disk)
	backup(t, dir, []string{"d"}, [][]byte{disk[:ClusterBytes]})
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		t.Fatal(err)
	}
	s, err := Begin(root, []string{"d"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Pack(0)
	err = cmp.Or(s.Resize(0, int64(len(disk))), s.WriteAt(0, disk, 0))
	for range 200 {
		at := random.IntN(len(disk))
		piece := disk[at:][:min(random.IntN(2*ClusterBytes), len(disk)-at)]
		for i := range piece {
			piece[i]++
		}
		err = cmp.Or(err, s.WriteAt(0, piece, int64(at)))
	}
	note, failure := s.Finish(0)
	if err != nil || failure != nil || !strings.Contains(note, "d.1.qcow2 has the earlier format") || !bytes.Equal(read(t, dir+"/d.2.index"), disk) {
		t.Errorf("%s, %v, %v", note, err, failure)
	}
}

// The converted images of some of the backups form a series that a site admits, and that qemu-img reads.
func TestConvertedBackupsArrive(t *testing.T) {
	p, d := newPackedPlan(t, true), newMemoryDisk(40*ClusterBytes+512)
	to := newPlanDir(t)
	dir, _, err := p.open(p.name)
	p.ok(err)
	defer dir.Close()
	var base *site.Base
	for position, changed := range [][]int64{upTo(41), {3, 4, 9}, nil, {clustersPerTable + 1}} {
		d.fill(p.random, 20)
		p.backUp(d) // this one is skipped
		if delete(d.clusters, int64(30+position)); position == 3 {
			d.size = (clustersPerTable + 2) * ClusterBytes
			d.fill(p.random, 40)
		}
		d.fill(p.random, changed...)
		p.backUp(d)
		c, err := Convert(dir, p.name, "g", p.last, base, p.Keys)
		p.ok(err, c.Check())
		transfer, err := to.Expect(t.Context(), c.Manifest)
		p.ok(err)
		for piece := c.Images[0]; transfer.Missing() > 0; {
			data := make([]byte, min(100_000, transfer.Missing()))
			p.ok(c.Read(piece, data, transfer.Have[0]), to.Append(transfer, piece.Sum, transfer.Have[0], data))
		}
		p.ok(to.Inspect(t.Context(), transfer), to.Admit(t.Context(), transfer, 0), d.restoresFrom(to.Dir, transfer.folder, position+1, encryption.Keys{}))
		if position == 1 {
			raw := throughQEMU(t, filepath.Join(to.path, transfer.folder, "g-disk0.2.qcow2"))
			if !bytes.Equal(raw[3*ClusterBytes:][:ClusterBytes], d.clusters[3]) || c.Images[0].Bytes > 12*ClusterBytes {
				t.Errorf("the increment has %d bytes, or qemu-img reads other data", c.Images[0].Bytes)
			}
		}
		base = &c.Sent
		c.Close()
	}
	p.backUp(d)
	p.drop(base.Number)
	c, err := Convert(dir, p.name, "g", p.last, base, p.Keys)
	p.ok(err)
	defer c.Close()
	if c.Number != 1 || c.Series == base.Series {
		t.Errorf("without its base: %+v", c.Manifest)
	}
}

// BenchmarkThousandthBackup compares restoring the last of 1000 backups with the first. Each changes 0.5% of the
// clusters, at random.
func BenchmarkThousandthBackup(b *testing.B) {
	const used, last = 2048, 1000
	must := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	path, random, choose := b.TempDir(), rand.NewChaCha8([32]byte{}), rand.New(rand.NewPCG(1, 2))
	d, changed := newMemoryDisk(used*ClusterBytes), upTo(used)
	for range last {
		dir, err := fsproxy.OpenLocal(path)
		must(err)
		s, err := Begin(dir, []string{"d"})
		must(err)
		s.Pack(0)
		must(s.Resize(0, d.size))
		d.fill(random, changed...)
		for _, n := range changed {
			must(s.WriteAt(0, d.clusters[n], n*ClusterBytes))
		}
		_, err = s.Finish(0)
		must(cmp.Or(err, s.Close()))
		changed = changed[:used/200]
		for i := range changed {
			changed[i] = choose.Int64N(used)
		}
	}
	took := map[int]time.Duration{}
	for b.Loop() {
		for _, number := range []int{1, last} {
			began := time.Now()
			c, err := Open(filepath.Join(path, indexName("d", number)), encryption.Keys{})
			must(err)
			must(cmp.Or(Walk(b.Context(), c, func([]byte, int64) error { return nil }, func(int64) {}), c.Close()))
			took[number] += time.Since(began)
		}
	}
	b.ReportMetric(took[last].Seconds()/took[1].Seconds(), "last/first")
}
