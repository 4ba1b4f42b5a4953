package standby

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/cbt"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func create(path string, _ Disk) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	return f.Close()
}

// sender updates a standby from disks in memory, by comparing checksums.
type sender struct {
	t       *testing.T
	g       *Guest
	random  *rand.Rand
	disks   [][]byte
	seed    string
	updates int
	sent    int // blocks
}

func newSender(t *testing.T, seed uint64) *sender {
	g, err := Open(filepath.Join(t.TempDir(), "ehr"))
	must(t, err)
	return &sender{t: t, g: g, random: rand.New(rand.NewPCG(seed, 1)), disks: [][]byte{make([]byte, 20*cbt.BlockBytes+512), make([]byte, 3*cbt.BlockBytes)}}
}

func (s *sender) change() {
	for range 1 + s.random.IntN(6) {
		disk := s.disks[s.random.IntN(len(s.disks))]
		from := s.random.IntN(len(disk))
		part := disk[from:min(len(disk), from+s.random.IntN(4*cbt.BlockBytes))]
		if clear(part); s.random.IntN(3) > 0 {
			copy(part, bytes.Repeat([]byte{byte(1 + s.random.IntN(3))}, len(part))) // few values, so that blocks return to an earlier content
		}
	}
}

func (s *sender) layout() (all []Disk) {
	for i, d := range s.disks {
		all = append(all, Disk{Name: fmt.Sprint("disk", i), Bytes: int64(len(d))})
	}
	return all
}

// send begins an update, sends up to limit blocks, and returns its ID.
func (s *sender) send(limit int) string {
	s.updates++
	id := fmt.Sprint("update", s.updates)
	_, err := s.g.Begin(Update{ID: id, Disks: s.layout(), Create: create, Seed: func(Disk) Seed { return FileSeed(s.seed) }})
	must(s.t, err)
	sums := new(cbt.Sums)
	for i, disk := range s.disks {
		must(s.t, s.g.Sums(id, i, 0, sums))
		for block, data := range slices.Collect(slices.Chunk(disk, cbt.BlockBytes)) {
			offset := int64(block) * cbt.BlockBytes
			if sum := cbt.SumOf(data); sum == *sums.At(int64(block)) {
				continue
			} else if limit--; limit < 0 {
				return id
			} else if sum == (cbt.Sum{}) {
				must(s.t, s.g.Zero(id, i, offset, int64(len(data))))
			} else {
				s.sent++
				must(s.t, s.g.Write(id, i, data, offset, cbt.Sum{}))
			}
		}
	}
	return id
}

func (s *sender) update() [][]byte {
	must(s.t, s.g.Commit(s.send(1<<30), backupstore.Description{}, time.Now()))
	return s.snapshot()
}

func (s *sender) snapshot() (all [][]byte) {
	for _, d := range s.disks {
		all = append(all, bytes.Clone(d))
	}
	return all
}

func (s *sender) restart() {
	s.g.endUpdate()
	g, err := Open(s.g.dir)
	must(s.t, err)
	s.g = g
}

// expect checks what a failover would get.
func (s *sender) expect(want [][]byte) {
	s.t.Helper()
	p, release, err := s.g.Take()
	if want == nil && errors.Is(err, ErrEmpty) {
		return
	}
	must(s.t, err)
	defer release()
	if len(p.Disks) != len(want) {
		s.t.Fatalf("%d disks, want %d", len(p.Disks), len(want))
	}
	for i, d := range p.Disks {
		got, err := os.ReadFile(s.g.DiskPath(d.Name))
		if must(s.t, err); !bytes.Equal(got, want[i]) {
			s.t.Fatalf("%s differs from the last committed update", d.Name)
		}
		for _, sums := range Checksums(s.g.dir, d) {
			for block, data := range slices.Collect(slices.Chunk(got, cbt.BlockBytes)) {
				if *sums.At(int64(block)) != cbt.SumOf(data) {
					s.t.Fatalf("block %d of %s has a wrong checksum", block, d.Name)
				}
			}
		}
	}
}

func (s *sender) expectView(v *View, want [][]byte) {
	s.t.Helper()
	for i, d := range v.Disks {
		got := make([]byte, d.Bytes)
		if _, err := v.Disk(d.Name).ReadAt(got, 0); err != nil || !bytes.Equal(got, want[i]) {
			s.t.Fatalf("the view of %s has changed: %v", d.Name, err)
		}
	}
}

