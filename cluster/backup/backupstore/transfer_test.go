package backupstore

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// post carries the backups of a guest g from a directory into Folders.
type post struct {
	*testing.T
	from string
	to   Folders
}

func (p post) open(dir string) fsproxy.Dir {
	root, err := fsproxy.OpenLocal(dir)
	if err != nil {
		p.Fatal(err)
	}
	p.Cleanup(func() { root.Close() })
	return root
}

func (p post) backUp(text string) Manifest {
	p.Helper()
	describe := func(s *Set) {
		for _, d := range s.disks {
			d.writer.descriptionJSON = `{"backup":"` + text + `"}`
		}
	}
	disk := bytes.Repeat([]byte(text), ClusterBytes)[:ClusterBytes]
	backup(p.T, p.from, []string{"g-disk0", "g-vars"}, [][]byte{disk, disk[:512]}, describe)
	w, err := OpenBackup(p.open(p.from), "g", 0, encryption.Keys{})
	if err != nil {
		p.Fatal(err)
	}
	defer w.Close()
	parcel, err := NewManifest(p.open(p.from), "g", w.Number, encryption.Keys{})
	if err = cmp.Or(err, parcel.Check()); err != nil {
		p.Fatal(err)
	}
	return parcel
}

// carry sends what is missing in two halves, and asks anew in between.
func (p post) carry(parcel Manifest) error {
	for part := int64(2); part > 0; part-- {
		d, err := p.to.Expect(p.Context(), parcel)
		if err != nil || d.Have == nil {
			return cmp.Or(err, errors.New("others come first"))
		}
		for k, i := range parcel.Images {
			data, err := os.ReadFile(filepath.Join(p.from, parcel.File(i)))
			if at := d.Have[k]; err == nil && at < i.Bytes {
				err = p.to.Append(d, i.Sum, at, data[at:i.Bytes/part])
			}
			if err != nil {
				return err
			}
		}
		if d.Missing() == 0 {
			if err := p.to.Inspect(p.Context(), d); err != nil {
				return err
			}
			return p.to.Admit(p.Context(), d, 0)
		}
	}
	return errors.New("something is still missing")
}

func (p post) gives(err error, text string, held int) {
	p.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		p.Errorf("%v, want %q", err, text)
	}
	if all, err := p.to.Held(p.Context()); err != nil || len(all) != held {
		p.Fatalf("%+v, %v; want %d", all, err, held)
	}
}

func TestACopyCountsWhenItIsWholeAndIsNeverReplaced(t *testing.T) {
	p := post{T: t, from: t.TempDir()}
	depot := t.TempDir()
	p.to = Folders{Dir: p.open(depot), Owner: Owner{Guest: "g"}}
	one, two := p.backUp("one"), p.backUp("two")
	p.gives(p.carry(two), "others come first", 0)

	lacking := one
	lacking.Images = one.Images[:1]
	p.gives(p.carry(lacking), "not what was announced", 0)
	image := filepath.Join(p.from, one.File(one.Images[0]))
	data, err := os.ReadFile(image)
	p.gives(err, "", 0)
	at := int64(bytes.Index(data, []byte("oneoneone")))
	flip(t, image, at)
	p.gives(p.carry(one), "checksum mismatch", 0)
	flip(t, image, at)
	p.gives(p.carry(one), "", 1)
	p.gives(p.carry(two), "", 2)

	// Power has failed between the names of two images.
	held, _ := p.to.Held(t.Context())
	folder := filepath.Join(depot, held[1].Folder)
	p.gives(os.Rename(filepath.Join(folder, "g-vars.2.qcow2"), filepath.Join(depot, two.Images[1].incomingPath())), "", 1)
	if d, err := p.to.Expect(t.Context(), two); err != nil || d.Missing() != 0 {
		t.Errorf("%+v, %v", d, err)
	}
	p.gives(p.carry(two), "", 2)

	// The sender makes another backup of the same number, and one that builds on that.
	for _, i := range two.Images {
		p.gives(os.Remove(filepath.Join(p.from, two.File(i))), "", 2)
	}
	p.gives(p.carry(p.backUp("bad")), "never replaced", 2)
	p.gives(p.carry(p.backUp("worse")), "depends on an image that is missing", 2)
	more := two
	more.Images = append([]ManifestImage{{"disk1", ClusterBytes, strings.Repeat("0", 64)}}, two.Images...)
	p.gives(p.carry(more), "never replaced", 2)
	d, err := p.to.Expect(t.Context(), two)
	p.gives(err, "", 2)
	for _, at := range []int64{-1, 0, two.Images[0].Bytes} {
		p.gives(p.to.Append(d, two.Images[0].Sum, at, []byte("x")), "not continue at the expected offset", 2)
	}
	if got := read(t, filepath.Join(folder, "g-disk0.2.qcow2")); !bytes.HasPrefix(got, []byte("twotwo")) {
		t.Errorf("the copy holds %q", got[:9])
	}

	// A sender's clock that is ahead makes no copy newer than its arrival.
	long := time.Now().Add(-time.Hour).Truncate(time.Second)
	for _, i := range one.Images {
		p.gives(os.Chtimes(filepath.Join(folder, one.File(i)), long, long), "", 2)
	}
	if held, _ = p.to.Held(t.Context()); !held[0].Time.Equal(long) {
		t.Errorf("%+v", held)
	}
}

