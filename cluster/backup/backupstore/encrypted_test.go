package backupstore

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/storage/encryption"
)

const patient = "Erika Mustermann, born 1964-08-12"

// rotated returns the keys with a new current one.
func rotated(keys encryption.Keys) encryption.Keys {
	next, _ := encryption.Parse(encryption.NewKey())
	keys.Current = next.Public()[0]
	return keys.With(next)
}

func (p post) ok(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

// backUpWith backs up a disk of the guest ehr. keys are those at the start and at the end.
func (p post) backUpWith(disk []byte, keys ...encryption.Keys) (note string, err error) {
	s, err := Begin(p.open(p.from), []string{"ehr-disk0"})
	p.ok(err)
	defer s.Close()
	now := keys[0]
	if err := s.UseKeys(func() encryption.Keys { return now }); err != nil {
		return "", err
	}
	p.ok(cmp.Or(s.Describe(Description{UUID: patient}), s.Resize(0, int64(len(disk))), s.WriteAt(0, disk, 0)))
	now = keys[len(keys)-1]
	return s.Finish(0)
}

// hides fails if a file below dir has the disk's text, the description or a checksum.
func (p post) hides(dir string, disk []byte) {
	p.Helper()
	sum := sumOf(disk[:ClusterBytes])
	p.ok(filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if b, _ := os.ReadFile(path); bytes.Contains(b, []byte(patient)) || bytes.Contains(b, sum[:]) {
			p.Errorf("%s has plaintext", path)
		}
		return err
	}))
}

func (p post) restores(path string, keys encryption.Keys, want []byte) {
	p.Helper()
	c, err := Open(path, keys)
	p.ok(err)
	defer c.Close()
	if got, err := io.ReadAll(io.NewSectionReader(c, 0, c.Size())); err != nil || !bytes.Equal(got, want) {
		p.Errorf("%s holds other data: %v", path, err)
	}
}

func patientDisk() []byte { return bytes.Repeat([]byte(patient), ClusterBytes)[:5*ClusterBytes+512] }

