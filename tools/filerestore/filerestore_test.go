package filerestore

import (
	"archive/tar"
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/iotest"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

func TestAnyNameSurvivesEscaping(t *testing.T) {
	for _, name := range []string{"Müller 診断", "M\xfcller", `a\x2db\`, "a\nb\x1b[2J", "\u202egpj.exe", "\ufffd"} {
		if e := escape(name); unescape(e) != name || textfmt.Text(e) != e {
			t.Errorf("%q becomes %q", name, e)
		}
	}
}

func TestOutputEndsAtItsMarker(t *testing.T) {
	from := bufio.NewReader(iotest.OneByteReader(strings.NewReader("EN E ENEND\nEND\ncut off")))
	for _, want := range []string{"EN E EN", ""} {
		if err := iotest.TestReader(&delimited{from: from, marker: []byte("END\n")}, []byte(want)); err != nil {
			t.Error(err)
		}
	}
	if _, err := io.ReadAll(&delimited{from: from, marker: []byte("END\n")}); err != errExited {
		t.Errorf("without a marker: %v", err)
	}
}

func folderWith(entries ...tar.Header) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range append([]tar.Header{{Typeflag: tar.TypeDir, Name: "top", Mode: 0o777}}, entries...) {
		w.WriteHeader(&h)
	}
	w.Close()
	return &b
}

func TestCopiesStayInTheirFolder(t *testing.T) {
	for _, entries := range [][]tar.Header{
		{{Name: "top/../../outside"}},
		{{Typeflag: tar.TypeSymlink, Name: "top/up", Linkname: "../../internal"}, {Name: "top/up/outside"}},
		{{Typeflag: tar.TypeSymlink, Name: "top/x", Linkname: "../../outside"}, {Name: "top/x"}},
	} {
		dir := t.TempDir()
		Extract(folderWith(entries...), dir+"/copy")
		if _, err := os.Lstat(dir + "/outside"); err == nil {
			t.Errorf("%+v has left the folder", entries)
		}
	}
	if relocate(tar.NewReader(folderWith(tar.Header{Name: "a/../../b"})), "top", func(*tar.Header, io.Reader) error { return nil }) == nil {
		t.Error("an archive may name its parent folder")
	}
}

func TestExtract(t *testing.T) {
	to := t.TempDir() + "/copy"
	_, err := Extract(io.MultiReader(folderWith(), iotest.ErrReader(io.ErrUnexpectedEOF)), to)
	if err == nil || checkFree(to) != nil {
		t.Fatalf("an interrupted copy got its name: %v", err)
	}
	c, err := Extract(folderWith(tar.Header{Name: "top/sudo", Mode: 0o4700}, tar.Header{Typeflag: tar.TypeBlock, Name: "top/sda"},
		tar.Header{Name: "top/" + strings.Repeat("診", 100)}, tar.Header{Typeflag: tar.TypeSymlink, Name: "top/dedup", Linkname: "unsupported reparse tag 0x80000013"}), to)
	if err != nil || c.Files != 1 || len(c.Warnings) != 3 {
		t.Fatalf("%+v, %v", c, err)
	}
	for _, name := range []string{to, to + "/sudo"} {
		if info, _ := os.Stat(name); info.Mode()&^os.ModeDir != 0o700 {
			t.Errorf("%s has mode %v", name, info.Mode())
		}
	}
	if _, err := Destination("/disk0/sudo", to); err == nil {
		t.Error("a file would be overwritten")
	}
}

func archiveOf(content []byte) *bytes.Buffer {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	w.WriteHeader(&tar.Header{Name: "lastlog", Size: int64(len(content))})
	w.Write(content)
	w.Close()
	return &b
}

func TestZerosBecomeHoles(t *testing.T) {
	for _, last := range []byte{0, 1} {
		content := make([]byte, 8*chunkBytes+5)
		content[holeBytes], content[chunkBytes-1], content[chunkBytes], content[len(content)-1] = 1, 2, 3, last
		to := t.TempDir() + "/copy"
		if _, err := Extract(archiveOf(content), to); err != nil {
			t.Fatal(err)
		}
		got, _ := os.ReadFile(to)
		if info, _ := os.Stat(to); !bytes.Equal(got, content) || space.Allocated(info) > chunkBytes {
			t.Errorf("%d bytes were copied into %d", len(got), space.Allocated(info))
		}
		if _, err := Extract(io.LimitReader(archiveOf(content), 512+2*chunkBytes), to+"-cut"); err == nil {
			t.Error("a truncated file was padded")
		}
	}
}

func TestACopyStopsAtTheReserve(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("pollux", dir, "tmpfs", 0, "size=20m"); err != nil {
		t.Skipf("needs root: %v", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	_, err := Extract(archiveOf(bytes.Repeat([]byte{1}, 19<<20)), dir+"/copy")
	if b, _ := space.Of(dir); !errors.Is(err, unix.ENOSPC) || b.FreeBytes+chunkBytes < space.Reserve(b.TotalBytes) || checkFree(dir+"/copy") != nil {
		t.Errorf("%d bytes are free: %v", b.FreeBytes, err)
	}
}
