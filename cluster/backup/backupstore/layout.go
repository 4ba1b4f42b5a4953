package backupstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

const (
	clusterBits = 16
	// ClusterBytes is the unit in which a disk is compared with its last backup.
	ClusterBytes = 1 << clusterBits
	// clustersPerTable is the number of disk clusters that one table maps: 512 MiB.
	clustersPerTable = ClusterBytes / 8
	sumBytes         = 16
	// tableBytes is the size of an L2 table and the checksums that follow it.
	tableBytes = ClusterBytes + clustersPerTable*sumBytes

	// MaxBytes is the maximum size of a disk, the same as for a guest's disk.
	MaxBytes = 64 << 40
	// MaxChain limits the images of a chain, so that reading it needs few open files. The backup after that many is a
	// full one.
	MaxChain = 128
)

// Fields of qcow2 (docs/interop/qcow2.txt of QEMU).
const (
	magic            = "QFI\xfb"
	headerBytes      = 104
	extBackingFormat = 0xe2792aca // header extension: the backing file's format
	extPollux        = 0x706c7578 // our header extension, which other tools skip
	extDescription   = 0x706c7579 // our header extension with the Description
	flagCopied       = 1 << 63    // table entry: the cluster's reference count is 1
	flagZero         = 1          // table entry: zeros, whatever the backing file has
	offsetMask       = 0x00fffffffffffe00
)

// Our extension comes first, so its offset is fixed.
const (
	polluxExtOffset = headerBytes + 8
	polluxExtBytes  = 8 + 8 + 4 + 4 + 2*sha256.Size
	// rootOffset is the offset of the root checksum, which does not cover itself.
	rootOffset = polluxExtOffset + polluxExtBytes - sha256.Size
)

var be = binary.BigEndian

var (
	// ErrNoBackup means that a file lacks the checksums of a backup image.
	ErrNoBackup = errors.New("it is not an image from `pollux guest backup --to`")
	// ErrDamaged means that an image differs from what was written.
	ErrDamaged = errors.New("it is damaged")
)

type digest [sha256.Size]byte

// head is the decoded first cluster of an image.
type head struct {
	size    int64  // of the disk
	backing string // name of the backing file; "" if there is none
	// Offsets of the L1 table, the refcount table and the table checksums.
	l1Offset, refcountOffset, sumsOffset int64
	refcountClusters                     int
	time                                 time.Time
	disks                                int    // number of disks in the same backup
	backingRoot                          digest // root checksum of the backing file
	root                                 digest // checksum of the tables and this header
	descriptionJSON                      string // the guest's Description; "" if there is none
}

func tables(size int64) int {
	return int((size + clustersPerTable*ClusterBytes - 1) / (clustersPerTable * ClusterBytes))
}

// encode returns the first cluster, without the root checksum.
func (h head) encode() []byte {
	b := make([]byte, headerBytes, ClusterBytes)
	copy(b, magic)
	be.PutUint32(b[4:], 3)
	be.PutUint32(b[20:], clusterBits)
	be.PutUint64(b[24:], uint64(h.size))
	be.PutUint32(b[36:], uint32(tables(h.size)))
	be.PutUint64(b[40:], uint64(h.l1Offset))
	be.PutUint64(b[48:], uint64(h.refcountOffset))
	be.PutUint32(b[56:], uint32(h.refcountClusters))
	be.PutUint32(b[96:], 4) // a reference count has 2^4 bits
	be.PutUint32(b[100:], headerBytes)
	b = be.AppendUint32(b, extPollux)
	b = be.AppendUint32(b, polluxExtBytes)
	b = be.AppendUint64(b, uint64(h.sumsOffset))
	b = be.AppendUint64(b, uint64(h.time.Unix()))
	b = be.AppendUint32(b, uint32(h.disks))
	b = be.AppendUint32(b, 0)
	b = append(b, h.backingRoot[:]...)
	b = append(b, make([]byte, sha256.Size)...)
	if h.descriptionJSON != "" {
		b = be.AppendUint32(b, extDescription)
		b = be.AppendUint32(b, uint32(len(h.descriptionJSON)))
		b = append(b, h.descriptionJSON...)
		b = append(b, make([]byte, -len(b)&7)...)
	}
	if h.backing != "" {
		b = be.AppendUint32(b, extBackingFormat)
		b = be.AppendUint32(b, 5)
		b = append(b, "qcow2\x00\x00\x00"...)
	}
	b = append(b, make([]byte, 8)...) // the end of the extensions
	if h.backing != "" {
		be.PutUint64(b[8:], uint64(len(b)))
		be.PutUint32(b[16:], uint32(len(h.backing)))
		b = append(b, h.backing...)
	}
	return b[:ClusterBytes]
}

