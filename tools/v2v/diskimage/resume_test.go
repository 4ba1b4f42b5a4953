package diskimage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// full makes a disk with data in each MiB.
func full(t *testing.T, path string) []byte {
	t.Helper()
	b := disk(t, path)
	for at := 0; at < len(b); at += 1 << 20 {
		copy(b[at+4096:], path)
	}
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return b
}

// breakOff begins an import and ends it when half is read.
func breakOff(t *testing.T, image, target string, o Options) error {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	o.Progress = func(done, total int64) {
		if done >= total/2 {
			cancel()
		}
	}
	_, err := Import(ctx, image, target, o)
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("an import that was ended: %v", err)
	}
	if _, err := os.Stat(target); err == nil {
		t.Error("half a disk has the name of a whole one")
	}
	return err
}

func TestAnImportGoesOn(t *testing.T) {
	needTool(t)
	o := Options{piece: 1 << 20}
	for _, form := range []string{"raw", "qcow2"} {
		t.Run(form, func(t *testing.T) {
			dir := t.TempDir()
			raw, image, target := filepath.Join(dir, "raw"), filepath.Join(dir, "image"), filepath.Join(dir, "target")
			want := full(t, raw)
			written(t, raw, image, []string{"-O", form})
			if err := breakOff(t, image, target, o); !strings.Contains(err.Error(), "to resume") {
				t.Errorf("the error does not explain how to resume: %v", err)
			}
			first := int64(-1)
			o := o
			o.Progress = func(done, total int64) {
				if first < 0 {
					first = done
				}
			}
			if _, err := Import(t.Context(), image, target, o); err != nil {
				t.Fatal(err)
			}
			if first <= 0 {
				t.Error("it began anew")
			}
			if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, want) {
				t.Errorf("two halves make another disk: %v", err)
			}
			nothingLeft(t, dir)
		})
	}
}

// However early an import is cancelled, there is no disk: above all no empty one.
func TestAnImportThatIsEndedAtOnce(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, target := filepath.Join(dir, "raw"), filepath.Join(dir, "target")
	want := full(t, raw)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for i, form := range forms {
		image := filepath.Join(dir, fmt.Sprint("image", i))
		written(t, raw, image, form.args)
		if _, err := Import(ctx, image, target, Options{}); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", form.name, err)
		}
	}
	for _, image := range []string{raw, file(t, "packed", gzipped(t, want))} {
		if _, err := Import(ctx, image, target, Options{}); !errors.Is(err, context.Canceled) {
			t.Errorf("%s: %v", filepath.Base(image), err)
		}
	}
	if _, err := os.Stat(target); err == nil {
		t.Error("there is a disk")
	}
	nothingLeft(t, dir)
}

// What was copied of another image, or of this one before it changed, is no half of this disk.
func TestAnImportBeginsAnewWhenTheImageChanged(t *testing.T) {
	dir := t.TempDir()
	image, target := filepath.Join(dir, "image"), filepath.Join(dir, "target")
	want := full(t, image)
	o := Options{piece: 1 << 20}
	breakOff(t, image, target, o)
	copy(want[5000:], "changed")
	if err := os.WriteFile(image, want, 0o600); err != nil {
		t.Fatal(err)
	}
	// The clock of some file systems is coarse.
	if err := os.Chtimes(image, time.Time{}, time.Now().Add(time.Second)); err != nil {
		t.Fatal(err)
	}
	if i, err := Import(t.Context(), image, target, o); err != nil || len(i.Notes) != 1 || !strings.Contains(i.Notes[0], "has changed") {
		t.Errorf("%+v %v", i, err)
	}
	if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the disk is a mixture: %v", err)
	}
	nothingLeft(t, dir)
}

// A machine's disks get their names together.
func TestPreparedDisksWaitForOneAnother(t *testing.T) {
	dir := t.TempDir()
	image, target := filepath.Join(dir, "image"), filepath.Join(dir, "target")
	want := full(t, image)
	o := Options{piece: 1 << 20}
	p, err := Prepare(t.Context(), image, target, o)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(target); err == nil {
		t.Error("it has its name already")
	}
	if _, err := Prepare(t.Context(), image, target, o); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("two at once: %v", err)
	}
	p.Close()
	read := int64(0)
	o.Progress = func(done, total int64) { read = total - done }
	if p, err = Prepare(t.Context(), image, target, o); err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	if read != 0 {
		t.Errorf("%d bytes were read again", read)
	}
	if i, err := p.Commit(); err != nil || i.SizeBytes != uint64(len(want)) {
		t.Errorf("%+v %v", i, err)
	}
	if got, err := os.ReadFile(target); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the disk differs: %v", err)
	}
	nothingLeft(t, dir)
}

// device makes a block device of a file.
func device(t *testing.T, size int) string {
	t.Helper()
	path := file(t, "volume", bytes.Repeat([]byte{0xee}, size))
	out, err := exec.Command("losetup", "--find", "--show", path).Output()
	if err != nil {
		t.Skipf("needs a loop device: %v", err)
	}
	name := strings.TrimSpace(string(out))
	t.Cleanup(func() {
		if out, err := exec.Command("losetup", "--detach", name).CombinedOutput(); err != nil {
			t.Errorf("losetup --detach %s: %v %s", name, err, out)
		}
	})
	return name
}

