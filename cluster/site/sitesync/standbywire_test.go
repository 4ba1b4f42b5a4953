package sitesync

import (
	"bytes"
	"crypto/rand"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
)

func TestBatchesAreCompressedIfThatHelps(t *testing.T) {
	random := make([]byte, cbt.BlockBytes)
	rand.Read(random)
	for compresses, block := range map[bool][]byte{false: random, true: bytes.Repeat([]byte("patient "), cbt.BlockBytes/8)} {
		want := extent{Disk: 1, Offset: 3 * cbt.BlockBytes, Bytes: cbt.BlockBytes, Sum: cbt.SumOf(block)}
		batch, found := appendExtent(nil, want, block), 0
		encoded := encodeBatch(batch, nil)
		err := eachExtent(encoded, func(e extent, data []byte) error {
			if e == want && bytes.Equal(data, block) {
				found++
			}
			return nil
		})
		if err != nil || found != 1 || compresses != (len(encoded) < len(batch)/2) {
			t.Errorf("%d bytes became %d, with %d extents: %v", len(batch), len(encoded), found, err)
		}
		if eachExtent(encoded[:len(encoded)-1], func(extent, []byte) error { return nil }) == nil {
			t.Error("a truncated batch was accepted")
		}
	}
}
