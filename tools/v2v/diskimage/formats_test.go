package diskimage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// forms are images as tools write them: a name, and the arguments for qemu-img.
var forms = []struct {
	name string
	args []string
}{
	{"qcow2", []string{"-O", "qcow2"}},
	{"qcow2 of 2010", []string{"-O", "qcow2", "-o", "compat=0.10"}},
	{"qcow2, packed", []string{"-c", "-O", "qcow2"}},
	{"qcow2, packed with zstd", []string{"-c", "-O", "qcow2", "-o", "compression_type=zstd"}},
	{"qcow2, small clusters", []string{"-O", "qcow2", "-o", "cluster_size=4k"}},
	{"vmdk", []string{"-O", "vmdk"}},
	{"vmdk of an OVA", []string{"-O", "vmdk", "-o", "subformat=streamOptimized"}},
	{"vhd", []string{"-O", "vpc", "-o", "force_size=on"}},
	{"vhd, fixed", []string{"-O", "vpc", "-o", "force_size=on,subformat=fixed"}},
	{"vhdx", []string{"-O", "vhdx"}},
	{"vhdx, fixed", []string{"-O", "vhdx", "-o", "subformat=fixed"}},
	{"vdi", []string{"-O", "vdi"}},
	{"vdi, static", []string{"-O", "vdi", "-o", "static=on"}},
	{"qcow", []string{"-O", "qcow"}},
	{"qed", []string{"-O", "qed"}},
	{"parallels", []string{"-O", "parallels"}},
}

// written has qemu-img write a disk in some form.
func written(t testing.TB, raw, image string, args []string) {
	t.Helper()
	if err := qemuImg(t.Context(), nil, append(append([]string{"convert", "-f", "raw"}, args...), raw, image)...); err != nil {
		t.Fatal(err)
	}
}

// What a tool has written comes back unchanged, and is not mistaken for another format.
func TestImagesInEveryForm(t *testing.T) {
	needTool(t)
	for _, form := range forms {
		t.Run(form.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			raw, image, back := filepath.Join(dir, "raw"), filepath.Join(dir, "image, 1"), filepath.Join(dir, "back")
			want := full(t, raw)
			written(t, raw, image, form.args)
			whole := readFile(t, image)
			if i, err := Identify(t.Context(), image, ""); err != nil || i.SizeBytes != uint64(len(want)) || !slices.Contains(form.args, drivers[i.Format]) {
				t.Errorf("%+v %v", i, err)
			}
			if _, err := Import(t.Context(), image, back, Options{}); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(readFile(t, back), want) {
				t.Error("the disk differs")
			}
			cutOff(t, dir, whole, want)
			notRaw(t, image, form.name == "vhd, fixed")
			if !bytes.Equal(readFile(t, image), whole) {
				t.Error("the image was changed")
			}
			if _, err := Resize(image, 1<<30, ResizeOptions{Raw: true}); err != nil {
				t.Errorf("resize of a disk declared to be raw: %v", err)
			}
		})
	}
}

// cutOff imports truncated copies of an image. A tool that reads past the end of a file finds zeros there, and no
// error.
func cutOff(t *testing.T, dir string, whole, want []byte) {
	for _, keep := range []int{len(whole) - 512, len(whole) * 3 / 4, len(whole) / 4} {
		// By its name, since the beginning of a fixed VHD is a raw disk.
		image, back := filepath.Join(dir, "cut.vhd"), filepath.Join(dir, fmt.Sprint("back", keep))
		if err := os.WriteFile(image, whole[:keep], 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), image, back, Options{}); err == nil && !bytes.Equal(readFile(t, back), want) {
			t.Errorf("%d of %d bytes of the image were taken for the whole", keep, len(whole))
		}
	}
}

// notRaw checks that an image is rejected where a raw disk is needed.
func notRaw(t *testing.T, image string, runs bool) {
	if _, err := Resize(image, 1<<30, ResizeOptions{}); !errors.Is(err, ErrNotRaw) {
		t.Errorf("resize: %v", err)
	}
	if err := Export(t.Context(), image, image+".out", Options{Format: QCOW2}); !errors.Is(err, ErrNotRaw) {
		t.Errorf("export: %v", err)
	}
	f, err := os.Open(image)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := CheckRaw(f); (err == nil) != runs {
		t.Errorf("as a guest's disk: %v", err)
	}
}

