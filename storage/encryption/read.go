package encryption

import (
	"errors"
	"io"
	"regexp"

	"filippo.io/age"
)

const (
	intro          = "age-encryption.org/v1\n"
	keyStanza      = "pollux-key"
	maxHeaderBytes = 16 << 10
)

var idSyntax = regexp.MustCompile(`^[0-9a-f]{16}$`)

// IsEncrypted reports whether a file begins like an age file.
func IsEncrypted(f io.ReaderAt) bool {
	b := make([]byte, len(intro))
	n, _ := f.ReadAt(b, 0) // the caller's next read reports an error
	return string(b[:n]) == intro
}

// identity tries all keys of a set, and remembers the one that fits.
type identity struct {
	keys Keys
	used PublicKey
}

func (i *identity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	named := "of unknown ID"
	for _, s := range stanzas {
		if s.Type == keyStanza && len(s.Args) == 1 && idSyntax.MatchString(s.Args[0]) {
			named = s.Args[0]
		}
	}
	var failure error = MissingKey(named)
	for public, secret := range i.keys.secrets {
		if fileKey, err := secret.Unwrap(stanzas); !errors.Is(err, age.ErrIncorrectIdentity) {
			i.used = public
			return fileKey, err
		}
		if public.ID() == named {
			failure = errors.New("its encryption header was modified")
		}
	}
	return nil, failure
}

// FileKey returns the key that decrypts only this file, and the key of the set that has unlocked it.
func (k Keys) FileKey(f io.ReaderAt) ([]byte, PublicKey, error) {
	header, err := age.ExtractHeader(io.NewSectionReader(f, 0, maxHeaderBytes))
	if err != nil {
		return nil, "", headerError{err}
	}
	i := identity{keys: k}
	fileKey, err := age.DecryptHeader(header, &i)
	return fileKey, i.used, err
}

// headerError hides the parser's message, which quotes the file.
type headerError struct{ error }

func (headerError) Error() string   { return "its encryption header is unreadable" }
func (e headerError) Unwrap() error { return e.error }

// Open returns the plaintext of a file for random access, and its key. Every read is authenticated.
func (k Keys) Open(f io.ReaderAt, size int64) (*io.SectionReader, PublicKey, error) {
	fileKey, used, err := k.FileKey(f)
	if err != nil {
		return nil, "", err
	}
	file := &batchedFile{ReaderAt: f}
	r, n, err := age.DecryptReaderAt(file, size, age.NewInjectedFileKeyIdentity(fileKey))
	if err != nil {
		return nil, "", err
	}
	file.payload = size - n - chunks(n)*(sealedChunk-plainChunk)
	return io.NewSectionReader(fullReader{r, file}, 0, n), used, nil
}

// fullReader reports io.EOF only for short reads, as files do.
type fullReader struct {
	io.ReaderAt
	file *batchedFile
}

func (r fullReader) ReadAt(p []byte, off int64) (int, error) {
	if len(p) > plainChunk {
		defer r.file.prefetch(off, off+int64(len(p)))()
	}
	n, err := r.ReaderAt.ReadAt(p, off)
	if n == len(p) && err == io.EOF {
		err = nil
	}
	return n, err
}

// Decrypt reads a file with the result of FileKey.
func Decrypt(r io.Reader, fileKey []byte) (io.Reader, error) {
	return age.Decrypt(r, age.NewInjectedFileKeyIdentity(fileKey))
}
