package diskimage

import (
	"context"
	"io"
)

// maxName limits the length of a file name stored in an image, in bytes.
const maxName = 1023

func nameAt(r io.ReaderAt, offset int64, n uint32) (string, error) {
	if n > maxName {
		return "", damaged("it refers to a file name of %d characters", n)
	}
	b, err := header(r, offset, int(n))
	return string(b), err
}

func qcow1(r io.ReaderAt, h []byte, size int64) (c content, err error) {
	c = content{format: QCOW, size: int64(be.Uint64(h[24:])), encrypted: be.Uint32(h[36:]) != 0}
	if at := be.Uint64(h[8:]); at != 0 {
		if c.backing, err = nameAt(r, int64(at), be.Uint32(h[16:])); err != nil {
			return c, err
		}
	}
	cluster, second := int(h[32]), int(h[33]) // bits
	if cluster < 9 || cluster > 16 || second < 6 || second > 13 || c.size <= 0 || c.size > MaxBytes {
		return c, damaged("clusters of 2^%d bytes, and tables of 2^%d entries", cluster, second)
	}
	each := int64(1) << (cluster + second)
	return c, tablesWithin(r, size, 8<<second, (c.size+each-1)/each, int64(be.Uint64(h[40:])), 1<<63-1)
}

// Incompatible features of qcow2 (docs/interop/qcow2.txt of QEMU).
const (
	qcow2Corrupt  = 1 << 1
	qcow2External = 1 << 2
	qcow2Extended = 1 << 4

	// QEMU's limit on the entries of an L1 table, which is enough for 2 EiB.
	qcow2MaxTable = 4 << 20
)

func qcow2(r io.ReaderAt, h []byte, size int64) (c content, err error) {
	c = content{format: QCOW2, size: int64(be.Uint64(h[24:])), encrypted: be.Uint32(h[32:]) != 0, snapshots: int(be.Uint32(h[60:]))}
	if at := be.Uint64(h[8:]); at != 0 {
		if c.backing, err = nameAt(r, int64(at), be.Uint32(h[16:])); err != nil {
			return c, err
		}
	}
	if be.Uint32(h[4:]) > 2 {
		features := be.Uint64(h[72:])
		if features&qcow2External != 0 {
			c.external = "another file" // the name is in a header extension, and does not matter
			return c, nil
		}
		if features&qcow2Corrupt != 0 {
			return c, damaged("it is marked as corrupt; repair a copy with `qemu-img check -r all`")
		}
	}
	q, err := qcow2Tables(h)
	if err != nil {
		return c, err
	}
	return c, tablesWithin(r, size, 1<<q.clusterBits, q.entries, q.at, qcow2Offset)
}

// qcow2Offset masks the file offset in a table entry.
const qcow2Offset = 0x00fffffffffffe00

// qcow2L1 describes the L1 table of a qcow2 image. Its entries point to L2 tables of one cluster each, whose entries
// point to the data.
type qcow2L1 struct {
	clusterBits, entries, at int64
	entryBytes               int // size of an L2 entry
}

func qcow2Tables(h []byte) (qcow2L1, error) {
	q := qcow2L1{int64(be.Uint32(h[20:])), int64(be.Uint32(h[36:])), int64(be.Uint64(h[40:])), 8}
	if be.Uint32(h[4:]) > 2 && be.Uint64(h[72:])&qcow2Extended != 0 {
		q.entryBytes = 16
	}
	if q.clusterBits < 9 || q.clusterBits > 21 || q.entries > qcow2MaxTable {
		return q, damaged("clusters of 2^%d bytes, and a table of %d entries", q.clusterBits, q.entries)
	}
	return q, nil
}

// eachEntry calls fn for each nonzero entry in a table of 64-bit numbers.
func eachEntry(r io.ReaderAt, at, entries int64, step int, fn func(uint64) error) error {
	const batch = 8192
	for done := int64(0); done < entries; {
		n := min(entries-done, batch)
		b, err := header(r, at+done*int64(step), int(n)*step)
		if err != nil {
			return err
		}
		for ; len(b) > 0; b = b[step:] {
			if e := be.Uint64(b); e != 0 {
				if err := fn(e); err != nil {
					return err
				}
			}
		}
		done += n
	}
	return nil
}

