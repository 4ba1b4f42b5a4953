package sitesync

import (
	"encoding/binary"
	"errors"
	"slices"
	"sync"

	"github.com/klauspost/compress"
	"github.com/klauspost/compress/zstd"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// An update of a standby is a BeginRequest, any number of SumsRequests, batches of blocks in any order, and a
// CommitRequest. A batch has extents, each followed by its data unless that is zeros. It is sent as a zstd frame, or as
// it is: the first extent's disk number is never zstd's magic number.

// BeginRequest begins an update of a guest's standby.
type BeginRequest struct {
	Guest string `json:"guest"`
	ID    string `json:"id"`
	UUID  string `json:"uuid"`
	// Disks have the sender's storage names.
	Disks      []standby.Disk `json:"disks"`
	RPOSeconds int64          `json:"rpo_seconds,omitempty"`
}

// SumsRequest asks for the checksums of up to Count segments.
type SumsRequest struct {
	Guest   string `json:"guest"`
	ID      string `json:"id"`
	Disk    int    `json:"disk"`
	Segment int64  `json:"segment"`
	Count   int    `json:"count"`
}

// CommitRequest completes an update.
type CommitRequest struct {
	Guest       string                  `json:"guest"`
	ID          string                  `json:"id"`
	Description backupstore.Description `json:"description"`
}

type extent struct {
	Disk, Zeros   uint32
	Offset, Bytes int64
	Sum           cbt.Sum // of the data, which is one block; zero if the sender has not computed it
}

const (
	extentBytes = 24 + cbt.SumBytes
	// maxBatchBytes leaves a request space for zstd's overhead.
	maxBatchBytes = MaxChunkBytes - cbt.BlockBytes/2
	// maxSegments keeps the checksums of a response below maxResponseBytes.
	maxSegments = 16
)

var (
	batchEncoder = sync.OnceValue(func() *zstd.Encoder {
		e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(MaxChunkBytes), zstd.WithEncoderCRC(false)) // the options are valid
		return e
	})
	batchDecoder = sync.OnceValue(func() *zstd.Decoder {
		d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(MaxChunkBytes))
		return d
	})
	buffers = sync.Pool{New: func() any { return new([MaxChunkBytes]byte) }}
)

func appendExtent(batch []byte, e extent, data []byte) []byte {
	batch, _ = binary.Append(batch, binary.LittleEndian, e) // it has a fixed size
	return append(batch, data...)
}

// encodeBatch may use a buffer. It does not copy a batch that looks encrypted or compressed throughout.
func encodeBatch(batch, buffer []byte) []byte {
	const sampleBytes, minCompressibility = 2 << 10, 0.1
	for block := range slices.Chunk(batch, cbt.BlockBytes) {
		if compress.Estimate(block[:min(len(block), sampleBytes)]) > minCompressibility {
			return batchEncoder().EncodeAll(batch, buffer)
		}
	}
	return batch
}

// eachExtent calls do for the extents of an encoded batch. data is nil for zeros.
func eachExtent(batch []byte, do func(e extent, data []byte) error) (err error) {
	if new(zstd.Header).Decode(batch) == nil {
		buf := buffers.Get().(*[MaxChunkBytes]byte)
		defer buffers.Put(buf)
		batch, err = batchDecoder().DecodeAll(batch, buf[:0])
	}
	for len(batch) > 0 && err == nil {
		var e extent
		if _, err := binary.Decode(batch, binary.LittleEndian, &e); err != nil {
			return err
		}
		var data []byte
		if batch = batch[extentBytes:]; e.Zeros == 0 {
			if e.Bytes <= 0 || e.Bytes > int64(len(batch)) {
				return errors.New("a batch of blocks is truncated")
			}
			data, batch = batch[:e.Bytes], batch[e.Bytes:]
		}
		err = do(e, data)
	}
	return err
}
