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
	// perTable is how many clusters of a disk a table speaks of: 512 MiB.
	perTable = ClusterBytes / 8
	sumBytes = 16
	// tableBytes are those of a table with the sums behind it.
	tableBytes = ClusterBytes + perTable*sumBytes

	// MaxBytes bounds a disk. It is what a guest's disk may have.
	MaxBytes = 64 << 40
	// MaxChain is how many images a backup consists of at most, so that it can be read with few open files. After that many the next one is whole.
	MaxChain = 128
)

// Fields of qcow2 (docs/interop/qcow2.txt of QEMU).
const (
	magic        = "QFI\xfb"
	headerBytes  = 104
	formatIsNext = 0xe2792aca // the extension with the backing file's format
	ownIsNext    = 0x706c7578 // ours, which others skip
	aboutIsNext  = 0x706c7579 // ours, with the Description
	inUse        = 1 << 63    // of an entry: nothing else refers to the cluster
	isZero       = 1          // of an entry: the cluster has zeros, whatever the backing file has
	place        = 0x00fffffffffffe00
)

// Our extension is the first one, so it lies at a fixed place.
const (
	ownAt    = headerBytes + 8
	ownBytes = 8 + 8 + 4 + 4 + 2*sha256.Size
	// rootAt is where the sum of all tables lies, which does not include itself.
	rootAt = ownAt + ownBytes - sha256.Size
)

var be = binary.BigEndian

var (
	// ErrNoBackup says that a file has none of the sums of a backup.
	ErrNoBackup = errors.New("it is not an image from `pollux guest backup --to`")
	// ErrDamaged says that an image is not as it was written.
	ErrDamaged = errors.New("it is damaged")
)

type digest [sha256.Size]byte

// head is what the first cluster of an image says.
type head struct {
	size   int64  // of the disk
	before string // the name of the image that has what is not in this one; "": there is none
	// first, counts and sums are where the first table, the table of reference counts and the sums of tables lie.
	first, counts, sums int64
	countClusters       int
	time                time.Time
	disks               int    // that were copied as of the same moment
	of                  digest // of the image before
	root                digest // of the tables, and of this
	about               string // the Description of the guest, as JSON; "": none
}

func tables(size int64) int {
	return int((size + perTable*ClusterBytes - 1) / (perTable * ClusterBytes))
}

// encode makes the first cluster, but for the root.
func (h head) encode() []byte {
	b := make([]byte, headerBytes, ClusterBytes)
	copy(b, magic)
	be.PutUint32(b[4:], 3)
	be.PutUint32(b[20:], clusterBits)
	be.PutUint64(b[24:], uint64(h.size))
	be.PutUint32(b[36:], uint32(tables(h.size)))
	be.PutUint64(b[40:], uint64(h.first))
	be.PutUint64(b[48:], uint64(h.counts))
	be.PutUint32(b[56:], uint32(h.countClusters))
	be.PutUint32(b[96:], 4) // a reference count has 2^4 bits
	be.PutUint32(b[100:], headerBytes)
	b = be.AppendUint32(b, ownIsNext)
	b = be.AppendUint32(b, ownBytes)
	b = be.AppendUint64(b, uint64(h.sums))
	b = be.AppendUint64(b, uint64(h.time.Unix()))
	b = be.AppendUint32(b, uint32(h.disks))
	b = be.AppendUint32(b, 0)
	b = append(b, h.of[:]...)
	b = append(b, make([]byte, sha256.Size)...)
	if h.about != "" {
		b = be.AppendUint32(b, aboutIsNext)
		b = be.AppendUint32(b, uint32(len(h.about)))
		b = append(b, h.about...)
		b = append(b, make([]byte, -len(b)&7)...)
	}
	if h.before != "" {
		b = be.AppendUint32(b, formatIsNext)
		b = be.AppendUint32(b, 5)
		b = append(b, "qcow2\x00\x00\x00"...)
	}
	b = append(b, make([]byte, 8)...) // the end of the extensions
	if h.before != "" {
		be.PutUint64(b[8:], uint64(len(b)))
		be.PutUint32(b[16:], uint32(len(h.before)))
		b = append(b, h.before...)
	}
	return b[:ClusterBytes]
}

// decode reads the first cluster of an image. What encode would have written otherwise is damage.
func decode(b []byte) (h head, err error) {
	if string(b[:len(magic)]) != magic || be.Uint32(b[headerBytes:]) != ownIsNext || be.Uint32(b[headerBytes+4:]) != ownBytes {
		return h, ErrNoBackup
	}
	h = head{
		size: int64(be.Uint64(b[24:])), first: int64(be.Uint64(b[40:])), counts: int64(be.Uint64(b[48:])), countClusters: int(be.Uint32(b[56:])),
		sums: int64(be.Uint64(b[ownAt:])), time: time.Unix(int64(be.Uint64(b[ownAt+8:])), 0), disks: int(be.Uint32(b[ownAt+16:])),
		of: digest(b[rootAt-sha256.Size:]), root: digest(b[rootAt:]),
	}
	if next := b[ownAt+ownBytes:]; be.Uint32(next) == aboutIsNext {
		h.about = string(next[8:][:min(be.Uint32(next[4:]), aboutMax)])
	}
	if at, n := be.Uint64(b[8:]), uint64(be.Uint32(b[16:])); at != 0 {
		if at > ClusterBytes || n > ClusterBytes-at {
			return h, fmt.Errorf("%w: the name of its backing file is missing", ErrDamaged)
		}
		h.before = string(b[at:][:n])
	}
	if h.size <= 0 || h.size > MaxBytes || h.first < 0 || h.sums < 0 {
		return h, fmt.Errorf("%w: its header is inconsistent", ErrDamaged)
	}
	want := h.encode()
	copy(want[rootAt:], h.root[:])
	if !bytes.Equal(b, want) {
		return h, fmt.Errorf("%w: its header was modified, possibly by another program that wrote to the image", ErrDamaged)
	}
	return h, nil
}

// rootOf is the sum of a header, of the first table and of the sums of the others.
func rootOf(header, first, sums []byte) (d digest) {
	s := sha256.New()
	s.Write(header[:rootAt])
	s.Write(header[rootAt+sha256.Size:])
	s.Write(first)
	s.Write(sums)
	s.Sum(d[:0])
	return d
}

// table says of 512 MiB of a disk where their clusters lie in an image, and which sums they have. The sums are also of clusters that only an image
// before this one has. Zeros have the sum zero.
type table [tableBytes]byte

func (t *table) entry(k int64) uint64       { return be.Uint64(t[k*8:]) }
func (t *table) setEntry(k int64, e uint64) { be.PutUint64(t[k*8:], e) }
func (t *table) sum(k int64) []byte         { return t[ClusterBytes+k*sumBytes:][:sumBytes] }

var zeros [ClusterBytes]byte

// sumOf is the sum of a cluster.
func sumOf(data []byte) (s [sumBytes]byte) {
	if bytes.Equal(data, zeros[:len(data)]) {
		return s
	}
	d := sha256.Sum256(data)
	return [sumBytes]byte(d[:])
}
