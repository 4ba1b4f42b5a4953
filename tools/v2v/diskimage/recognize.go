package diskimage

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfile"
)

// content is what an image's headers declare about its disk.
type content struct {
	format Format
	size   int64 // of the disk, in bytes
	// direct is true if the disk's bytes are stored contiguously from the start of the file.
	direct        bool
	sectorBytes   int    // logical sector size in the source VM; 0 if unspecified
	physicalBlock uint32 // 0 if the format does not specify it
	backing       string // the backing file, if any
	id, parentID  string // of the image and of backing, where the format refers to that by a UUID
	suspended     bool   // its VM is in a saved state
	external      string // the external data file, if any
	encrypted     bool
	snapshots     int      // number of internal snapshots
	extents       []string // the files that a VMDK's descriptor names
}

var (
	// ErrForeign means that an image refers to other files on this host, which a conversion would read into the guest's
	// disk.
	ErrForeign = errors.New("the image refers to external files")
	// ErrNoDisk means that a file was recognized as something other than a disk image.
	ErrNoDisk = errors.New("not a disk image")
	// ErrDamaged means that an image is inconsistent or truncated.
	ErrDamaged = errors.New("the image is damaged or truncated")
)

func damaged(format string, a ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, a...))
}

// MaxBytes is the maximum size of a guest's disk.
const MaxBytes = 64 << 40

var (
	le = binary.LittleEndian
	be = binary.BigEndian
)

// header reads n bytes at offset. It returns ErrDamaged if the image is too short.
func header(r io.ReaderAt, offset int64, n int) ([]byte, error) {
	if offset < 0 {
		return nil, damaged("it refers to data at byte %d", uint64(offset))
	}
	b := make([]byte, n)
	if k, err := r.ReadAt(b, offset); k < n {
		if err == io.EOF {
			return nil, damaged("it ends before byte %d", offset+int64(n))
		}
		return nil, err
	}
	return b, nil
}

// nonDisks lists the magic numbers of files that users mistake for disk images, with advice for each.
var nonDisks = []struct{ magic, what string }{
	{"PK\x03\x04", "a zip archive: extract it and import the image"},
	{"7z\xbc\xaf\x27\x1c", "a 7z archive: extract it and import the image"},
	{"Rar!\x1a\x07", "a RAR archive: extract it and import the image"},
	{"MSCF\x00\x00\x00\x00", "a cabinet archive: extract it and import the image"},
	{"\x04\x22\x4d\x18", "an lz4 file: decompress it first (lz4 -d)"},
	{"\x89LZO\x00\r\n\x1a\n", "an lzop file: decompress it first (lzop -d)"},
	{"LZIP\x01", "an lzip file: decompress it first (lzip -d)"},
	{"VMA\x00\x00\x00\x00\x01", "a Proxmox VE backup: extract it on Proxmox (vma extract), and import its disks"},
	{"\xbe\xba\xfe\xca\x00\x00\x00\x00", "an ESXi snapshot delta: delete the VM's snapshots in ESXi, and import the small .vmdk descriptor file"},
	{"COWD", "an ESXi snapshot delta: delete the VM's snapshots in ESXi, and import the small .vmdk descriptor file"},
	{"MSWIM\x00\x00\x00", "a Windows installation image (WIM), which contains only files"},
}

// texts lists the prefixes of text files that accompany disk images or arrive in their place.
var texts = []struct{ begin, what string }{
	{"<?xml", "an XML file: use `pollux guest import` for a VM definition"},
	{"<domain", "a VM definition: use `pollux guest import`"},
	{"<envelope", "a VM definition: use `pollux guest import`"},
	{".encoding", "a VMware VM configuration: import the disks that it lists"},
	{"config.version", "a VMware VM configuration: import the disks that it lists"},
	{"<!doctype", "a web page, possibly from a failed download"},
	{"<html", "a web page, possibly from a failed download"},
}

// recognize detects the format of a file of size bytes. An unrecognized file is a raw disk.
func recognize(r io.ReaderAt, size int64) (content, error) {
	head := make([]byte, SectorBytes)
	n, err := r.ReadAt(head, 0)
	if err != nil && err != io.EOF {
		return content{}, err
	}
	starts := func(magic string) bool { return n >= len(magic) && string(head[:len(magic)]) == magic }
	var c content
	switch {
	case starts("QFI\xfb") && be.Uint32(head[4:]) == 1:
		c, err = qcow1(r, head, size)
	case starts("QFI\xfb"):
		c, err = qcow2(r, head, size)
	case starts("QED\x00"):
		c, err = qed(r, head)
	case starts("KDMV"):
		c, err = vmdkSparse(r, head, size)
	case starts("# Disk DescriptorFile"):
		c, err = vmdkDescriptor(io.NewSectionReader(r, 0, size))
	case starts("vhdxfile"):
		c, err = vhdx(r)
	case starts("WithoutFreeSpace"), starts("WithouFreSpacExt"):
		c = parallels(head)
	case n == len(head) && le.Uint32(head[64:]) == vdiSignature:
		c, err = vdi(head)
	case starts(vhdCookie):
		c, err = vhdDynamic(r, head, size)
	default:
		return recognizeHeaderless(r, head[:n], size)
	}
	if err != nil {
		return c, err
	}
	if c.size <= 0 || c.size > MaxBytes {
		return c, damaged("it declares a disk size of %d bytes", uint64(c.size))
	}
	return c, nil
}

// recognizeHeaderless classifies a file that has no image header.
func recognizeHeaderless(r io.ReaderAt, head []byte, size int64) (content, error) {
	for _, s := range nonDisks {
		if bytes.HasPrefix(head, []byte(s.magic)) {
			return content{}, fmt.Errorf("%w but %s", ErrNoDisk, s.what)
		}
	}
	text := strings.ToLower(strings.TrimLeft(string(textfile.Decode(head)), " \t\r\n"))
	for _, s := range texts {
		if strings.HasPrefix(text, s.begin) {
			return content{}, fmt.Errorf("%w but %s", ErrNoDisk, s.what)
		}
	}
	if isTar(head) {
		return content{format: OVA, size: size}, nil
	}
	if m := packing(head); m != nil {
		return content{}, fmt.Errorf("%w but a file compressed with %s: `pollux disk import` decompresses it", ErrNoDisk, m.name)
	}
	if size >= SectorBytes {
		tail := make([]byte, SectorBytes)
		// Virtual PC before 2004 wrote a footer of 511 bytes.
		at := (size+SectorBytes-1)/SectorBytes*SectorBytes - SectorBytes
		if n, err := r.ReadAt(tail, at); err != nil && err != io.EOF {
			return content{}, err
		} else if c, ok := vhdFixed(tail[:n], at); ok {
			return c, nil
		}
		if bytes.HasPrefix(tail, []byte("koly\x00\x00\x00\x04")) {
			return content{}, fmt.Errorf("%w but an Apple disk image: convert it first (qemu-img convert -f dmg -O raw)", ErrNoDisk)
		}
	}
	return content{format: Raw, size: size, direct: true}, nil
}

// isTar reports whether head is a tar header of any variant, by verifying its checksum.
func isTar(head []byte) bool {
	if len(head) < SectorBytes || head[0] == 0 {
		return false
	}
	var want, sum int64
	digits := strings.Trim(string(head[148:156]), " \x00")
	if digits == "" {
		return false
	}
	for _, d := range digits {
		if d < '0' || d > '7' {
			return false
		}
		want = want<<3 | int64(d-'0')
	}
	for i, b := range head {
		if i >= 148 && i < 156 {
			b = ' '
		}
		sum += int64(b)
	}
	return sum == want
}
