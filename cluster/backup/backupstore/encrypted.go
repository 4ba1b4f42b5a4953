package backupstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/pollux-ha/pollux/storage/encryption"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// An encrypted image is one age file, NAME.N.qcow2.age. An age file can't be rewritten and the qcow2 header is known
// last, so the plaintext is the image with an empty first cluster, followed by the header. Backing files are named
// without the suffix, as they are after decryption.
const encryptedSuffix = ".age"

// IsEncryptedName reports whether a file is named like an encrypted image.
func IsEncryptedName(name string) bool {
	return strings.HasSuffix(name, suffix+encryptedSuffix) || strings.HasSuffix(name, indexSuffix+encryptedSuffix)
}

// locate returns the name of the file that holds an image: the encrypted one, if that exists.
func locate(dir fsproxy.Dir, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	switch _, err := dir.Lstat(name + encryptedSuffix); {
	case err == nil:
		return name + encryptedSuffix, nil
	case IsUnreadable(err):
		return name + encryptedSuffix, err
	}
	return name, nil
}

// stored is locate with retries. If the storage keeps failing, so does the use of the name.
func stored(dir fsproxy.Dir, name string) string {
	name, _ = Retry(func() (string, error) { return locate(dir, name) })
	return name
}

// fileName returns the file name for a new image.
func fileName(image string, keys encryption.Keys) string {
	if keys.Enabled() {
		return image + encryptedSuffix
	}
	return image
}

// imageFile is an os.File or an encryptedFile.
type imageFile interface {
	io.ReaderAt
	io.WriterAt
	Truncate(size int64) error
	Sync() error
}

// encryptedFile is an image that is written in ascending order, except for its header.
type encryptedFile struct {
	*encryption.File
	header [ClusterBytes]byte
}

func newEncryptedFile(f fsproxy.File, key encryption.PublicKey) (*encryptedFile, error) {
	file, err := encryption.NewFile(f, key)
	return &encryptedFile{File: file}, err
}

func (f *encryptedFile) ReadAt([]byte, int64) (int, error) { return 0, encryption.ErrOutOfOrder }

func (f *encryptedFile) WriteAt(p []byte, off int64) (int, error) {
	n := copy(f.header[min(off, ClusterBytes):], p)
	if n == len(p) {
		return n, nil
	}
	rest, err := f.File.WriteAt(p[n:], off+int64(n))
	return n + rest, err
}

func (f *encryptedFile) Sync() error {
	if _, err := f.File.WriteAt(f.header[:], max(f.Size(), ClusterBytes)); err != nil {
		return err
	}
	return f.File.Sync()
}

// decryptedIndex reads the plaintext of an encrypted index.
type decryptedIndex struct{ *io.SectionReader }

func (d decryptedIndex) ReadAt(p []byte, off int64) (int, error) {
	n, err := d.SectionReader.ReadAt(p, off)
	return n, decryptionError(err)
}

// decrypted reads the plaintext of an encrypted qcow2 image with the header in its place.
type decrypted struct{ *io.SectionReader }

func (d decrypted) ReadAt(p []byte, off int64) (n int, err error) {
	if off < ClusterBytes {
		n, err = d.SectionReader.ReadAt(p[:min(int64(len(p)), ClusterBytes-off)], d.Size()-ClusterBytes+off)
	}
	if err != nil || n == len(p) {
		return n, decryptionError(err)
	}
	rest, err := d.SectionReader.ReadAt(p[n:], off+int64(n))
	return n + rest, decryptionError(err)
}

// decryptionError marks an error as damage, unless a key is missing or the file system has failed.
func decryptionError(err error) error {
	if err == nil || encryption.Missing(err) != "" || errors.As(err, new(*fs.PathError)) {
		return cause(err)
	}
	return fmt.Errorf("%w: %w", ErrDamaged, err)
}

// decrypt sets the image's content, which is the file itself unless that is encrypted.
func (i *image) decrypt(keys encryption.Keys) error {
	if !strings.HasSuffix(i.name, encryptedSuffix) {
		i.content = io.NewSectionReader(i.file, 0, i.fileBytes)
		return nil
	}
	plaintext, key, err := keys.Open(i.file, i.fileBytes)
	if err != nil {
		return decryptionError(err)
	}
	if IsIndexName(i.name) {
		i.key, i.content = key, io.NewSectionReader(decryptedIndex{plaintext}, 0, plaintext.Size())
		return nil
	}
	i.key, i.content = key, io.NewSectionReader(decrypted{plaintext}, 0, max(0, plaintext.Size()-ClusterBytes))
	return nil
}

