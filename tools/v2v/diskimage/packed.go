package diskimage

import (
	"bufio"
	"bytes"
	"compress/bzip2"
	"context"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// packer is a compression format in which images are distributed.
type packer struct {
	name, magic, suffix string
	open                func(*bufio.Reader) (io.Reader, error)
}

// note returns a sentence that describes what an import does with such a file.
func (p *packer) note() string {
	if p == &joining {
		return "It is split; the parts are joined on import."
	}
	return "It is compressed with " + p.name + ", and is decompressed on import."
}

// maxWindow limits the memory that decompression may use. All tools stay below it with their default settings.
const maxWindow = 128 << 20

var packers = []packer{
	{"gzip", "\x1f\x8b\x08", ".gz", func(r *bufio.Reader) (io.Reader, error) { return newGzip(r) }},
	{"xz", "\xfd7zXZ\x00", ".xz", func(r *bufio.Reader) (io.Reader, error) { return xz.ReaderConfig{DictCap: maxWindow}.NewReader(r) }},
	{"zstd", "\x28\xb5\x2f\xfd", ".zst", func(r *bufio.Reader) (io.Reader, error) {
		d, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return d.IOReadCloser(), nil
	}},
	{"bzip2", "BZh", ".bz2", func(r *bufio.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }},
}

// packing returns the compression format of a file that starts with head, or nil if it is not compressed.
func packing(head []byte) *packer {
	for i, p := range packers {
		if !bytes.HasPrefix(head, []byte(p.magic)) {
			continue
		}
		// Three letters are weak evidence, so also check the block or end-of-stream magic that follows bzip2's level.
		if p.name == "bzip2" && (len(head) < 10 || string(head[4:10]) != "\x31\x41\x59\x26\x53\x59" && string(head[4:10]) != "\x17\x72\x45\x38\x50\x90") {
			continue
		}
		return &packers[i]
	}
	return nil
}

// gzipMembers reads a gzip file with one or more members. Like gzip, it treats trailing zeros as padding.
type gzipMembers struct {
	from   *bufio.Reader
	member *gzip.Reader
}

func newGzip(from *bufio.Reader) (*gzipMembers, error) {
	r, err := gzip.NewReader(from)
	if err != nil {
		return nil, err
	}
	r.Multistream(false)
	return &gzipMembers{from, r}, nil
}

func (g *gzipMembers) Read(p []byte) (int, error) {
	for {
		n, err := g.member.Read(p)
		if err != io.EOF {
			return n, err
		}
		if n > 0 {
			return n, nil // the next call gets io.EOF again
		}
		if err := g.next(); err != nil {
			return 0, err
		}
	}
}

// next advances to the next member. It returns io.EOF if there is none.
func (g *gzipMembers) next() error {
	for b := byte(0); b == 0; {
		var err error
		if b, err = g.from.ReadByte(); err != nil {
			return err
		}
	}
	if err := g.from.UnreadByte(); err != nil {
		return err
	}
	if err := g.member.Reset(g.from); err != nil {
		return err
	}
	g.member.Multistream(false)
	return nil
}

// counted is a cancellable reader that reports the size of each read.
type counted struct {
	ctx  context.Context
	from io.Reader
	read func(n int)
}

func (c counted) Read(p []byte) (int, error) {
	if err := c.ctx.Err(); err != nil {
		return 0, err
	}
	n, err := c.from.Read(p)
	c.read(n)
	return n, err
}

// unpack returns a reader that decompresses from. It calls read with the number of compressed bytes of each read.
func (p *packer) unpack(ctx context.Context, from io.Reader, read func(int)) (io.Reader, error) {
	r, err := p.open(bufio.NewReaderSize(counted{ctx, from, read}, 1<<20))
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if err != nil {
		return nil, damaged("decompress with %s: %v", p.name, err)
	}
	return r, nil
}
