package encryption

import (
	"errors"
	"io"

	"filippo.io/age"
)

// Wrap implements age.Recipient.
func (p PublicKey) Wrap(fileKey []byte) ([]*age.Stanza, error) {
	r, err := age.ParseX25519Recipient(string(p))
	if err != nil {
		return nil, err
	}
	stanzas, err := r.Wrap(fileKey)
	return append(stanzas, &age.Stanza{Type: keyStanza, Args: []string{p.ID()}}), err
}

// Writer encrypts to w or, if the key is "", passes the data through. Close completes the stream, and leaves w open.
func (p PublicKey) Writer(w io.Writer) (io.WriteCloser, error) {
	if p == "" {
		return passThrough{w}, nil
	}
	return age.Encrypt(w, p)
}

type passThrough struct{ io.Writer }

func (passThrough) Close() error { return nil }

// Write calls write with a Writer, and completes the stream.
func (p PublicKey) Write(to io.Writer, write func(io.Writer) error) error {
	w, err := p.Writer(to)
	if err == nil {
		err = write(w)
	}
	if err != nil {
		return err
	}
	return w.Close()
}

// ErrOutOfOrder is returned for a part of a File that has been written already.
var ErrOutOfOrder = errors.New("an encrypted file must be written in ascending order")

// File replaces an os.File that is written at ascending offsets and then synced once.
type File struct {
	file   WriteSyncer
	stream io.WriteCloser
	size   int64
}

// WriteSyncer is what a File writes to.
type WriteSyncer interface {
	io.Writer
	Sync() error
}

// NewFile begins to encrypt into an empty file.
func NewFile(f WriteSyncer, p PublicKey) (*File, error) {
	stream, err := age.Encrypt(f, p)
	return &File{file: f, stream: stream}, err
}

// Size is the length of the plaintext so far.
func (f *File) Size() int64 { return f.size }

// WriteAt writes at or beyond Size.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	if err := f.Truncate(off); err != nil {
		return 0, err
	}
	n, err := f.stream.Write(p)
	f.size += int64(n)
	return n, err
}

var zeros [64 << 10]byte

// Truncate extends the plaintext with zeros.
func (f *File) Truncate(size int64) error {
	if size < f.size {
		return ErrOutOfOrder
	}
	for f.size < size {
		n, err := f.stream.Write(zeros[:min(size-f.size, int64(len(zeros)))])
		if f.size += int64(n); err != nil {
			return err
		}
	}
	return nil
}

// Sync completes the file and makes it durable.
func (f *File) Sync() error {
	if err := f.stream.Close(); err != nil {
		return err
	}
	return f.file.Sync()
}
