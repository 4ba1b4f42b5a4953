// Package filerestore lists and copies the files in a restore point. It implements `pollux serve-files`, which the
// daemon starts.
//
// libguestfs mounts the file systems in its own VM, the appliance. The appliance runs in a sandbox that gets the
// decrypted disks read-only, and no keys. All its output is untrusted.
package filerestore

import (
	"bufio"
	"context"
	"encoding/gob"
	"io"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
)

// Serve implements the protocol of exports.FilesCommand until its input ends.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	requests, chunks := gob.NewDecoder(in), chunkWriter{gob.NewEncoder(out)}
	var r Reader
	defer r.Close()
	if err := requests.Decode(&r.Source); err != nil {
		return err
	}
	for w := bufio.NewWriterSize(chunks, exports.ChunkBytes); ; {
		var q exports.FileRequest
		if err := requests.Decode(&q); err != nil {
			return err
		}
		last := exports.Chunk{End: true}
		if err := r.Answer(ctx, q, w); err != nil {
			last.Error = err.Error()
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if err := chunks.Encode(last); err != nil {
			return err
		}
	}
}

type chunkWriter struct{ *gob.Encoder }

func (w chunkWriter) Write(p []byte) (int, error) { return len(p), w.Encode(exports.Chunk{Data: p}) }