// tablesWithin returns an error if an L1 table points to an L2 table outside the file. qemu-img reads the missing part
// of a truncated file as zeros, and a table of zeros as an empty disk.
func tablesWithin(r io.ReaderAt, size, table, entries, at int64, offset uint64) error {
	return eachEntry(r, at, entries, 8, func(e uint64) error {
		if where := int64(e & offset); where < 0 || where > size-table {
			return damaged("its size is %d bytes, but it has a table at offset %d", size, where)
		}
		return nil
	})
}

// checkQCOW2Compressed returns an error if a compressed cluster lies outside the file. Such clusters have no checksum,
// and `qemu-img map` does not report their offsets.
func checkQCOW2Compressed(ctx context.Context, r io.ReaderAt, size int64) error {
	h, err := header(r, 0, SectorBytes)
	if err != nil {
		return err
	}
	q, err := qcow2Tables(h)
	if err != nil {
		return err
	}
	const packed = 1 << 62
	shift := 62 - (q.clusterBits - 8)
	// Each L2 table needs its own cluster. Without this limit, a small file could cause days of reading.
	tables := size >> q.clusterBits
	return eachEntry(r, q.at, q.entries, 8, func(first uint64) error {
		if tables--; tables < 0 {
			return damaged("it has more tables than fit in the file")
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return eachEntry(r, int64(first&qcow2Offset), 1<<q.clusterBits/int64(q.entryBytes), q.entryBytes, func(e uint64) error {
			if e&packed == 0 {
				return nil
			}
			at := int64(e & (1<<shift - 1))
			sectors := int64(e&(packed-1)>>shift) + 1
			if at/SectorBytes+sectors > (size+SectorBytes-1)/SectorBytes {
				return damaged("its size is %d bytes, but it has data at offset %d", size, at)
			}
			return nil
		})
	})
}

func qed(r io.ReaderAt, h []byte) (c content, err error) {
	const hasBacking = 1
	c = content{format: QED, size: int64(le.Uint64(h[48:]))}
	if le.Uint64(h[16:])&hasBacking != 0 {
		c.backing, err = nameAt(r, int64(le.Uint32(h[56:])), le.Uint32(h[60:]))
	}
	return c, err
}

func parallels(h []byte) content {
	sectors := le.Uint64(h[36:])
	if h[12] == 'p' { // "WithoutFreeSpace" has a 32-bit count
		sectors &= 1<<32 - 1
	}
	return content{format: Parallels, size: int64(min(sectors, 1<<53)) * SectorBytes}
}

const vdiSignature = 0xbeda107f

func vdi(h []byte) (content, error) {
	const difference = 4
	c := content{format: VDI, size: int64(le.Uint64(h[368:])), id: string(h[392:408])}
	if le.Uint32(h[76:]) == difference {
		c.backing, c.parentID = "a snapshot's base", string(h[424:440])
	}
	if n := le.Uint32(h[360:]); n != SectorBytes {
		return c, damaged("sectors of %d bytes", n)
	}
	return c, nil
}

// A VHD ends with a footer. A dynamic VHD also starts with a copy of it.
const (
	vhdCookie     = "conectix"
	vhdFixedDisk  = 2
	vhdDifference = 4
)

// vhdFixed parses the last sector of a headerless file as the footer of a fixed VHD, and reports whether it is one.
func vhdFixed(footer []byte, at int64) (content, bool) {
	if len(footer) < SectorBytes-1 || string(footer[:len(vhdCookie)]) != vhdCookie || be.Uint32(footer[60:]) != vhdFixedDisk {
		return content{}, false
	}
	size := int64(be.Uint64(footer[48:]))
	return content{format: VHD, size: size, direct: true, id: string(footer[68:84]), suspended: footer[84] != 0}, size > 0 && size <= at
}

func vhdDynamic(r io.ReaderAt, h []byte, size int64) (content, error) {
	// Use the footer's size field. Its CHS geometry is smaller in images that VirtualBox created.
	c := content{format: VHD, size: int64(be.Uint64(h[48:])), id: string(h[68:84]), suspended: h[84] != 0}
	if be.Uint32(h[60:]) == vhdDifference {
		c.backing = "a snapshot's base"
		if dynamic, err := header(r, int64(be.Uint64(h[16:])), 56); err == nil { // such an image is rejected anyway
			c.parentID = string(dynamic[40:])
		}
	}
	footer, err := header(r, (size-1)/SectorBytes*SectorBytes, len(vhdCookie))
	if err == nil && string(footer) != vhdCookie {
		err = damaged("its last sector is not a VHD footer")
	}
	return c, err
}
