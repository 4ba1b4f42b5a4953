package memimage

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/pollux-ha/pollux/storage/durable"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// WriteFile writes an image to a new file and returns its size. The file is renamed to path only once it is complete
// and durable. It is encrypted unless key is "".
func WriteFile(path string, key encryption.PublicKey, h Header, ram io.ReaderAt, progress Progress) (int64, error) {
	f, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return 0, err
	}
	w := &durable.SyncingWriter{File: f}
	if err = key.Write(w, func(w io.Writer) error { return Write(w, h, ram, progress) }); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = durable.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // if this fails, the daemon removes it
		return 0, fmt.Errorf("write %s: %w", path, err)
	}
	return w.Written, nil
}

// ReadFile is like Read, for a file that may be encrypted. fileKey comes from encryption.Keys.FileKey.
func ReadFile(f *os.File, fileKey []byte, want Identity, ram []byte, progress Progress) (Header, error) {
	if !encryption.IsEncrypted(f) {
		return Read(f, want, ram, progress)
	}
	r, err := encryption.Decrypt(f, fileKey)
	if err != nil {
		return Header{}, damaged(err)
	}
	return Read(r, want, ram, progress)
}