// VirtualBox writes a geometry into a VHD that is smaller than the disk, and qemu-img believes the geometry.
func TestVHDsOfVirtualBoxKeepTheirEnd(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image, back := filepath.Join(dir, "raw"), filepath.Join(dir, "image.vhd"), filepath.Join(dir, "back")
	want := full(t, raw)
	written(t, raw, image, []string{"-O", "vpc", "-o", "force_size=on"})
	grows := readFile(t, image)
	footer := vhdFooter("vbox", 3, int64(len(want)))
	copy(footer[16:24], grows[16:24]) // where the rest of its headers is
	be.PutUint32(footer[64:], 0)
	sum := uint32(0)
	for _, b := range footer {
		sum += uint32(b)
	}
	be.PutUint32(footer[64:], ^sum)
	copy(grows, footer)
	copy(grows[len(grows)-SectorBytes:], footer)
	for name, b := range map[string][]byte{
		"grows": grows,
		"fixed": append(bytes.Clone(want), vhdFooter("vbox", vhdFixedDisk, int64(len(want)))...),
		// Virtual PC before 2004 had a footer of 511 bytes.
		"old": append(bytes.Clone(want), vhdFooter("vpc ", vhdFixedDisk, int64(len(want)))[:511]...),
	} {
		if err := os.WriteFile(image, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if i, err := Identify(t.Context(), image, ""); err != nil || i.Format != VHD || i.SizeBytes != uint64(len(want)) {
			t.Errorf("%s: %+v %v", name, i, err)
		}
		if _, err := Import(t.Context(), image, back, Options{Replace: true}); err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got := readFile(t, back); !bytes.Equal(got, want) {
			t.Errorf("%s: the disk has %d bytes, and differs", name, len(got))
		}
	}
}

// A VMDK may be a small text that names the files with the data.
func TestAVMDKOfSeveralFiles(t *testing.T) {
	needTool(t)
	raw := filepath.Join(t.TempDir(), "raw")
	want := full(t, raw)
	for _, form := range []string{"monolithicFlat", "twoGbMaxExtentSparse", "twoGbMaxExtentFlat"} {
		dir := t.TempDir()
		image, back := filepath.Join(dir, "image.vmdk"), filepath.Join(dir, "back")
		written(t, raw, image, []string{"-O", "vmdk", "-o", "subformat=" + form})
		if i, err := Identify(t.Context(), image, ""); err != nil || i.SizeBytes != uint64(len(want)) || i.ActualBytes <= 8<<10 {
			t.Errorf("%s: %+v %v", form, i, err)
		}
		if _, err := Import(t.Context(), image, back, Options{}); err != nil {
			t.Errorf("%s: %v", form, err)
		} else if !bytes.Equal(readFile(t, back), want) {
			t.Errorf("%s: the disk differs", form)
		}
		parts, err := filepath.Glob(filepath.Join(dir, "image-*.vmdk"))
		if err != nil || len(parts) != 1 {
			t.Fatalf("%v %v", parts, err)
		}
		if form == "twoGbMaxExtentSparse" {
			if _, err := Import(t.Context(), parts[0], back, Options{Replace: true}); err == nil || !strings.Contains(err.Error(), "split disk") {
				t.Errorf("one part of several: %v", err)
			}
		}
		if err := os.Remove(parts[0]); err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), image, back, Options{Replace: true}); err == nil || !strings.Contains(err.Error(), "copy it to the same directory") {
			t.Errorf("%s without its data: %v", form, err)
		}
		// The name may be a symlink to somewhere else.
		if err := os.Symlink(raw, parts[0]); err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), image, back, Options{Replace: true}); !errors.Is(err, ErrForeign) {
			t.Errorf("%s with a link: %v", form, err)
		}
	}
}

