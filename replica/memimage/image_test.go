package memimage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"

	"github.com/pollux-ha/pollux/vmm/memory"
)

const testBytes = 1024 * memory.PageSize

var header = Header{
	Identity: Identity{Guest: "ehr", Term: 7, MemoryBytes: testBytes, Disks: []string{"as it was"}},
	Stood:    time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), State: []byte("vCPUs and devices"),
}

func goOn(uint64) error { return nil }

// used is a memory with noise in some ranges of pages, and a page that was written with zeros.
func used(t testing.TB, ranges ...[2]int) *memory.RAM {
	ram, err := memory.New(testBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ram.Close() })
	noise := rand.NewChaCha8([32]byte{})
	for _, r := range ranges {
		_, _ = noise.Read(ram.Bytes()[r[0]*memory.PageSize : r[1]*memory.PageSize])
	}
	clear(ram.Page(20))
	return ram
}

func image(t testing.TB, ram *memory.RAM) []byte {
	var b bytes.Buffer
	if err := Write(&b, header, ram, goOn); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestWhatIsWrittenIsRead(t *testing.T) {
	ram, path := used(t, [2]int{0, 1}, [2]int{10, 610}, [2]int{1023, 1024}), filepath.Join(t.TempDir(), "image")
	size, err := WriteFile(path, "", header, ram, goOn)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(path); err != nil || info.Size() != size || info.Mode().Perm() != 0o600 || size > 602*memory.PageSize {
		t.Fatalf("%d bytes are reported, and the file is %+v, %v", size, info, err)
	}
	b, _ := os.ReadFile(path)
	got := make([]byte, testBytes)
	h, err := Read(bytes.NewReader(b), header.Identity, got, goOn)
	if err != nil || !bytes.Equal(got, ram.Bytes()) || !bytes.Equal(h.State, header.State) || !h.Stood.Equal(header.Stood) {
		t.Fatalf("%+v, %v; the memory is the same: %t", h, err, bytes.Equal(got, ram.Bytes()))
	}
}

func TestWhatIsGivenUpLeavesNoFile(t *testing.T) {
	dir, enough := t.TempDir(), errors.New("enough")
	_, err := WriteFile(filepath.Join(dir, "image"), "", header, used(t, [2]int{0, 600}), func(uint64) error { return enough })
	if left, _ := os.ReadDir(dir); !errors.Is(err, enough) || len(left) > 0 {
		t.Errorf("%v, and %v are left", err, left)
	}
}

func TestEveryCutAndEveryWrongByteIsNoticed(t *testing.T) {
	ram := used(t)
	copy(ram.Page(3), "a secret")
	whole, got := image(t, ram), make([]byte, testBytes)
	unusable := func(what string, at int, b []byte) {
		t.Helper()
		clear(got[:4*memory.PageSize])
		// A compressed block can encode the same data in different bytes.
		if _, err := Read(bytes.NewReader(b), header.Identity, got, goOn); !errors.Is(err, ErrUnusable) && (err != nil || what != "wrong" || !bytes.Equal(got, ram.Bytes())) {
			t.Fatalf("%s at byte %d of %d: %v", what, at, len(whole), err)
		}
	}
	for at := range whole {
		unusable("cut", at, whole[:at])
		wrong := bytes.Clone(whole)
		wrong[at] ^= 0x10
		unusable("wrong", at, wrong)
	}
	unusable("longer", len(whole), append(bytes.Clone(whole), whole[len(magic)+4:]...))
}

// Each block of the stream has a checksum of its own, so only that of the whole shows two that are exchanged.
func TestExchangedBlocksAreNoticed(t *testing.T) {
	ram := used(t, [2]int{21, 1024})
	whole := image(t, ram)
	a, b := bytes.Index(whole, ram.Page(300)[:64]), bytes.Index(whole, ram.Page(600)[:64])
	if a < 0 || b < 0 {
		t.Fatal("noise was compressed")
	}
	var blocks [][]byte
	for rest := whole[len(magic)+4:]; len(rest) > 0; {
		n := 4 + int(le.Uint32(rest)>>8)
		blocks, rest = append(blocks, rest[:n]), rest[n:]
	}
	blocks[2], blocks[3] = blocks[3], blocks[2]
	wrong := append(bytes.Clone(whole[:len(magic)+4]), bytes.Join(blocks, nil)...)
	if _, err := Read(bytes.NewReader(wrong), header.Identity, make([]byte, testBytes), goOn); !errors.Is(err, ErrUnusable) {
		t.Errorf("%v", err)
	}
}

func TestOnlyItsOwnPointInTimeIsResumed(t *testing.T) {
	whole := image(t, used(t))
	for wantText, change := range map[string]func(*Identity){
		`guest "ehr" in term 7`: func(m *Identity) { m.Term = 9 },
		`guest "ehr"`:           func(m *Identity) { m.Guest = "pacs" },
		"4194304 bytes":         func(m *Identity) { m.MemoryBytes *= 2 },
		"1 disks":               func(m *Identity) { m.Disks = nil },
		"disk 0 was changed":    func(m *Identity) { m.Disks = []string{"imported"} },
	} {
		want := header.Identity
		change(&want)
		if _, err := Read(bytes.NewReader(whole), want, make([]byte, testBytes), goOn); !errors.Is(err, ErrUnusable) || !strings.Contains(err.Error(), wantText) {
			t.Errorf("%s: %v", wantText, err)
		}
	}
	whole[len(magic)]++
	if _, err := Read(bytes.NewReader(whole), header.Identity, nil, goOn); err == nil || errors.Is(err, ErrUnusable) {
		t.Errorf("the image of the next version is of use to that one: %v", err)
	}
}

func TestTheImageOfASnapshotFitsItsRestoredDisksAlone(t *testing.T) {
	h := header
	h.Term, h.Disks = 0, []string{"", "read-only"}
	var whole bytes.Buffer
	if err := Write(&whole, h, used(t), goOn); err != nil {
		t.Fatal(err)
	}
	for wantText, disks := range map[string][]string{"<nil>": {"restored", "read-only"}, "disk 0 was changed": {"imported", "read-only"}, "disk 1 was changed": {"restored", "another"}} {
		now := header.Identity
		now.Disks = disks
		if _, err := Read(bytes.NewReader(whole.Bytes()), now.AsSnapshot([]string{"restored", ""}), make([]byte, testBytes), goOn); !strings.Contains(fmt.Sprint(err), wantText) {
			t.Errorf("%v: %v", disks, err)
		}
	}
}

func TestTimeNeverGoesBack(t *testing.T) {
	if later, earlier := header.Pause(header.Stood.Add(time.Hour)), header.Pause(header.Stood.Add(-time.Hour)); later != time.Hour || earlier != 0 {
		t.Errorf("%v and %v", later, earlier)
	}
}

// FuzzRead takes its input as a file, and as the content of a stream whose blocks have the right checksums.
func FuzzRead(f *testing.F) {
	ram := used(f)
	copy(ram.Page(3), "a secret")
	whole := image(f, ram)
	content, err := io.ReadAll(s2.NewReader(bytes.NewReader(whole[len(magic)+4:])))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(whole)
	f.Add(content)
	got := make([]byte, testBytes)
	f.Fuzz(func(t *testing.T, b []byte) {
		packed := bytes.NewBuffer(bytes.Clone(whole[:len(magic)+4]))
		w := s2.NewWriter(packed, s2.WriterConcurrency(1), s2.WriterBlockSize(4<<10))
		if _, err := w.Write(b); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		for _, file := range [][]byte{b, packed.Bytes()} {
			if h, err := Read(bytes.NewReader(file), header.Identity, got, goOn); err == nil && !bytes.Equal(h.State, header.State) {
				t.Fatalf("another image has the right checksum: %+v", h)
			}
		}
	})
}
