package diskimage

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// What a description names is found as it lies beside it, however it got there.
func TestFind(t *testing.T) {
	for reference, name := range map[string]string{
		"records disk.vmdk":     "records disk.vmdk",
		"records%20disk.vmdk":   "records disk.vmdk",
		"100%.vmdk":             "100%.vmdk",
		"disks/a.vmdk":          "disks/a.vmdk",
		"disks/b.vmdk":          "b.vmdk", // copied without its folder
		`disks\c.vmdk`:          "disks/c.vmdk",
		"/vmfs/volumes/d.vmdk":  "d.vmdk",
		"file:///home/e%20.img": "e .img",
		"Records.VMDK":          "records.vmdk",
		"ü.vmdk":                "u\u0308.vmdk",
		"f.vmdk":                "f.vmdk.gz",
	} {
		folder := t.TempDir()
		want := filepath.Join(folder, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(want), 0o700), os.WriteFile(want, []byte("x"), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got, err := Find(folder, reference); err != nil || got != want {
			t.Errorf("%s: %q %v, not %q", reference, got, err, want)
		}
		if got, err := Find(folder, "other.vmdk"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a file that is not there: %q %v", got, err)
		}
	}
}

// A file in pieces is found and read by the name of the whole, and so is one that was packed before it was split.
func TestPieces(t *testing.T) {
	folder := t.TempDir()
	want := bytes.Repeat([]byte("0123456789abcdef"), 1000)
	for name, content := range map[string][]byte{"a.img": want, "b.img": gzipped(t, want)} {
		split(t, filepath.Join(folder, name), content, len(content)/3)
		path, err := Find(folder, name)
		if err != nil || path != filepath.Join(folder, name) {
			t.Fatalf("%s is found as %q: %v", name, path, err)
		}
		if i, err := Identify(t.Context(), path, ""); err != nil || i.SizeBytes != uint64(len(want)) {
			t.Errorf("Identify %s: %+v %v", name, i, err)
		}
		back := filepath.Join(t.TempDir(), "back")
		for _, image := range []string{path, path + firstPiece} {
			if _, err := Import(t.Context(), image, back, Options{Replace: true}); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(back); err != nil || !bytes.HasPrefix(got, want) {
				t.Errorf("%s: %d bytes came out, not the same: %v", image, len(got), err)
			}
		}
		nothingLeft(t, filepath.Dir(back))
		if err := os.Remove(pieceName(path, 1)); err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), path, back, Options{Replace: true}); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s without its second piece: %v", name, err)
		}
	}
}

// split writes content in pieces of n bytes.
func split(t *testing.T, path string, content []byte, n int) {
	t.Helper()
	for i := 0; len(content) > 0; i++ {
		part := content[:min(n, len(content))]
		if content = content[len(part):]; os.WriteFile(pieceName(path, i), part, 0o600) != nil {
			t.Fatal("a piece can't be written")
		}
	}
}

// An image in pieces whose format only qemu-img knows is put together first.
func TestAnImageInPieces(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image, back := filepath.Join(dir, "raw"), filepath.Join(dir, "image"), filepath.Join(dir, "back")
	want := disk(t, raw)
	written(t, raw, image, []string{"-O", "vmdk", "-o", "subformat=streamOptimized"})
	b := readFile(t, image)
	split(t, filepath.Join(dir, "records.vmdk"), b, len(b)/2+1)
	if i, err := Identify(t.Context(), filepath.Join(dir, "records.vmdk"), ""); err != nil || i.Format != VMDK || i.SizeBytes != uint64(len(want)) {
		t.Errorf("Identify: %+v %v", i, err)
	}
	if _, err := Import(t.Context(), filepath.Join(dir, "records.vmdk"), back, Options{}); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(readFile(t, back), want) {
		t.Error("the disk differs")
	}
	// Numbered files that are an image each are no pieces: the last one is the disk.
	if err := errors.Join(os.WriteFile(pieceName(filepath.Join(dir, "records.vmdk"), 0), b[:1000], 0o600), os.WriteFile(pieceName(filepath.Join(dir, "records.vmdk"), 1), b, 0o600)); err != nil {
		t.Fatal(err)
	}
	ova := archived(t, entry{"m.ovf", described(int64(len(want)), "records.vmdk")}, entry{"records.vmdk.000000000", b[:1000]}, entry{"records.vmdk.000000001", b})
	for _, path := range []string{filepath.Join(dir, "records.vmdk"), ova} {
		if _, err := Import(t.Context(), path, back, Options{Replace: true}); err != nil || !bytes.Equal(readFile(t, back), want) {
			t.Errorf("%s: the disk differs: %v", path, err)
		}
	}
}