// The text of a VMDK is untrusted input. QEMU parses it in its own way, and accepts more as a file name than a
// line-based reader does.
func TestAVMDKNamesNothingElsewhere(t *testing.T) {
	secret := file(t, "secret", bytes.Repeat([]byte("secret"), 4096))
	for name, text := range map[string]string{
		"absolute":         `RW 8 FLAT "` + secret + `" 0`,
		"up":               `RW 8 FLAT "../secret" 0`,
		"over two lines":   "RW\n8 FLAT\n\"" + secret + "\" 0",
		"without spaces":   `RW 8FLAT"` + secret + `" 0`,
		"a sign":           `RW +8 FLAT "` + secret + `" 0`,
		"over the network": `RW 8 FLAT "nbd:127.0.0.1:1" 0`,
		"a node of QEMU's": `RW 8 FLAT "json:{}" 0`,
		"a base":           "parentCID=ffffffff\nparentFileNameHint=\"" + secret + "\"\nRW 8 FLAT \"own\" 0",
		"only a base":      "parentCID=12345678\nRW 8 FLAT \"own\" 0",
	} {
		image := file(t, "image.vmdk", []byte("# Disk DescriptorFile\nversion=1\nCID=12345678\ncreateType=\"monolithicFlat\"\n"+text+"\n"))
		if err := os.WriteFile(filepath.Join(filepath.Dir(image), "own"), make([]byte, 4096), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Import(t.Context(), image, filepath.Join(t.TempDir(), "back"), Options{}); !errors.Is(err, ErrForeign) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestWithoutQEMUsTools(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	want := full(t, raw)
	written(t, raw, image, []string{"-O", "qcow2"})
	t.Setenv("PATH", dir)
	for name, from := range map[string]string{
		"raw":  raw,
		"vhd":  file(t, "disk.vhd", append(bytes.Clone(want), vhdFooter("win ", vhdFixedDisk, int64(len(want)))...)),
		"gzip": file(t, "disk.gz", gzipped(t, want)),
	} {
		if _, err := Import(t.Context(), from, filepath.Join(dir, "back-"+name), Options{}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if i, err := Identify(t.Context(), image, ""); err != nil || i.SizeBytes != uint64(len(want)) {
		t.Errorf("Identify: %+v %v", i, err)
	}
	if _, err := Import(t.Context(), image, filepath.Join(dir, "back"), Options{}); err == nil || !strings.Contains(err.Error(), "apt-get install") {
		t.Errorf("the error does not name what to install: %v", err)
	}
	nothingLeft(t, dir)
}

func TestThereIsSpaceForAll(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	full(t, image)
	if err := Fits(t.Context(), dir, []Request{{Image: image, Path: filepath.Join(dir, "a")}, {Image: image, Path: filepath.Join(dir, "b")}}); err != nil {
		t.Error(err)
	}
	free, _, err := freeSpace(dir)
	if err != nil {
		t.Fatal(err)
	}
	// More data than there is space for, as reported by a file system that promises it.
	p := &target{path: image, dir: dir}
	if err := p.resize(SectorBytes, func(int64) (int64, error) { return free * 2, nil }); !errors.Is(err, ErrNoSpace) {
		t.Errorf("twice of what is free: %v", err)
	}
	// When space is tight, zeros that are written in the image do not count.
	zeros := make([]byte, 1<<20)
	copy(zeros[8192:], "data")
	s, err := openDisk(file(t, "zeros", zeros), Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	j := newJob(s, &target{}, Options{})
	if err := j.mapData(t.Context()); err != nil || j.total != 1<<20 {
		t.Fatalf("%d %v", j.total, err)
	}
	if n, err := j.need(t.Context(), 1<<19); err != nil || n != 4096 {
		t.Errorf("%d bytes, %v", n, err)
	}
}

func TestAVHDXWithLargeSectorsIsRefused(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	full(t, raw)
	written(t, raw, image, []string{"-O", "vhdx"})
	b := readFile(t, image)
	metadata, item := bytes.Index(b, []byte("metadata")), bytes.Index(b, []byte(vhdxLogicalSector))
	le.PutUint32(b[metadata+int(le.Uint32(b[item+16:])):], 4096)
	if err := os.WriteFile(image, b, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Import(t.Context(), image, filepath.Join(dir, "back"), Options{}); err == nil || !strings.Contains(err.Error(), "4096") {
		t.Error(err)
	}
}

// A small file must not keep its reader busy for days.
func TestAQcow2LeadsInNoCircles(t *testing.T) {
	b := make([]byte, 64<<10)
	copy(b, "QFI\xfb")
	be.PutUint32(b[4:], 3)
	be.PutUint32(b[20:], 12) // clusters of 4 KiB
	be.PutUint64(b[24:], 1<<30)
	be.PutUint32(b[36:], 1<<12)
	be.PutUint64(b[40:], 4096)
	for at := 4096; at < 4096+8<<12; at += 8 {
		be.PutUint64(b[at:], 60<<10) // all entries have the same table
	}
	if _, err := Import(t.Context(), file(t, "image", b), filepath.Join(t.TempDir(), "back"), Options{}); !errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}

func TestQEMUErrorsAreTranslated(t *testing.T) {
	exit := errors.New("exit status 1")
	for text, want := range map[string]string{
		"qemu-img: Could not open 'json:{\"driver\": \"vhdx\"}': VHDX image file 'a' opened read-only, but contains a log that needs to be replayed. To replay the log, run:\nqemu-img check": "Start the VM and shut it down",
		"qemu-img: error while writing at byte 512: No space left on device": unix.ENOSPC.Error(),
		"qemu-img: Could not open 'json:{}': File truncated, expecting more": ErrDamaged.Error(),
		"qemu-img: Could not open 'json:{}': odd \x1b[2J":                    `exit status 1: odd \x1b[2J`,
	} {
		if got := translate(text, exit).Error(); !strings.Contains(got, want) || strings.Contains(got, "json:") {
			t.Errorf("%q became %q", text, got)
		}
	}
}

// The second in each pair is what a guest will miss.
func TestOddDisksAreTaken(t *testing.T) {
	gpt := func(sector int, last uint64, size int) []byte {
		b := make([]byte, size)
		copy(b[sector:], "EFI PART")
		le.PutUint64(b[sector+32:], last)
		return b
	}
	mbr := func(start, count uint32) []byte {
		b := make([]byte, 1<<20)
		b[510], b[511], b[446+4] = 0x55, 0xaa, 0x83
		le.PutUint32(b[446+8:], start)
		le.PutUint32(b[446+12:], count)
		return b
	}
	for name, c := range map[string]struct {
		disk []byte
		note string
	}{
		"GPT":                    {gpt(512, 1<<11-1, 1<<20), ""},
		"GPT, cut off":           {gpt(512, 1<<12-1, 1<<20), "truncated"},
		"GPT, sectors of 4096":   {gpt(4096, 1<<8-1, 1<<20), "4,096"},
		"MBR":                    {mbr(64, 1<<11-64), ""},
		"MBR, cut off":           {mbr(64, 1<<12), "truncated"},
		"no partitions":          {bytes.Repeat([]byte("data"), 4096), ""},
		"encrypted by its guest": {append([]byte("LUKS\xba\xbe\x00\x02"), make([]byte, 8184)...), ""},
		"half a sector":          {bytes.Repeat([]byte("x"), 700), ""},
	} {
		i, err := Import(t.Context(), file(t, "disk", c.disk), filepath.Join(t.TempDir(), "back"), Options{})
		if err != nil || i.SizeBytes != uint64((len(c.disk)+511)/512*512) {
			t.Errorf("%s: %+v %v", name, i, err)
			continue
		}
		if got := readFile(t, i.Path); !bytes.Equal(got[:len(c.disk)], c.disk) {
			t.Errorf("%s: the disk differs", name)
		}
		if notes := strings.Join(i.Notes, " "); c.note == "" && notes != "" || !strings.Contains(notes, c.note) {
			t.Errorf("%s: the notes are %q, want %q", name, notes, c.note)
		}
	}
}

func TestSnapshotsWithinAnImageAreLeftOut(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	full(t, raw)
	written(t, raw, image, []string{"-O", "qcow2"})
	if err := qemuImg(t.Context(), nil, "snapshot", "-c", "before", image); err != nil {
		t.Fatal(err)
	}
	if i, err := Import(t.Context(), image, filepath.Join(dir, "back"), Options{}); err != nil || len(i.Notes) != 1 || !strings.Contains(i.Notes[0], "snapshot") {
		t.Errorf("%+v %v", i, err)
	}
}

func FuzzImages(f *testing.F) {
	for _, b := range [][]byte{
		[]byte("QFI\xfb\x00\x00\x00\x03"), []byte("QFI\xfb\x00\x00\x00\x01"), []byte("QED\x00"), []byte("KDMV\x01"), []byte("COWD"), []byte("vhdxfile"),
		[]byte("WithouFreSpacExt"), []byte("# Disk DescriptorFile\nCID=1\nparentCID=ffffffff\nRW 8 FLAT \"a-flat.vmdk\" 0\n"),
		vhdFooter("win ", 3, 1<<20), append(make([]byte, 4096), vhdFooter("win ", vhdFixedDisk, 4096)...),
	} {
		f.Add(append(b, make([]byte, max(0, 1024-len(b)))...))
	}
	if _, err := exec.LookPath("qemu-img"); err == nil {
		raw, image := filepath.Join(f.TempDir(), "raw"), filepath.Join(f.TempDir(), "image")
		if err := os.WriteFile(raw, append([]byte("data"), make([]byte, 4092)...), 0o600); err != nil {
			f.Fatal(err)
		}
		for _, args := range [][]string{{"-O", "qcow2", "-c", "-o", "cluster_size=512"}, {"-O", "vdi"}, {"-O", "vmdk", "-o", "subformat=streamOptimized"}} {
			written(f, raw, image, args)
			f.Add(readFile(f, image))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := recognize(bytes.NewReader(b), int64(len(b)))
		if err == nil && (c.size < 0 || c.size > MaxBytes && c.format != Raw || c.direct && c.size > int64(len(b))) {
			t.Fatalf("%+v of %d bytes", c, len(b))
		}
		oddities(bytes.NewReader(b), int64(len(b)))
		_, _ = manifest(b)
		if c.format == QCOW2 && err == nil {
			_ = checkQCOW2Compressed(t.Context(), bytes.NewReader(b), int64(len(b)))
		}
		s := &source{n: int64(len(b)), from: bytes.NewReader(b)}
		if a, err := s.list(); err == nil {
			_, _ = s.descriptor(a)
		}
		if p := packing(b); p != nil {
			if r, err := p.unpack(t.Context(), bytes.NewReader(b), func(int) {}); err == nil {
				_, _ = io.Copy(io.Discard, io.LimitReader(r, 1<<20))
			}
		}
	})
}