func TestADeviceIsWrittenAndNotReplaced(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	want := full(t, raw)
	written(t, raw, image, []string{"-O", "qcow2"})
	volume := device(t, len(want)+1<<20)
	link := filepath.Join(dir, "disk0.raw")
	if err := os.Symlink(volume, link); err != nil {
		t.Fatal(err)
	}
	for _, from := range []string{raw, image} {
		if _, err := Import(t.Context(), from, link, Options{}); err == nil || !strings.Contains(err.Error(), "--force") {
			t.Errorf("without --force: %v", err)
		}
		// An import that ends in the middle leaves nothing that a machine would start from.
		ctx, cancel := context.WithCancel(t.Context())
		_, err := Import(ctx, from, link, Options{Replace: true, piece: 1 << 20, Progress: func(done, total int64) {
			if done > total/2 {
				cancel()
			}
		}})
		cancel()
		if !errors.Is(err, context.Canceled) {
			t.Errorf("an import that was ended: %v", err)
		}
		if head := begin(t, volume, headBytes); !bytes.Equal(head, make([]byte, headBytes)) {
			t.Error("half a disk has a partition table")
		}
		if _, err := Import(t.Context(), from, link, Options{Replace: true, piece: 1 << 20}); err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(begin(t, volume, len(want)), want) {
			t.Errorf("%s: the device has something else", filepath.Base(from))
		}
	}
	st, err := os.Stat(volume)
	if l, lerr := os.Lstat(link); err != nil || st.Mode()&os.ModeDevice == 0 || lerr != nil || l.Mode()&os.ModeSymlink == 0 {
		t.Errorf("device and link became %v and %v", st, l)
	}
	if _, err := Create(volume, 1<<20, true); err == nil {
		t.Error("a device was replaced by an empty disk")
	}
	if err := Export(t.Context(), raw, volume, Options{Format: QCOW2, Replace: true}); err == nil {
		t.Error("a device was replaced by an export")
	}
	if _, err := Import(t.Context(), volume, link, Options{Replace: true}); err == nil {
		t.Error("a device was imported into itself")
	}
	small := device(t, 1<<20)
	if _, err := Import(t.Context(), raw, small, Options{Replace: true}); err == nil || !strings.Contains(err.Error(), "enlarge it") {
		t.Errorf("a device that is too small: %v", err)
	}
	if b := begin(t, small, 512); b[0] != 0xee {
		t.Error("a device that is too small was written to")
	}
}

func begin(t *testing.T, path string, n int) []byte {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, n)
	if _, err := f.ReadAt(b, 0); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestWhatIsNoFileIsNotReplaced(t *testing.T) {
	dir := t.TempDir()
	image, pipe, gone, folder := filepath.Join(dir, "image"), filepath.Join(dir, "pipe"), filepath.Join(dir, "gone"), filepath.Join(dir, "folder")
	full(t, image)
	if err := errors.Join(unix.Mkfifo(pipe, 0o600), os.Symlink(filepath.Join(dir, "nowhere"), gone), os.Mkdir(folder, 0o700)); err != nil {
		t.Fatal(err)
	}
	for _, target := range []string{pipe, gone, folder, "/dev/null"} {
		if _, err := Import(t.Context(), image, target, Options{Replace: true}); err == nil {
			t.Errorf("%s was replaced", target)
		}
	}
	if _, err := Import(t.Context(), pipe, filepath.Join(dir, "x"), Options{}); err == nil || !strings.Contains(err.Error(), "neither") {
		t.Errorf("a pipe as an image: %v", err)
	}
}

// A link stays one: people keep a guest's disk on another file system.
func TestALinkStays(t *testing.T) {
	dir := t.TempDir()
	image, old, link := filepath.Join(dir, "image"), filepath.Join(dir, "old"), filepath.Join(dir, "link")
	want := full(t, image)
	if err := errors.Join(os.WriteFile(old, []byte("old"), 0o600), os.Symlink("old", link)); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), image, link, Options{Replace: true}); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(old); err != nil || !bytes.Equal(got, want) {
		t.Errorf("where the link leads: %d bytes, %v", len(got), err)
	}
	if to, err := os.Readlink(link); err != nil || to != "old" {
		t.Errorf("the link: %q %v", to, err)
	}
}

func TestAnImageInUseIsNotRead(t *testing.T) {
	needTool(t)
	if _, err := exec.LookPath("qemu-io"); err != nil {
		t.Skip("needs qemu-io: apt-get install qemu-utils")
	}
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	full(t, image)
	// As a running machine of QEMU has it open.
	machine := exec.Command("qemu-io", "-f", "raw", image)
	in, err := machine.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := machine.StdoutPipe()
	if err == nil {
		err = machine.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil { // the prompt: it is open
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), image, filepath.Join(dir, "x"), Options{}); err == nil || !strings.Contains(err.Error(), "running VM") {
		t.Errorf("an image that a machine writes to: %v", err)
	}
	if err := errors.Join(in.Close(), machine.Wait()); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), image, filepath.Join(dir, "x"), Options{}); err != nil {
		t.Error(err)
	}
}