// decode parses the first cluster of an image. Any difference from what encode would write counts as damage.
func decode(b []byte) (h head, err error) {
	if string(b[:len(magic)]) != magic || be.Uint32(b[headerBytes:]) != extPollux || be.Uint32(b[headerBytes+4:]) != polluxExtBytes {
		return h, ErrNoBackup
	}
	h = head{
		size: int64(be.Uint64(b[24:])), l1Offset: int64(be.Uint64(b[40:])), refcountOffset: int64(be.Uint64(b[48:])), refcountClusters: int(be.Uint32(b[56:])),
		sumsOffset: int64(be.Uint64(b[polluxExtOffset:])), time: time.Unix(int64(be.Uint64(b[polluxExtOffset+8:])), 0), disks: int(be.Uint32(b[polluxExtOffset+16:])),
		backingRoot: digest(b[rootOffset-sha256.Size:]), root: digest(b[rootOffset:]),
	}
	if next := b[polluxExtOffset+polluxExtBytes:]; be.Uint32(next) == extDescription {
		h.descriptionJSON = string(next[8:][:min(be.Uint32(next[4:]), maxDescriptionBytes)])
	}
	if at, n := be.Uint64(b[8:]), uint64(be.Uint32(b[16:])); at != 0 {
		if at > ClusterBytes || n > ClusterBytes-at {
			return h, fmt.Errorf("%w: the name of its backing file is missing", ErrDamaged)
		}
		h.backing = string(b[at:][:n])
	}
	if h.size <= 0 || h.size > MaxBytes || h.l1Offset < 0 || h.sumsOffset < 0 {
		return h, fmt.Errorf("%w: its header is inconsistent", ErrDamaged)
	}
	want := h.encode()
	copy(want[rootOffset:], h.root[:])
	if !bytes.Equal(b, want) {
		return h, fmt.Errorf("%w: its header was modified, possibly by another program that wrote to the image", ErrDamaged)
	}
	return h, nil
}

// rootOf returns the root checksum, which covers the header, the L1 table and the checksums of the L2 tables.
func rootOf(header, first, sums []byte) (d digest) {
	s := sha256.New()
	s.Write(header[:rootOffset])
	s.Write(header[rootOffset+sha256.Size:])
	s.Write(first)
	s.Write(sums)
	s.Sum(d[:0])
	return d
}

// table is the L2 table for 512 MiB of a disk, followed by the checksums of those clusters. The checksums also cover
// clusters that only backing files hold. A cluster of zeros has the checksum zero.
type table [tableBytes]byte

func (t *table) entry(k int64) uint64       { return be.Uint64(t[k*8:]) }
func (t *table) setEntry(k int64, e uint64) { be.PutUint64(t[k*8:], e) }
func (t *table) sum(k int64) []byte         { return t[ClusterBytes+k*sumBytes:][:sumBytes] }

var zeros [ClusterBytes]byte

// sumOf returns the checksum of a cluster.
func sumOf(data []byte) (s [sumBytes]byte) {
	if bytes.Equal(data, zeros[:len(data)]) {
		return s
	}
	d := sha256.Sum256(data)
	return [sumBytes]byte(d[:])
}
