package diskimage

import (
	"archive/tar"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// entry is a file of an archive.
type entry struct {
	name    string
	content []byte
}

func archived(t *testing.T, entries ...entry) string {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		if err := errors.Join(w.WriteHeader(&tar.Header{Name: e.name, Mode: 0o600, Size: int64(len(e.content))}), second(w.Write(e.content))); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return file(t, "machine.ova", b.Bytes())
}

// described is an OVF of a machine with disks in these files.
func described(sizes int64, files ...string) []byte {
	var refs, disks, items strings.Builder
	for i, f := range files {
		fmt.Fprintf(&refs, `<File ovf:id="f%d" ovf:href="%s"/>`, i, f)
		fmt.Fprintf(&disks, `<Disk ovf:diskId="d%d" ovf:fileRef="f%d" ovf:capacity="%d"/>`, i, i, sizes)
		fmt.Fprintf(&items, `<Item><rasd:AddressOnParent>%d</rasd:AddressOnParent><rasd:ElementName>disk %d</rasd:ElementName><rasd:HostResource>ovf:/disk/d%d</rasd:HostResource>`+
			`<rasd:InstanceID>%d</rasd:InstanceID><rasd:Parent>3</rasd:Parent><rasd:ResourceType>17</rasd:ResourceType></Item>`, i, i, i, i+10)
	}
	return []byte(`<?xml version="1.0"?><Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1"` +
		` xmlns:rasd="http://schemas.dmtf.org/wbem/wscim/1/cim-schema/2/CIM_ResourceAllocationSettingData"><References>` + refs.String() +
		`</References><DiskSection><Info/>` + disks.String() + `</DiskSection><VirtualSystem ovf:id="m"><Info/><VirtualHardwareSection><Info/>` +
		`<Item><rasd:ElementName>CPU</rasd:ElementName><rasd:InstanceID>1</rasd:InstanceID><rasd:ResourceType>3</rasd:ResourceType><rasd:VirtualQuantity>1</rasd:VirtualQuantity></Item>` +
		`<Item><rasd:AllocationUnits>byte * 2^20</rasd:AllocationUnits><rasd:ElementName>Memory</rasd:ElementName><rasd:InstanceID>2</rasd:InstanceID>` +
		`<rasd:ResourceType>4</rasd:ResourceType><rasd:VirtualQuantity>512</rasd:VirtualQuantity></Item>` +
		`<Item><rasd:ElementName>SCSI</rasd:ElementName><rasd:InstanceID>3</rasd:InstanceID><rasd:ResourceType>6</rasd:ResourceType></Item>` +
		items.String() + `</VirtualHardwareSection></VirtualSystem></Envelope>`)
}

// The files of an archive come in any order, and people and tools write their names in many ways.
func TestArchivesAsPeoplePackThem(t *testing.T) {
	a, b := bytes.Repeat([]byte("a"), 4096), bytes.Repeat([]byte("b"), 8192)
	for name, c := range map[string]struct {
		inOVF   [2]string
		entries func(ovf []byte) []entry
	}{
		"in order":        {[2]string{"a.img", "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"a.img", a}, {"b.img", b}} }},
		"backwards":       {[2]string{"a.img", "b.img"}, func(o []byte) []entry { return []entry{{"b.img", b}, {"a.img", a}, {"m.ovf", o}} }},
		"tar cf .":        {[2]string{"a.img", "b.img"}, func(o []byte) []entry { return []entry{{"./m.ovf", o}, {"./a.img", a}, {"./b.img", b}} }},
		"folders":         {[2]string{"disks/a.img", "./disks/b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"disks/a.img", a}, {"disks/b.img", b}} }},
		"escaped":         {[2]string{"my%20disk.img", "%C3%BC.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"my disk.img", a}, {"ü.img", b}} }},
		"not escaped":     {[2]string{"100%.img", "b%20.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"100%.img", a}, {"b%20.img", b}} }},
		"case":            {[2]string{"A.IMG", "b.img"}, func(o []byte) []entry { return []entry{{"M.OVF", o}, {"a.img", a}, {"B.img", b}} }},
		"written again":   {[2]string{"a.img", "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"a.img", b}, {"b.img", b}, {"a.img", a}} }},
		"packed":          {[2]string{"a.img.gz", "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"a.img.gz", gzipped(t, a)}, {"b.img", b}} }},
		"all in a folder": {[2]string{"a.img", "disks/b.img"}, func(o []byte) []entry { return []entry{{"m/m.ovf", o}, {"m/a.img", a}, {"m/disks/b.img", b}} }},
		"named as packed": {[2]string{"a.img", "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"a.img.gz", gzipped(t, a)}, {"b.img", b}} }},
		"from a Mac":      {[2]string{"ü.img", "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {"u\u0308.img", a}, {"b.img", b}} }},
		"in pieces": {[2]string{"a.img", "b%20b.img"}, func(o []byte) []entry {
			return []entry{{"m/m.ovf", o}, {"m/a.img.000000001", a[3000:]}, {"m/a.img.000000000", a[:3000]}, {"m/b b.img.000000000", b}}
		}},
		"a name too long": {[2]string{strings.Repeat("x", 150), "b.img"}, func(o []byte) []entry { return []entry{{"m.ovf", o}, {strings.Repeat("x", 150), a}, {"b.img", b}} }},
	} {
		t.Run(name, func(t *testing.T) {
			ova, back := archived(t, c.entries(described(4096, c.inOVF[:]...))...), filepath.Join(t.TempDir(), "back")
			for i, want := range [][]byte{a, b} {
				for _, o := range []Options{{Number: i, Replace: true}, {Member: c.inOVF[i], Replace: true}} {
					if _, err := Import(t.Context(), ova, back, o); err != nil {
						t.Fatal(err)
					}
					if got, err := os.ReadFile(back); err != nil || !bytes.Equal(got, want) {
						t.Errorf("disk %d is another one: %d bytes, %v", i, len(got), err)
					}
				}
			}
			if i, err := Identify(t.Context(), ova, ""); err != nil || i.Format != OVA || len(i.Notes) != 2 {
				t.Errorf("Identify: %+v %v", i, err)
			}
			if i, err := Inspect(t.Context(), ova, Options{Member: c.inOVF[1]}); err != nil || i.SizeBytes != uint64(len(b)) {
				t.Errorf("Inspect of one member: %+v %v", i, err)
			}
			if _, err := Import(t.Context(), ova, back, Options{Number: 2, Replace: true}); err == nil {
				t.Error("there is no third disk")
			}
			nothingLeft(t, filepath.Dir(back))
		})
	}
}

func TestManifestsAreChecked(t *testing.T) {
	img := bytes.Repeat([]byte("a"), 4096)
	ovf := described(4096, "a.img")
	back := filepath.Join(t.TempDir(), "back")
	for _, c := range []struct {
		lines string
		ok    bool
	}{
		{fmt.Sprintf("SHA1(m.ovf)= %x\nSHA1(a.img)= %x\n", sha1.Sum(ovf), sha1.Sum(img)), true},
		{fmt.Sprintf("SHA256(m.ovf)= %x\r\nSHA256(a.img)= %X\r\n", sha256.Sum256(ovf), sha256.Sum256(img)), true},
		{fmt.Sprintf("SHA2-256 (./a.img) = %x\n", sha256.Sum256(img)), true},
		{fmt.Sprintf("SHA512(a.img)= %x", sha512.Sum512(img)), true},
		{fmt.Sprintf("%x  a.img\n", sha256.Sum256(img)), true},
		{"MD5(a.img)= 00112233445566778899aabbccddeeff\n", true}, // no usable checksum
		{fmt.Sprintf("SHA1(m.ovf)= %x\nSHA1(a.img)= %x\n", sha1.Sum(ovf), sha1.Sum(ovf)), false},
		{fmt.Sprintf("SHA256(a.img)= %x\n", sha256.Sum256(nil)), false},
		{fmt.Sprintf("SHA512(a.img)= %x\n", sha512.Sum512(nil)), false},
		{fmt.Sprintf("SHA1(m.ovf)= %x\n", sha1.Sum(img)), false},
	} {
		// The manifest comes behind what it speaks of, or before.
		for _, ova := range []string{
			archived(t, entry{"m.ovf", ovf}, entry{"m.mf", []byte(c.lines)}, entry{"a.img", img}),
			archived(t, entry{"m.ovf", ovf}, entry{"a.img", img}, entry{"./m.mf", []byte(c.lines)}),
		} {
			_, err := Import(t.Context(), ova, back, Options{Replace: true})
			if c.ok && err != nil || !c.ok && !errors.Is(err, ErrDamaged) {
				t.Errorf("%q: %v", c.lines, err)
			}
		}
	}
}

// Each piece of a file has a digest of its own.
func TestDigestsOfPieces(t *testing.T) {
	img := bytes.Repeat([]byte("ab"), 2048)
	back := filepath.Join(t.TempDir(), "back")
	for second, ok := range map[string]bool{string(img[2048:]): true, string(img[1:2049]): false} {
		lines := fmt.Sprintf("SHA1(a.img.000000000)= %x\nSHA1(a.img.000000001)= %x\n", sha1.Sum(img[:2048]), sha1.Sum([]byte(second)))
		ova := archived(t, entry{"m/m.ovf", described(4096, "a.img")}, entry{"m/m.mf", []byte(lines)}, entry{"m/a.img.000000000", img[:2048]}, entry{"m/a.img.000000001", img[2048:]})
		if _, err := Import(t.Context(), ova, back, Options{Replace: true}); ok && err != nil || !ok && !errors.Is(err, ErrDamaged) {
			t.Errorf("%t: %v", ok, err)
		}
	}
}

// An archive that was unpacked has its manifest beside it.
func TestAManifestBesideAnImage(t *testing.T) {
	img := bytes.Repeat([]byte("a"), 4096)
	path := file(t, "a.img", img)
	o := Options{Manifest: filepath.Join(filepath.Dir(path), "m.mf"), Replace: true}
	for _, c := range []struct {
		lines string
		ok    bool
	}{
		{"", true}, // there is none
		{fmt.Sprintf("SHA256(a.img)= %x\n", sha256.Sum256(img)), true},
		{fmt.Sprintf("SHA256(b.img)= %x\n", sha256.Sum256(nil)), true},
		{fmt.Sprintf("SHA256(a.img)= %x\n", sha256.Sum256(nil)), false},
	} {
		if c.lines != "" {
			if err := os.WriteFile(o.Manifest, []byte(c.lines), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := Import(t.Context(), path, filepath.Join(t.TempDir(), "back"), o); c.ok && err != nil || !c.ok && !errors.Is(err, ErrDamaged) {
			t.Errorf("%q: %v", c.lines, err)
		}
	}
}

// An image within an archive is read where it lies.
func TestAnImageOfAnArchiveNeedsNoSpaceForItself(t *testing.T) {
	needTool(t)
	dir := t.TempDir()
	raw, image, back := filepath.Join(dir, "raw"), filepath.Join(dir, "image"), filepath.Join(dir, "back")
	want := full(t, raw)
	for _, args := range [][]string{{"-O", "vmdk", "-o", "subformat=streamOptimized"}, {"-O", "vmdk"}, {"-O", "vdi"}, {"-O", "vpc", "-o", "subformat=fixed,force_size=on"}} {
		written(t, raw, image, args)
		b, err := os.ReadFile(image)
		if err != nil {
			t.Fatal(err)
		}
		ova := archived(t, entry{"m.ovf", described(int64(len(want)), "disk, 1.img")}, entry{"disk, 1.img", b}, entry{"other", b[:1000]})
		if _, err := Import(t.Context(), ova, back, Options{Replace: true, piece: 3 << 20}); err != nil {
			t.Fatalf("%v: %v", args, err)
		}
		if got, err := os.ReadFile(back); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%v: the disk differs: %v", args, err)
		}
	}
}

func TestArchivesThatCanNotBeUsed(t *testing.T) {
	img, vmdk := bytes.Repeat([]byte("a"), 4096), []byte("# Disk DescriptorFile\nparentCID=ffffffff\nRW 8 FLAT \"/etc/shadow\" 0\n")
	for name, c := range map[string]struct {
		entries []entry
		text    string
	}{
		"no such disk":    {[]entry{{"m.ovf", described(4096, "a.img")}, {"b.img", img}}, "not in the archive"},
		"a lost piece":    {[]entry{{"m.ovf", described(4096, "a.img")}, {"a.img.000000000", img}, {"a.img.000000002", img}}, "a.img.000000001 is missing"},
		"a short piece":   {[]entry{{"m.ovf", described(4096, "a.img")}, {"a.img.000000000", img[1:]}, {"a.img.000000001", img}}, "part 1"},
		"a file outside":  {[]entry{{"m.ovf", described(4096, "../../etc/shadow")}, {"a.img", img}}, "not in the archive"},
		"in other files":  {[]entry{{"m.ovf", described(4096, "a.vmdk")}, {"a.vmdk", vmdk}}, "/etc/shadow"},
		"within itself":   {[]entry{{"m.ovf", described(4096, "m.ova")}, {"m.ova", readFile(t, archived(t, entry{"a", img}))}}, "nested archive"},
		"of XenServer":    {[]entry{{"ova.xml", img}, {"Ref:1/00000000", img}}, "XenServer"},
		"no description":  {[]entry{{"box.img", img}}, "box.img"},
		"no XML":          {[]entry{{"m.ovf", img}}, "XML"},
		"nothing at all":  {nil, "format is not ova"},
		"a vast manifest": {[]entry{{"m.ovf", described(4096, "a.img")}, {"a.img", img}, {"m.mf", make([]byte, maxManifest+1)}}, "m.mf"},
	} {
		ova, back := archived(t, c.entries...), filepath.Join(t.TempDir(), "back")
		_, err := Import(t.Context(), ova, back, Options{Format: OVA})
		if err == nil || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: error %v, want one that contains %q", name, err, c.text)
		}
		nothingLeft(t, filepath.Dir(back))
	}
}

func readFile(t testing.TB, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestManifestEncodings(t *testing.T) {
	sum := strings.Repeat("0", 40)
	if digests, err := manifest([]byte("\ufeffSHA1(a.img)= " + sum + "\rSHA1(b.img)= " + sum)); err != nil || digests["a.img"].sum != sum || digests["b.img"].sum != sum {
		t.Errorf("a checksum is ignored: %v, %v", digests, err)
	}
	if _, err := manifest([]byte("S\x00H\x00A\x001\x00")); err == nil {
		t.Error("UTF-16 without a byte order mark is accepted, so the image would not be verified")
	}
}
