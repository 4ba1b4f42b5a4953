package diskimage

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strconv"
)

// maxDescriptor limits the size of a VMDK descriptor. QEMU has the same limit.
const maxDescriptor = 1 << 20

// vmdkSparse parses the header of a sparse extent, which usually embeds the descriptor.
func vmdkSparse(r io.ReaderAt, h []byte, size int64) (content, error) {
	c := content{format: VMDK, size: int64(min(le.Uint64(h[12:]), 1<<53)) * SectorBytes}
	at, n := le.Uint64(h[28:]), le.Uint64(h[36:])
	if at > maxDescriptor || n > maxDescriptor/SectorBytes {
		return c, damaged("it declares a descriptor of %d sectors at sector %d", n, at)
	}
	text, err := header(r, int64(at)*SectorBytes, 1)
	if err != nil {
		return c, err
	}
	if at == 0 || n == 0 || text[0] == 0 {
		return c, fmt.Errorf("%w: it is one extent of a split disk. Import the small .vmdk descriptor file in the same directory", ErrForeign)
	}
	d, err := vmdkDescriptor(io.NewSectionReader(r, int64(at)*SectorBytes, int64(n)*SectorBytes))
	c.id, c.parentID = d.id, d.parentID
	if c.backing = d.backing; err != nil || c.backing != "" {
		return c, err
	}
	return c, checkVMDKTables(r, h, size)
}

// checkVMDKTables returns an error if a grain table lies outside the file. qemu-img reads the missing part of a
// truncated file as zeros, and a table of zeros as an empty disk.
func checkVMDKTables(r io.ReaderAt, h []byte, size int64) error {
	const atEnd = 1<<64 - 1
	if le.Uint64(h[56:]) == atEnd {
		// A stream-optimized image ends with a footer marker, a second header, and the end-of-stream marker.
		var err error
		if h, err = header(r, size-2*SectorBytes, SectorBytes); err != nil {
			return err
		}
		if string(h[:4]) != "KDMV" {
			return damaged("its end marker is missing")
		}
	}
	capacity, grain, entries, directory := le.Uint64(h[12:]), le.Uint64(h[20:]), uint64(le.Uint32(h[44:])), le.Uint64(h[56:])
	if grain == 0 || grain > 1<<20 || entries == 0 || entries > 1<<20 || directory > 1<<53 || capacity > MaxBytes/SectorBytes {
		return damaged("tables of %d entries for grains of %d sectors", entries, grain)
	}
	tables := (capacity + grain*entries - 1) / (grain * entries)
	if tables > 1<<25 {
		return damaged("it has %d tables", tables)
	}
	for done := uint64(0); done < tables; {
		n := min(tables-done, 8192)
		b, err := header(r, int64(directory*SectorBytes+done*4), int(n)*4)
		if err != nil {
			return err
		}
		for i := range n {
			if at := int64(le.Uint32(b[i*4:])) * SectorBytes; at != 0 && at+int64(entries)*4 > size {
				return damaged("its size is %d bytes, but it has a table at offset %d", size, at)
			}
		}
		done += n
	}
	return nil
}

// vmdkExtent matches an extent line: RW 4192256 SPARSE "records-s001.vmdk" 0. QEMU parses it with scanf, which treats a
// newline like any other space, so this matches a superset of what scanf would.
var vmdkExtent = regexp.MustCompile(`(?:RW|RDONLY|NOACCESS)[\s\v]+\+?(\d+)[\s\v]*([A-Z0-9]+)(?:[\s\v]*"([^"]*)")?`)

// vmdkDescriptor parses the descriptor, which lists the files of a VMDK.
func vmdkDescriptor(r *io.SectionReader) (content, error) {
	c := content{format: VMDK}
	if r.Size() > maxDescriptor {
		return c, damaged("its descriptor has %d bytes", r.Size())
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return c, err
	}
	for _, m := range vmdkExtent.FindAllSubmatch(text, -1) {
		sectors, err := strconv.ParseInt(string(m[1]), 10, 64)
		if err != nil || sectors > (MaxBytes-c.size)/SectorBytes {
			return c, damaged("an extent of %s sectors", m[1])
		}
		c.size += sectors * SectorBytes
		if len(m[3]) > 0 {
			c.extents = append(c.extents, string(m[3]))
		}
	}
	if m := vmdkParent.FindSubmatch(text); m != nil && !bytes.EqualFold(m[1], []byte("ffffffff")) {
		c.backing = "a snapshot's base"
	}
	if m := vmdkHint.FindSubmatch(text); m != nil {
		c.backing = string(m[1])
	}
	for _, m := range vmdkUUID.FindAllSubmatch(text, -1) {
		if string(m[1]) == "image" {
			c.id = string(m[2])
		} else if c.backing != "" {
			c.parentID = string(m[2])
		}
	}
	return c, nil
}

var (
	vmdkParent = regexp.MustCompile(`(?i)parentCID\s*=\s*"?([0-9a-f]+)`)
	vmdkUUID   = regexp.MustCompile(`ddb\.uuid\.(image|parent)\s*=\s*"([^"]+)"`) // VirtualBox's
	vmdkHint   = regexp.MustCompile(`(?i)parentFileNameHint\s*=\s*"?([^"\r\n]*)`)
)
