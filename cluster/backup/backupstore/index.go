package backupstore

import (
	"crypto/cipher"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
	"golang.org/x/crypto/chacha20poly1305"
)

// An index file is indexMagic, the SHA-256 of the rest, and a zstd frame with:
//
//	u32 length, indexHeader as JSON
//	for each 512 MiB of the disk    u64 blobRef of its table (0: all zeros), the table's SHA-256
//	for each slot                   u32 backup number (0: unused), u64 run, u32 size of the pack
//
// An encrypted index is an age file with that content.
const (
	indexSuffix = ".index"
	indexMagic  = "POLLUXB1"

	tableRefBytes = 8 + sha256.Size
	slotBytes     = 16
	maxIndexBytes = 128 << 20
)

// index describes one disk of a packed backup. It lists every pack that the disk needs, and no other index.
type index struct {
	indexHeader
	slots []pack
	seal  cipher.AEAD // nil unless the backup is encrypted
}

type indexHeader struct {
	Series      string    `json:"series"`
	Number      int       `json:"number"`
	Previous    int       `json:"previous,omitempty"` // the backup that it was compared with
	Size        int64     `json:"size"`
	Time        time.Time `json:"time"`
	Disks       int       `json:"disks"`
	Description string    `json:"description,omitempty"`
	// Key encrypts the blobs. Backups that share packs have the same one.
	Key []byte `json:"key,omitempty"`
	// Lock is how long the storage locks the index. It locks all its packs until PacksLockedUntil.
	Lock             time.Duration `json:"lock_ns,omitempty"`
	PacksLockedUntil time.Time     `json:"packs_locked_until,omitzero"`
}

// IsIndexName reports whether a file is named like the index of a packed backup.
func IsIndexName(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, encryptedSuffix), indexSuffix)
}

func indexName(series string, number int) string {
	return fmt.Sprintf("%s.%d%s", series, number, indexSuffix)
}

var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithAllLitEntropyCompression(true), zstd.WithEncoderCRC(false),
			zstd.WithWindowSize(256<<10), zstd.WithEncoderConcurrency(compressors())) // the options are valid
		return e
	})
	// decompressor fails if the result exceeds the capacity of its buffer.
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecodeAllCapLimit(true)) // the options are valid
		return d
	})
)

func (x *index) useKey() (err error) {
	if x.Key != nil {
		x.seal, err = chacha20poly1305.NewX(x.Key)
	}
	return err
}

// encode returns the content of the index file.
func (x *index) encode(tables []uint64, sums []digest) ([]byte, error) {
	header, err := json.Marshal(x.indexHeader)
	if err != nil {
		return nil, err
	}
	b := append(be.AppendUint32(nil, uint32(len(header))), header...)
	for part, ref := range tables {
		b = append(be.AppendUint64(b, ref), sums[part][:]...)
	}
	for _, p := range x.slots {
		b = be.AppendUint32(be.AppendUint64(be.AppendUint32(b, p.number), p.run), p.bytes)
	}
	frame := compressor().EncodeAll(b, nil)
	sum := sha256.Sum256(frame)
	return slices.Concat([]byte(indexMagic), sum[:], frame), nil
}

var errInconsistent = fmt.Errorf("%w: its content is inconsistent", ErrDamaged)

// readIndex loads an image that is an index file.
func (i *image) readIndex() error {
	if i.content.Size() < int64(len(indexMagic)+sha256.Size) || i.content.Size() > maxIndexBytes {
		return fmt.Errorf("%w: it has %d bytes", ErrDamaged, i.content.Size())
	}
	b := make([]byte, i.content.Size())
	if _, err := io.ReadFull(io.NewSectionReader(i.content, 0, i.content.Size()), b); err != nil {
		return cause(err)
	}
	root, frame := digest(b[len(indexMagic):]), b[len(indexMagic)+sha256.Size:]
	if string(b[:len(indexMagic)]) != indexMagic || sha256.Sum256(frame) != root {
		return fmt.Errorf("%w: checksum mismatch", ErrDamaged)
	}
	var h zstd.Header
	if h.Decode(frame) != nil || h.FrameContentSize > maxIndexBytes {
		return errInconsistent
	}
	b, err := decompressor().DecodeAll(frame, make([]byte, 0, max(h.FrameContentSize, 1<<10))) // short frames don't state their size
	if err != nil || len(b) < 4 || int(be.Uint32(b)) > len(b)-4 {
		return errInconsistent
	}
	x, end := &index{}, 4+int(be.Uint32(b))
	if json.Unmarshal(b[4:end], &x.indexHeader) != nil || x.useKey() != nil || x.Size <= 0 || x.Size > MaxBytes ||
		filepath.Base(x.Series) != x.Series || x.Number > math.MaxInt32 || len(x.Description) > maxDescriptionBytes {
		return errInconsistent
	}
	b, n := b[end:], tables(x.Size)
	if len(b) < n*tableRefBytes || (len(b)-n*tableRefBytes)%slotBytes != 0 {
		return errInconsistent
	}
	i.l1, i.sums = make([]uint64, n), make([]digest, n)
	for part := range n {
		i.l1[part], i.sums[part], b = be.Uint64(b), digest(b[8:]), b[tableRefBytes:]
	}
	for s := range slices.Chunk(b, slotBytes) {
		x.slots = append(x.slots, pack{number: be.Uint32(s), run: be.Uint64(s[4:]), bytes: be.Uint32(s[12:]), slot: uint32(len(x.slots))})
	}
	i.index, i.head = x, head{size: x.Size, time: x.Time, disks: x.Disks, root: root, descriptionJSON: x.Description}
	i.fileBytes += x.ownBytes()
	return nil
}

// ownBytes returns the size of the packs that this backup has added.
func (x *index) ownBytes() (n int64) {
	for _, p := range x.slots {
		if int(p.number) == x.Number {
			n += int64(p.bytes)
		}
	}
	return n
}

// packOf returns the pack that holds a blob. It is the zero value if the index lists none.
func (x *index) packOf(ref blobRef) pack {
	if ref.slot() >= len(x.slots) {
		return pack{}
	}
	return x.slots[ref.slot()]
}

// packs returns the packs that the disk needs.
func (x *index) packs() []pack {
	return slices.DeleteFunc(slices.Clone(x.slots), func(p pack) bool { return p.number == 0 })
}