// verifyUnused authenticates the clusters of an encrypted image that hold neither data nor checksums. Pollux never
// needs them, but age would stop there.
func (i *image) verifyUnused() error {
	if i.key == "" {
		return nil
	}
	outer, _, _ := i.content.Outer()
	plaintext := outer.(decrypted).SectionReader
	_, err := io.Copy(io.Discard, io.MultiReader(io.NewSectionReader(plaintext, 0, ClusterBytes), io.NewSectionReader(plaintext, i.l1Offset, plaintext.Size()-i.l1Offset)))
	if err != nil {
		return fmt.Errorf("%s: %w", i.name, decryptionError(err))
	}
	return nil
}

// ErrRawEncrypted refuses a raw backup.
var ErrRawEncrypted = errors.New("encryption is enabled, and raw files can't be encrypted: use `pollux guest backup --to`")

// ErrUnencrypted refuses to follow encrypted backups with an unencrypted one.
var ErrUnencrypted = errors.New("the guest's earlier backups were encrypted, but encryption is off: run `pollux encryption enable`, or pass --allow-unencrypted for the backup, plan or policy")

// CheckNoneEncrypted returns ErrUnencrypted if a directory or its series folders have an encrypted image of a guest.
func CheckNoneEncrypted(dir fsproxy.Dir, guest string) error {
	return fs.WalkDir(dir.FS(), ".", func(path string, e fs.DirEntry, err error) error {
		switch {
		case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		case err != nil || path == ".":
			return err
		case e.IsDir() && !strings.HasPrefix(e.Name(), guest+"."):
			return fs.SkipDir
		case IsEncryptedName(e.Name()):
			if m := imageNamePattern.FindStringSubmatch(e.Name()); m != nil && (Folders{Owner: Owner{Guest: guest}}).owns(m[1]) {
				return ErrUnencrypted
			}
		}
		return nil
	})
}

// Encrypted reports whether the chain's newest image is encrypted.
func (c *Chain) Encrypted() bool { return c.images[0].key != "" }

// UseKeys makes the set encrypt its images if encryption is enabled. It must be called before any other method.
func (s *Set) UseKeys(keys func() encryption.Keys) error {
	if s.keys, s.keysNow = keys(), keys; s.raw && s.keys.Enabled() {
		return ErrRawEncrypted
	}
	for _, d := range s.disks {
		if d == nil || len(d.earlier) == 0 {
			continue
		}
		i, err := openImage(s.dir, d.previous(), s.keys)
		if err == nil {
			i.file.Close()
		}
		if encryption.Missing(err) != "" { // it may be another guest's
			return fmt.Errorf("%w; or use another directory", err)
		}
		if IsEncryptedName(d.previous()) && !s.keys.Enabled() {
			return errors.New("the directory holds encrypted backups, but this one would not be encrypted: run `pollux encryption enable`, or use another directory")
		}
	}
	return s.keys.CheckCurrent()
}

// previous returns the file name of a disk's last backup.
func (d *disk) previous() string { return d.earlier[len(d.earlier)-1].name }

// keyMismatch returns why the set can't build on a chain, or "" if it can. A single key must restore an entire chain.
func (s *Set) keyMismatch(base *Chain) string {
	for _, i := range base.images {
		if i.key != s.keys.Current {
			return i.name + " is not encrypted with the current key"
		}
	}
	return ""
}

// KeyChanged reports whether encryption was enabled, or the key rotated, since a folder's last backup.
func (f Folders) KeyChanged(name string) bool {
	dir, _, err := f.open(name)
	if err != nil {
		return false // the backup reports it
	}
	defer dir.Close()
	w, err := OpenBackup(dir, f.Owner.Guest, 0, f.Keys)
	if err != nil {
		return false
	}
	defer w.Close()
	for _, c := range w.Disks {
		if c.images[0].key != f.Keys.Current {
			return true
		}
	}
	return false
}
