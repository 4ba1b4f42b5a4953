package filerestore

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// Copied is the result of Extract.
type Copied struct {
	Path     string   `json:"path"`
	Files    int      `json:"files"`
	Bytes    int64    `json:"bytes"`
	Warnings []string `json:"warnings,omitempty"`
}

// Destination returns the path for a copy of source: to itself, or a name inside to if that is a directory. It returns
// an error if the path exists.
func Destination(source, to string) (string, error) {
	info, err := os.Stat(to)
	if err == nil && info.IsDir() || strings.HasSuffix(to, "/") {
		to = filepath.Join(to, path.Base(path.Clean("/"+unescape(source))))
	}
	if _, err := os.Stat(filepath.Dir(to)); err != nil {
		return "", err
	}
	return to, checkFree(to)
}

func checkFree(name string) error {
	if _, err := os.Lstat(name); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fmt.Errorf("%s already exists: choose another destination", textfmt.Shell(name)))
	}
	return nil
}

// extracted is the name of a copy until it is complete.
const extracted = "incomplete"

// Extract unpacks an untrusted tar archive of one file or folder. The copy appears at to only when it is complete, and
// only its owner can open it. Zeros become holes. Extract fails when the destination has only the space left that is
// reserved for guests.
func Extract(archive io.Reader, to string) (Copied, error) {
	c := Copied{Path: to}
	staging, err := os.MkdirTemp(filepath.Dir(to), "pollux-copy-")
	if err != nil {
		return c, err
	}
	defer os.Remove(staging)
	root, err := os.OpenRoot(staging)
	if err != nil {
		return c, err
	}
	defer root.Close()
	claim, err := space.Open(filepath.Dir(to))
	if err != nil {
		return c, err
	}
	defer claim.Close()
	if err = c.unpack(root, archive, &sparseWriter{checkSpace: claim.Check}); err == nil {
		err = cmp.Or(syncAll(root), checkFree(to))
	}
	if err == nil {
		err = os.Rename(filepath.Join(staging, extracted), to)
	}
	if _, errStat := root.Lstat(extracted); err != nil && errStat == nil {
		err = fmt.Errorf("%w. The incomplete copy is in %s; do not trust its files", err, textfmt.Shell(staging))
	}
	return c, err
}

func syncAll(root *os.Root) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	return unix.Syncfs(int(dir.Fd()))
}

func (c *Copied) unpack(root *os.Root, archive io.Reader, w *sparseWriter) error {
	for in := tar.NewReader(archive); ; {
		h, err := in.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, archive) // an error may follow the last file
			return err
		}
		if err == nil {
			err = c.create(root, h, in, w)
		}
		if err != nil {
			return err
		}
	}
}

func stagedName(name string) string {
	_, rest, _ := strings.Cut(name, "/")
	return path.Join(extracted, path.Clean("/"+rest))
}

func (c *Copied) create(root *os.Root, h *tar.Header, content io.Reader, w *sparseWriter) error {
	if err := w.spend(holeBytes); err != nil {
		return err
	}
	name, mode := stagedName(h.Name), h.FileInfo().Mode().Perm()
	if name == extracted {
		mode &= 0o700
	}
	switch {
	case h.Typeflag == tar.TypeDir:
		return root.Mkdir(name, mode|0o700)
	case h.Typeflag == tar.TypeLink:
		c.Files++
		return root.Link(stagedName(h.Linkname), name)
	case h.Typeflag == tar.TypeSymlink && name != extracted && !strings.HasPrefix(h.Linkname, "unsupported reparse"): // ntfs-3g's placeholder target
		return root.Symlink(h.Linkname, name)
	case h.Typeflag != tar.TypeReg:
		c.Warnings = append(c.Warnings, escape(h.Name)+" was skipped: "+cmp.Or(escape(h.Linkname), "it is a special file"))
		return nil
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode|0o400)
	if errors.Is(err, unix.ENAMETOOLONG) { // NTFS counts characters, and Linux bytes
		c.Warnings = append(c.Warnings, escape(h.Name)+" was skipped: its name is too long, so copy it separately")
		return nil
	} else if err != nil {
		return err
	}
	c.Files, c.Bytes = c.Files+1, c.Bytes+h.Size
	return cmp.Or(w.fill(f, content, h.Size), f.Close(), root.Chtimes(name, time.Time{}, h.ModTime))
}
