package images

import (
	"encoding/binary"
	"slices"

	"github.com/pollux-ha/pollux/storage/cdimage"
)

// isoPadding is the run-out that mastering tools append and count, and that a copy of a real disc may lack.
const isoPadding = 152 * cdimage.Block

// isoSize returns the size that the primary volume descriptor declares (ECMA-119, 8.4), or 0 if there is none, as in a
// pure UDF image.
func isoSize(head []byte) int64 {
	for d := range slices.Chunk(head[min(len(head), 16*cdimage.Block):], cdimage.Block) {
		if len(d) < cdimage.Block || string(d[:6]) != "\x01CD001" {
			continue
		}
		if blocks := binary.LittleEndian.Uint32(d[80:]); blocks == binary.BigEndian.Uint32(d[84:]) {
			return int64(blocks) * int64(binary.LittleEndian.Uint16(d[128:]))
		}
	}
	return 0
}