func TestTheFormOfAParcel(t *testing.T) {
	for i, spoil := range []func(*Manifest){
		func(*Manifest) {},
		func(p *Manifest) { p.Guest = ".." }, func(p *Manifest) { p.Series = "../../../../../x" }, func(p *Manifest) { p.Number = MaxChain + 1 }, func(p *Manifest) { p.Number = 0 },
		func(p *Manifest) { p.Images = nil }, func(p *Manifest) { p.Images = append(p.Images, p.Images...) }, func(p *Manifest) { p.Images[0].Disk = "../x" },
		func(p *Manifest) { p.Images[0].Sum = strings.Repeat("../x", 16) }, func(p *Manifest) { p.Images[0].Bytes = -1 }, func(p *Manifest) { p.Images[0].Bytes = 1 << 62 },
	} {
		p := Manifest{"g", strings.Repeat("a", 16), 1, []ManifestImage{{"disk0", 1 << 20, strings.Repeat("b", 64)}}}
		if spoil(&p); (p.Check() == nil) != (i == 0) {
			t.Errorf("%+v: %v", p, p.Check())
		}
	}
}

func TestEqualDisksArrive(t *testing.T) {
	p := post{T: t, from: t.TempDir()}
	p.to = Folders{Dir: p.open(t.TempDir()), Owner: Owner{Guest: "g"}}
	disk := make([]byte, ClusterBytes)
	backup(t, p.from, []string{"g-disk0", "g-disk1"}, [][]byte{disk, disk}, func(s *Set) {
		for _, d := range s.disks {
			d.writer.descriptionJSON = `{"backup":"x"}`
		}
		s.date(time.Now())
	})
	parcel, err := NewManifest(p.open(p.from), "g", 1, encryption.Keys{})
	p.gives(cmp.Or(err, parcel.Check()), "", 0)
	first := parcel.Images[0]
	data, err := os.ReadFile(filepath.Join(p.from, parcel.File(first)))
	// Version 0.3.0 has received the first bytes, under the name that it used.
	p.gives(cmp.Or(err, p.to.Dir.Mkdir(incoming, 0o700), os.WriteFile(p.to.Dir.Name()+"/"+incoming+"/"+first.Sum, data[:100], 0o600)), "", 0)
	d, err := p.to.Expect(t.Context(), parcel)
	p.gives(err, "", 0)
	p.gives(cmp.Or(p.to.Append(d, first.Sum, 100, data[100:]), p.to.Append(d, first.Sum, 0, data)), "", 0)
	p.gives(cmp.Or(p.to.Inspect(t.Context(), d), p.to.Admit(t.Context(), d, 0)), "", 1)
}

// A failover restores the last entry of Held. Backup 3 builds on backup 1, so it is the later one, regardless of the
// sender's clock.
func TestTheNewestCopyIsLastThoughTheSendersClockWasSetBack(t *testing.T) {
	p := post{T: t, from: t.TempDir()}
	p.to = Folders{Dir: p.open(t.TempDir()), Owner: Owner{Guest: "g"}}
	for i, behind := range []time.Duration{0, 24 * time.Hour, 23 * time.Hour} {
		backup(t, p.from, []string{"g-disk0"}, [][]byte{bytes.Repeat([]byte{byte(i + 1)}, ClusterBytes)}, func(s *Set) {
			s.disks[0].writer.descriptionJSON = `{"backup":"x"}`
			s.date(time.Now().Add(-behind))
		})
		parcel, err := NewManifest(p.open(p.from), "g", i+1, encryption.Keys{})
		p.gives(err, "", i)
		p.gives(p.carry(parcel), "", i+1)
	}
	if held, _ := p.to.Held(t.Context()); held[2].Number != 3 {
		t.Errorf("a failover would restore backup %d of 3", held[2].Number)
	}
}

func TestADamagedCopyIsNoBase(t *testing.T) {
	p := post{T: t, from: t.TempDir()}
	p.to = Folders{Dir: p.open(t.TempDir()), Owner: Owner{Guest: "g"}}
	one := p.backUp("one")
	p.gives(p.carry(one), "", 1)
	held, _ := p.to.Held(t.Context())
	image := filepath.Join(p.to.Dir.Name(), held[0].Folder, one.File(one.Images[0]))
	data, err := os.ReadFile(image)
	p.gives(err, "", 1)
	flip(t, image, int64(bytes.Index(data, []byte("oneoneone"))))
	_, err = p.to.Copies(t.Context(), map[string]time.Duration{held[0].Folder: 0})
	p.gives(err, "", 0)
	p.gives(p.carry(p.backUp("two")), "others come first", 0)
	p.gives(p.carry(one), "must take a new full backup", 0)
}
