package initialsync

import (
	"bytes"
	"io"
	"testing"

	"github.com/zeebo/xxh3"
)

type countingReader struct {
	io.ReaderAt
	bytes int
}

func (r *countingReader) ReadAt(p []byte, off int64) (int, error) {
	r.bytes += len(p)
	return r.ReaderAt.ReadAt(p, off)
}

func TestChunkComparison(t *testing.T) {
	with := func(at int) []byte {
		b := make([]byte, region)
		b[at] = 1
		return b
	}
	zeros, summed := chunkDigest{zeros: 1}, chunkDigest{sum: xxh3.Hash128(with(0)).Bytes()}
	for name, c := range map[string]struct {
		replica      chunkDigest
		disk         []byte
		equal, fails bool
		reads        int // bytes at most
	}{
		"zeros on both hosts":         {replica: zeros, disk: make([]byte, region), equal: true, reads: region + 512},
		"data in the first sector":    {replica: zeros, disk: with(511), reads: 512},
		"data only in the last":       {replica: zeros, disk: with(region - 1), reads: region + 512},
		"the same data":               {replica: summed, disk: with(0), equal: true, reads: region},
		"other data":                  {replica: summed, disk: with(1), reads: region},
		"a short disk against zeros":  {replica: zeros, disk: make([]byte, 1024), fails: true, reads: region + 512},
		"a short disk against a hash": {replica: summed, disk: with(0)[:1024], fails: true, reads: region},
	} {
		r := &countingReader{ReaderAt: bytes.NewReader(c.disk)}
		equal, err := c.replica.matches(r, 0, bytes.Repeat([]byte{0xee}, region))
		if equal != c.equal || (err != nil) != c.fails || r.bytes > c.reads {
			t.Errorf("%s: equal %v, error %v, %d bytes read", name, equal, err, r.bytes)
		}
	}
}
