package images

import (
	"encoding/binary"
	"testing"
)

func TestATruncatedISOIsRefused(t *testing.T) {
	const size = 6 << 30
	head := make([]byte, HeadBytes)
	copy(head[16*2048:], "\x00CD001") // a boot record may come first
	primary := head[17*2048:]
	copy(primary, "\x01CD001")
	binary.LittleEndian.PutUint32(primary[80:], size/2048)
	binary.BigEndian.PutUint32(primary[84:], size/2048)
	binary.LittleEndian.PutUint16(primary[128:], 2048)
	for has, good := range map[int64]bool{size: true, size + 1<<20: true, size - 150*2048: true, size - 1<<20: false, size / 3: false} {
		if err := (Image{Kind: ISO, SizeBytes: has}).CheckHead(head); (err == nil) != good {
			t.Errorf("%d bytes: %v", has, err)
		}
	}
}