func TestRestoreWithoutPollux(t *testing.T) {
	p, keys, disk, work := post{T: t, from: t.TempDir()}, rotated(encryption.Keys{}), patientDisk(), t.TempDir()
	for n := range 3 {
		clear(disk[(n+1)*ClusterBytes:][:ClusterBytes+9])
		if note, err := p.backUpWith(disk, keys); err != nil || strings.Contains(note, "full backup") != (n == 0) {
			t.Fatal(note, err)
		}
	}
	p.hides(p.from, disk)
	for _, tool := range []string{"age", "qemu-img"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skip(err) // the rest restores with these tools alone
		}
	}
	manual, err := os.ReadFile("../../../docs/encryption.md")
	p.ok(cmp.Or(err, os.WriteFile(work+"/recovery.key", []byte(keys.Secret(keys.Current)), 0o600)))
	script := regexp.MustCompile(`(?s)## Restore without Pollux.*?\n\n(    .*?)\n\n`).FindSubmatch(manual)[1]
	sh := exec.Command("sh", "-c", strings.ReplaceAll(string(script), "/backup/2026-12", p.from))
	sh.Dir = work
	out, err := sh.CombinedOutput()
	if got, _ := os.ReadFile(work + "/disk0.raw"); err != nil || !bytes.Equal(got, disk) || !bytes.Equal(throughQEMU(t, work+"/ehr-disk0.3.qcow2"), disk) {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestAChainHasOneKey(t *testing.T) {
	p, disk, none := post{T: t, from: t.TempDir()}, patientDisk(), encryption.Keys{}
	first := rotated(none)
	second := rotated(first)
	want := func(text string, keys ...encryption.Keys) {
		t.Helper()
		if got := fmt.Sprint(p.backUpWith(disk, keys...)); !strings.Contains(got, text) {
			t.Errorf("%s, want %s", got, text)
		}
	}
	want("1.qcow2: 1 MiB, full", none)
	want("enabled during the backup", none, first)
	want("2.qcow2.age: 1 MiB, full", first)
	want("3.qcow2.age: 0 MiB that differ", first, second)
	want("4.qcow2.age: 1 MiB, full", second)
	want(second.Current.ID()+" is missing", first)
	want("would not be encrypted", none.With(second))
	for _, name := range []string{"1.qcow2", "3.qcow2.age", "4.qcow2.age"} {
		p.restores(p.from+"/ehr-disk0."+name, second, disk)
	}
}

func TestAMissingKeyIsNoDamage(t *testing.T) {
	p, keys := post{T: t}, rotated(encryption.Keys{})
	f := Folders{Dir: p.open(t.TempDir()), Owner: Owner{Guest: "ehr"}, Keys: rotated(encryption.Keys{})}
	name, err := f.Add(nil, "day")
	p.ok(err)
	p.from = filepath.Join(f.Dir.Name(), name)
	_, err = p.backUpWith(patientDisk(), keys)
	p.ok(err)
	if all, err := f.List(t.Context()); err != nil || !all[0].Locked || all[0].Damaged || all[0].Backups != 0 {
		t.Errorf("%+v, %v", all, err)
	}
	if all, err := f.Copies(t.Context(), nil); err != nil || !strings.Contains(all[0].Problem(), "is locked") {
		t.Errorf("%+v, %v", all, err)
	}
	for series, want := range map[string]error{"day": ErrLocked, "next": nil} {
		if _, err := f.Expect(t.Context(), Manifest{Guest: "ehr", Series: series, Number: 2}); !errors.Is(err, want) {
			t.Errorf("a site copy for chain %s: %v", series, err)
		}
	}
	for i, err := range []error{f.Verify(t.Context(), name), f.Remove(name)} {
		if encryption.Missing(err) == "" || errors.Is(err, ErrDamaged) {
			t.Errorf("step %d: %v", i, err)
		}
	}
	points, err := Verify(t.Context(), p.open(p.from), p.from, "ehr", 0, nil, f.Keys)
	if files, _ := os.ReadDir(p.from); err != nil || len(files) != 2 || points[0].Damage != "" || points[0].MissingKey != keys.Current.ID() {
		t.Errorf("%v, %+v, %v", files, points, err)
	}

	// Damage anywhere is found, even in clusters that only age reads.
	image := p.from + "/ehr-disk0.1.qcow2.age"
	info, err := os.Stat(image)
	p.ok(err)
	for at := int64(40); at < info.Size(); at += ClusterBytes / 2 {
		flip(t, image, at)
		if all, err := Check(t.Context(), image, nil, keys); err != nil || !strings.Contains(all[0].Error, "damaged") || all[0].MissingKey != "" {
			t.Errorf("byte %d: %+v, %v", at, all, err)
		}
		flip(t, image, at)
	}
	f.Keys = keys
	p.ok(cmp.Or(f.Verify(t.Context(), name), f.Remove(name)))
}

// After each request the receiver restarts with a torn record and another key.
func TestAnEncryptedCopyResumes(t *testing.T) {
	p, north, disk := post{T: t, from: t.TempDir()}, rotated(encryption.Keys{}), patientDisk()
	p.to = Folders{Dir: p.open(t.TempDir()), Owner: Owner{Guest: "ehr"}}
	for number := 1; number <= 2; number++ {
		disk[3*ClusterBytes]++
		_, err := p.backUpWith(disk, north)
		p.ok(err)
		parcel, err := NewManifest(p.open(p.from), "ehr", number, north)
		p.ok(err)
		var d *Transfer
		for piece, at := parcel.Images[0], int64(0); at < piece.Bytes; at = d.Have[0] {
			p.to.Keys = rotated(p.to.Keys)
			d, err = p.to.Expect(t.Context(), parcel)
			data := make([]byte, min(at+50_001, piece.Bytes-at))
			p.ok(cmp.Or(err, parcel.ReadImage(p.open(p.from), piece, data, at, north), p.to.Append(d, piece.Sum, at, data)))
			spool, err := os.ReadFile(p.to.Dir.Name() + "/" + p.to.incomingFile(piece))
			p.ok(cmp.Or(err, os.WriteFile(p.to.Dir.Name()+"/"+p.to.incomingFile(piece), append(spool, "torn"...), 0o600)))
			p.hides(p.to.Dir.Name(), disk)
		}
		p.ok(p.to.Inspect(t.Context(), d))
		if d, err = p.to.Expect(t.Context(), parcel); err != nil || d.Missing() != 0 {
			t.Fatalf("%+v, %v", d, err)
		}
		p.gives(cmp.Or(p.to.Inspect(t.Context(), d), p.to.Admit(t.Context(), d, 0)), "", number)
		p.hides(p.to.Dir.Name(), disk)
		p.restores(filepath.Join(p.to.Dir.Name(), d.folder, parcel.File(parcel.Images[0])+encryptedSuffix), p.to.Keys, disk)
	}
}
