package diskimage

import (
	"archive/tar"
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

func gzipped(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	if err := errors.Join(second(w.Write(b)), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func zstdPacked(t *testing.T, b []byte) []byte {
	t.Helper()
	w, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return w.EncodeAll(b, nil)
}

func xzPacked(t *testing.T, b []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := xz.NewWriter(&out)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(second(w.Write(b)), w.Close()); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// bzip2Of100 is 100 bytes of 'A' as bzip2 packs them: Go only unpacks.
const bzip2Of100 = "BZh91AY&SY\"Lm\x81\x00\x00\x00\x05\x00 \x00@\x00 \x00!\x00\x82\x83\x17rE8P\x90\"Lm\x81"

// file writes a file of the test's.
func file(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestPackedImagesAreUnpacked(t *testing.T) {
	want := disk(t, filepath.Join(t.TempDir(), "raw"))
	half := len(want) / 2
	fixed := append(bytes.Clone(want), vhdFooter("vbox", vhdFixedDisk, int64(len(want)))...)
	for name, packed := range map[string][]byte{
		"disk.raw.gz":         gzipped(t, want),
		"disk.img":            gzipped(t, want), // whatever its name
		"members.gz":          append(gzipped(t, want[:half]), gzipped(t, want[half:])...),
		"padded.gz":           append(gzipped(t, want), make([]byte, 1000)...),
		"disk.raw.zst":        zstdPacked(t, want),
		"frames.zst":          append(zstdPacked(t, want[:half]), zstdPacked(t, want[half:])...),
		"disk.raw.xz":         xzPacked(t, want),
		"streams.xz":          append(xzPacked(t, want[:half]), xzPacked(t, want[half:])...),
		"disk.vhd.gz (fixed)": gzipped(t, fixed),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			image, back := file(t, name, packed), filepath.Join(t.TempDir(), "back")
			i, err := Identify(t.Context(), image, "")
			if err != nil || i.SizeBytes != uint64(len(want)) || len(i.Notes) == 0 || !strings.Contains(i.Notes[0], "compressed with") {
				t.Errorf("Identify: %+v %v", i, err)
			}
			if i, err = Import(t.Context(), image, back, Options{}); err != nil {
				t.Fatal(err)
			}
			if got, err := os.ReadFile(back); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%d bytes came out, not the same: %v", len(got), err)
			}
			if i.ActualBytes > 1<<20 {
				t.Errorf("zeros take space: %d bytes", i.ActualBytes)
			}
			// Half of it is never taken for the whole.
			cut := file(t, name, packed[:len(packed)/2])
			if _, err := Import(t.Context(), cut, back+"2", Options{}); !errors.Is(err, ErrDamaged) && name != "padded.gz" {
				t.Errorf("half of it: %v", err)
			}
			nothingLeft(t, filepath.Dir(back))
		})
	}
}

// A small packed image can hold more than there is space for. That is detected before it has filled the file system.
func TestAPackedImageThatDoesNotFit(t *testing.T) {
	pattern := bytes.Repeat([]byte("pattern "), 1<<20) // 8 MiB, which are 16 KiB when packed
	noise := make([]byte, 8<<20)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for name, c := range map[string]struct {
		content []byte
		free    int64
		fits    bool
	}{
		"dense":                 {pattern, 6 << 20, false},
		"dense, and it fits":    {pattern, 9 << 20, true},
		"zeros take no space":   {append(bytes.Clone(pattern[:2<<20]), make([]byte, 8<<20)...), 3 << 20, true},
		"dense behind ordinary": {append(bytes.Clone(noise[:4<<20]), pattern...), 9 << 20, false},
		"too large from afar":   {noise, 6 << 20, false},
	} {
		image, back := file(t, "disk.raw.gz", gzipped(t, c.content)), filepath.Join(t.TempDir(), "back")
		most := int64(0)
		o := Options{piece: 1 << 20, freeSpace: func(dir string) (int64, int64, error) {
			st, err := os.Stat(filepath.Join(dir, diskName))
			if err != nil {
				return 0, 0, err
			}
			written := int64(blocksOf(st))
			most = max(most, written)
			return c.free - written, 12 << 20, nil
		}}
		if _, err := Import(t.Context(), image, back, o); c.fits && err != nil || !c.fits && !errors.Is(err, ErrNoSpace) {
			t.Errorf("%s: %v", name, err)
		}
		if !c.fits && most > c.free {
			t.Errorf("%s: %d bytes were written, and there was space for %d", name, most, c.free)
		}
		nothingLeft(t, filepath.Dir(back))
	}
}

func TestBzip2IsUnpacked(t *testing.T) {
	back := filepath.Join(t.TempDir(), "back")
	if _, err := Import(t.Context(), file(t, "x.bz2", []byte(bzip2Of100)), back, Options{}); err != nil {
		t.Fatal(err)
	}
	// It becomes one sector.
	if got, err := os.ReadFile(back); err != nil || len(got) != SectorBytes || string(got[:100]) != strings.Repeat("A", 100) {
		t.Errorf("%d bytes: %v", len(got), err)
	}
}

// A raw disk whose guest has written the beginning of a packed file stays raw, unless its file name marks it as packed.
func TestRawMeansRaw(t *testing.T) {
	packed := gzipped(t, make([]byte, 100_000))
	back := filepath.Join(t.TempDir(), "back")
	if i, err := Import(t.Context(), file(t, "disk.raw", packed), back, Options{Format: Raw}); err != nil || i.SizeBytes != SectorBytes {
		t.Errorf("%+v %v", i, err)
	}
	if i, err := Import(t.Context(), file(t, "disk.raw.gz", packed), back, Options{Format: Raw, Replace: true}); err != nil || i.SizeBytes != 100_352 {
		t.Errorf("%+v %v", i, err)
	}
}

func TestAnImageWithinAPackedFile(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	want := disk(t, raw)
	written(t, raw, image, []string{"-O", "qcow2"})
	b, err := os.ReadFile(image)
	if err != nil {
		t.Fatal(err)
	}
	packed, back := file(t, "disk.qcow2.xz", xzPacked(t, b)), filepath.Join(dir, "back")
	if i, err := Identify(t.Context(), packed, ""); err != nil || i.Format != QCOW2 || i.SizeBytes != uint64(len(want)) {
		t.Errorf("Identify: %+v %v", i, err)
	}
	if _, err := Import(t.Context(), packed, back, Options{}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(back); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes came out, not the same: %v", len(got), err)
	}
	nothingLeft(t, dir)
}

func TestWhatIsNoDiskIsRefused(t *testing.T) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: "disk.raw", Mode: 0o600, Size: 4096}), second(w.Write(make([]byte, 4096))), w.Close()); err != nil {
		t.Fatal(err)
	}
	page := []byte("\n<!DOCTYPE html><html><body>404 Not Found</body></html>")
	for name, c := range map[string]struct {
		content []byte
		text    string
	}{
		"disk.zip":                 {append([]byte("PK\x03\x04"), make([]byte, 4096)...), "zip"},
		"backup.vma":               {append([]byte("VMA\x00\x00\x00\x00\x01"), make([]byte, 4096)...), "Proxmox"},
		"ehr-000001-sesparse.vmdk": {append([]byte("\xbe\xba\xfe\xca\x00\x00\x00\x00"), make([]byte, 4096)...), "snapshot"},
		"ehr-000001-delta.vmdk":    {append([]byte("COWD\x01"), make([]byte, 4096)...), "snapshot"},
		"disk.qcow2":               {page, "web page"},
		"ehr.ovf":                  {[]byte("<?xml version=\"1.0\"?><Envelope/>"), "pollux guest import"},
		"ehr.xml":                  {[]byte("<domain type='kvm'>"), "pollux guest import"},
		"ehr.vmx":                  {[]byte(".encoding = \"UTF-8\"\nconfig.version = \"8\"\n"), "the disks that it lists"},
		"disk.raw.tar.gz":          {gzipped(t, archive.Bytes()), "tar xf"},
		"backup.vma.zst":           {zstdPacked(t, append([]byte("VMA\x00\x00\x00\x00\x01"), make([]byte, 4096)...)), "Proxmox"},
		"page.gz":                  {gzipped(t, page), "web page"},
		"twice.gz":                 {gzipped(t, gzipped(t, make([]byte, 4096))), "compressed again with gzip"},
		"disk.tar":                 {archive.Bytes(), "the archive has no .ovf"},
		"empty":                    {nil, "empty"},
		"records.vhd":              {make([]byte, 1<<20), "footer"},
	} {
		back := filepath.Join(t.TempDir(), "back")
		if _, err := Import(t.Context(), file(t, name, c.content), back, Options{}); err == nil || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: error %v, want one that contains %q", name, err, c.text)
		}
		nothingLeft(t, filepath.Dir(back))
	}
}

// nothingLeft checks for files that an import should have removed.
func nothingLeft(t *testing.T, dir string) {
	t.Helper()
	if left, err := filepath.Glob(filepath.Join(dir, ".*")); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
}

// vhdFooter is the last sector of a VHD made by the given creator.
func vhdFooter(creator string, kind uint32, size int64) []byte {
	b := make([]byte, SectorBytes)
	copy(b, vhdCookie)
	be.PutUint32(b[8:], 2)
	be.PutUint32(b[12:], 1<<16)
	be.PutUint64(b[16:], 1<<64-1) // of a fixed disk: nothing follows
	copy(b[28:], creator)
	be.PutUint64(b[40:], uint64(size))
	be.PutUint64(b[48:], uint64(size))
	// Cylinders, heads and sectors, which give a disk that is smaller.
	be.PutUint16(b[56:], uint16(size/SectorBytes/(4*17)))
	b[58], b[59] = 4, 17
	be.PutUint32(b[60:], kind)
	sum := uint32(0)
	for _, v := range b {
		sum += uint32(v)
	}
	be.PutUint32(b[64:], ^sum)
	return b
}
