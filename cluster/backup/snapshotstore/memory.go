package snapshotstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/zeebo/xxh3"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// Only a guest's process parses and checks a memory image. The checksum file reveals damage before a revert has
// discarded anything.
const memoryFile, sumFile = "memory.img", "memory.sum"

// MemoryWriter writes the image of a guest's memory.
type MemoryWriter struct {
	file     durable.SyncingWriter
	sum      *xxh3.Hasher // of the file, so that verification needs no key
	stream   io.WriteCloser
	received bool
}

// BeginMemory creates a memory image in a directory from Store.Begin. It is encrypted unless key is "". The caller must
// call Close.
func BeginMemory(dir string, key encryption.PublicKey) (*MemoryWriter, error) {
	f, err := os.OpenFile(filepath.Join(dir, memoryFile), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	m := &MemoryWriter{file: durable.SyncingWriter{File: f}, sum: xxh3.New()}
	if m.stream, err = key.Writer(io.MultiWriter(&m.file, m.sum)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return m, nil
}

func (m *MemoryWriter) Write(p []byte) (int, error) {
	m.received = true
	return m.stream.Write(p)
}

// Finish makes the image durable.
func (m *MemoryWriter) Finish() error {
	if !m.received {
		return errors.New("the guest's process did not send its memory")
	}
	if err := errors.Join(m.stream.Close(), m.file.File.Sync()); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(filepath.Dir(m.file.File.Name()), sumFile), sumText(m.sum), 0o600)
}

// Close closes the file.
func (m *MemoryWriter) Close() error { return m.file.File.Close() }

func sumText(h *xxh3.Hasher) []byte { return fmt.Appendf(nil, "xxh3 %x\n", h.Sum128().Bytes()) }

// Memory is the open memory image of a snapshot. It stays readable if the snapshot is deleted.
type Memory struct {
	Bytes int64
	file  *os.File
	sum   []byte
}

// OpenMemory opens the image in a snapshot's directory. The caller must call Close.
func OpenMemory(dir string) (*Memory, error) {
	sum, err := os.ReadFile(filepath.Join(dir, sumFile))
	if err != nil {
		return nil, err
	}
	f, err := os.Open(filepath.Join(dir, memoryFile))
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &Memory{info.Size(), f, sum}, nil
}

// Restore is CopyTo for a revert. It fails if the key is missing, and encrypts an image from before encryption was enabled.
func (m *Memory) Restore(ctx context.Context, to io.Writer, keys encryption.Keys, progress func(done, all int64)) error {
	if !encryption.IsEncrypted(m.file) {
		return keys.Current.Write(to, func(w io.Writer) error { return m.CopyTo(ctx, w, progress) })
	}
	if _, _, err := keys.FileKey(m.file); err != nil {
		return err
	}
	return m.CopyTo(ctx, to, progress)
}

var errMemoryDamaged = errors.New("its file is damaged")

// CopyTo copies the whole image, and fails if its checksum does not match.
func (m *Memory) CopyTo(ctx context.Context, to io.Writer, progress func(done, all int64)) error {
	const piece = 1 << 20
	sum, buf, file := xxh3.New(), make([]byte, piece), backupstore.StoredRaw(m.file, m.Bytes)
	for at := int64(0); at < m.Bytes; at += piece {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if _, err := io.CopyBuffer(io.MultiWriter(to, sum), io.NewSectionReader(file, at, min(piece, m.Bytes-at)), buf); err != nil {
			return err
		}
		progress(min(at+piece, m.Bytes), m.Bytes)
	}
	if !bytes.Equal(sumText(sum), m.sum) {
		return errMemoryDamaged
	}
	return nil
}

// Close closes the file.
func (m *Memory) Close() error { return m.file.Close() }

// damageFile holds the reason why VerifyMemory has failed.
const damageFile = "memory.damaged"

// VerifyMemory verifies the memory image of a snapshot, and records the result for MemoryDamage.
func VerifyMemory(ctx context.Context, dir string, progress func(done, all int64)) error {
	m, err := backupstore.Retry(func() (*Memory, error) { return OpenMemory(dir) })
	if err == nil {
		defer m.Close()
		if err = m.CopyTo(ctx, io.Discard, progress); errors.Is(err, errMemoryDamaged) { // only a repeatable mismatch counts
			fsproxy.Fadvise(m.file, 0, 0, unix.FADV_DONTNEED)
			err = m.CopyTo(ctx, io.Discard, progress)
		}
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case backupstore.IsUnreadable(err):
		return err
	case err == nil:
		return os.RemoveAll(filepath.Join(dir, damageFile))
	}
	return durable.WriteFile(filepath.Join(dir, damageFile), []byte(memoryFile+": "+err.Error()), 0o600)
}

// MemoryDamage returns what the last VerifyMemory found wrong; "" if nothing.
func MemoryDamage(dir string) string {
	reason, _ := os.ReadFile(filepath.Join(dir, damageFile)) // usually there is none
	return string(reason)
}