// crashWhileApplying commits an update, and leaves its disks with any mixture of old and new blocks.
func (s *sender) crashWhileApplying() [][]byte {
	id := s.send(1 << 30)
	pending := state{Point: Point{ID: id}, Applying: true}
	for _, o := range s.g.update.overlays {
		if pending.Disks = append(pending.Disks, o.Disk); o.replaces() {
			pending.Replaced = append(pending.Replaced, o.Name)
		}
		must(s.t, o.seal())
	}
	must(s.t, s.g.save(pending))
	for _, d := range pending.Disks[:s.random.IntN(len(pending.Disks)+1)] {
		if slices.Contains(pending.Replaced, d.Name) {
			must(s.t, s.g.replace(d))
		} else {
			must(s.t, s.g.merge(d))
		}
	}
	s.restart()
	return s.snapshot()
}

func TestDisksAreAlwaysAtACommittedPoint(t *testing.T) {
	defer func(old uint64) { keepOverlayBytes = old }(keepOverlayBytes)
	keepOverlayBytes = 2 * cbt.BlockBytes
	for seed := range uint64(8) {
		s := newSender(t, seed)
		var committed [][]byte
		for range 25 {
			switch s.change(); s.random.IntN(8) {
			case 0:
				committed = s.crashWhileApplying()
			case 1, 2:
				s.send(s.random.IntN(8))
			case 3:
				s.send(s.random.IntN(8))
				s.restart()
			case 4:
				s.disks[1] = append(s.disks[1], make([]byte, cbt.BlockBytes)...)[:cbt.BlockBytes+512*s.random.IntN(len(s.disks[1])/512)]
			default:
				committed = s.update()
			}
			s.expect(committed)
		}
	}
}

func TestViewOutlastsUpdates(t *testing.T) {
	s := newSender(t, 1)
	s.change()
	first := s.update()
	v, err := s.g.View()
	must(t, err)
	for range 10 {
		s.change()
		s.update()
		s.expectView(v, first)
	}
	s.expect(s.disks)
	if !errors.Is(v.Err(), ErrTaken) {
		t.Errorf("after a failover the view has %v", v.Err())
	}
}

func TestSeedAndInterruptedUpdateAreNotSentAgain(t *testing.T) {
	defer func(old uint64) { keepOverlayBytes = old }(keepOverlayBytes)
	keepOverlayBytes = 1
	s := newSender(t, 1)
	s.disks = s.disks[:1]
	copy(s.disks[0], bytes.Repeat([]byte("data"), len(s.disks[0])/4))
	s.seed = filepath.Join(t.TempDir(), "seed")
	must(t, os.WriteFile(s.seed, s.disks[0], 0o600))
	copy(s.disks[0], bytes.Repeat([]byte{7}, 5*cbt.BlockBytes))
	s.send(3)
	s.restart()
	if s.expect(s.update()); s.sent != 5 {
		t.Errorf("%d blocks were sent, want 5", s.sent)
	}
}

func TestForeignWriteVoidsThePoint(t *testing.T) {
	s := newSender(t, 1)
	s.change()
	s.update()
	path := s.g.DiskPath("disk0")
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	_, err = f.WriteAt([]byte("foreign"), 0)
	must(t, cmp.Or(err, f.Close(), os.Chtimes(path, time.Time{}, time.Now().Add(time.Second))))
	if err := s.g.Check(); !errors.Is(err, ErrEmpty) {
		t.Fatalf("got %v", err)
	}
	s.sent = 0
	if s.expect(s.update()); s.sent > 1 {
		t.Errorf("%d blocks were sent again", s.sent)
	}
}

func TestInvalidUpdatesChangeNothing(t *testing.T) {
	s := newSender(t, 1)
	s.change()
	committed := s.update()
	for _, disks := range [][]Disk{nil, {{Name: "../x", Bytes: 1}}, {{Name: "state", Bytes: 1}}, {{Name: "a", Bytes: 1}, {Name: "a", Bytes: 1}}, {{Name: "a", Bytes: -1}}} {
		if _, err := s.g.Begin(Update{ID: "x", Disks: disks, Create: create}); err == nil {
			t.Errorf("%v is accepted", disks)
		}
	}
	s.change()
	old, id := s.send(1), s.send(1<<30)
	block := bytes.Repeat([]byte{1}, cbt.BlockBytes)
	for i, err := range []error{
		s.g.Write(old, 0, block, 0, cbt.Sum{}), s.g.Commit(old, backupstore.Description{}, time.Now()), s.g.Write(id, 2, block, 0, cbt.Sum{}), s.g.Write(id, 0, block, 1, cbt.Sum{}),
		s.g.Write(id, 0, block[1:], 0, cbt.Sum{}), s.g.Zero(id, 0, 0, 1<<62), s.g.Sums(id, 0, 1, new(cbt.Sums)), s.g.Commit(id, backupstore.Description{}, time.Now()),
	} {
		if err == nil {
			t.Errorf("request %d is accepted", i)
		}
	}
	s.expect(committed)
}
