package diskimage

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// tableOf makes the beginning of a disk with a GPT, whose second entry is an EFI partition.
func tableOf(sector int, first, last uint64) []byte {
	b := make([]byte, 4*sector)
	copy(b[sector:], "EFI PART")
	le.PutUint64(b[sector+72:], 2)
	le.PutUint32(b[sector+80:], 128)
	le.PutUint32(b[sector+84:], 128)
	e := b[2*sector+128:]
	copy(e, efiPartition)
	le.PutUint64(e[32:], first)
	le.PutUint64(e[40:], last)
	return b
}

func TestPartitions(t *testing.T) {
	mbr := make([]byte, SectorBytes)
	copy(mbr[446+32:], []byte{0x80, 0, 0, 0, 0x42, 0, 0, 0, 0, 8, 0, 0, 3, 0, 0, 0})
	copy(mbr[510:], "\x55\xaa")
	for name, c := range map[string]struct {
		disk []byte
		want []Partition
	}{
		"GPT":           {tableOf(512, 2048, 2050), []Partition{{2, 1 << 20, 1536, ForEFI}}},
		"large sectors": {tableOf(4096, 256, 258), []Partition{{2, 1 << 20, 3 * 4096, ForEFI}}},
		"backwards":     {tableOf(512, 2048, 1), []Partition{{2, 1 << 20, 0, ForEFI}}},
		"endless":       {tableOf(4096, 0, 1<<64-1), []Partition{{2, 0, 1<<60 + 4096, ForEFI}}},
		"MBR":           {mbr, []Partition{{3, 1 << 20, 1536, ForDynamics}}},
		"cut off":       {mbr[:500], nil},
	} {
		if got, err := Partitions(bytes.NewReader(c.disk)); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v", name, got, err)
		}
	}
}

// A device has no note, and can't be put back as it was.
func TestAChangedDevice(t *testing.T) {
	data := bytes.Repeat([]byte("disk"), 1024)
	volume := device(t, 1<<20)
	p, err := Prepare(t.Context(), file(t, "image", data), volume, Options{Replace: true})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if got, err := io.ReadAll(p.Disk()); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes, or others, have been read: %v", len(got), err)
	}
	if errText := p.Abandon(io.EOF).Error(); !strings.Contains(errText, volume+" contains the unmodified disk") {
		t.Error(errText)
	}
	err = p.Change(func(w io.WriterAt) error {
		_, err := w.WriteAt([]byte("DISK"), 0)
		return err
	})
	_, errCommit := p.Commit()
	if got, _ := os.ReadFile(volume); err != nil || errCommit != nil || !bytes.HasPrefix(got, []byte("DISKdisk")) {
		t.Errorf("it is not changed: %v, %v", err, errCommit)
	}
}

// A change that breaks off leaves half a disk, which no later import may take for the image's.
func TestAChangedDiskIsReadAnew(t *testing.T) {
	dir, data := t.TempDir(), bytes.Repeat([]byte("disk"), 1024)
	image, path := filepath.Join(dir, "image"), filepath.Join(dir, "disk0.raw")
	if err := os.WriteFile(image, data, 0o600); err != nil {
		t.Fatal(err)
	}
	p, err := Prepare(t.Context(), image, path, Options{})
	if err != nil || !p.Resumable() {
		t.Fatal(err)
	}
	broken := errors.New("no room")
	if err := p.Change(func(w io.WriterAt) error {
		if _, err := os.Stat(filepath.Join(workFolder(path), progressName)); err == nil {
			t.Error("after a crash, the note would speak of this disk")
		}
		_, err := w.WriteAt([]byte("half"), 0)
		return errors.Join(err, broken)
	}); !errors.Is(err, broken) || p.Resumable() {
		t.Errorf("it stays: %v", err)
	}
	p.Close()
	_, err = Import(t.Context(), image, path, Options{})
	if got, _ := os.ReadFile(path); err != nil || !bytes.Equal(got, data) {
		t.Errorf("the disk differs: %v", err)
	}
}
