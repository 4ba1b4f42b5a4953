package emulated

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"
)

// Archive writes an initial RAM disk: a cpio archive in the "newc" format (Linux,
// Documentation/driver-api/early-userspace/buffer-format.rst). Archives may follow each other in one file;
// each ends on a multiple of 512 bytes.
type Archive struct {
	w     io.Writer
	inode uint32
	size  int64
	dirs  map[string]bool
	err   error
}

// NewArchive returns an Archive that writes to w.
func NewArchive(w io.Writer) *Archive { return &Archive{w: w, dirs: map[string]bool{".": true}} }

// File type bits of an entry's mode, as in stat(2).
const (
	typeDirectory = 0o040000
	typeFile      = 0o100000
	typeCharacter = 0o020000
)

func (a *Archive) write(b []byte) {
	if a.err == nil {
		var n int
		n, a.err = a.w.Write(b)
		a.size += int64(n)
	}
}

func (a *Archive) pad(to int64) {
	if n := a.size % to; n != 0 {
		a.write(make([]byte, to-n))
	}
}

func (a *Archive) header(name string, mode uint32, size int64, major, minor uint32) {
	a.inode++
	// magic, inode, mode, uid, gid, links, mtime, size, device (2), special device (2), name length, checksum
	a.write(fmt.Appendf(nil, "070701%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%08X%s\x00",
		a.inode, mode, 0, 0, 1, 0, size, 0, 0, major, minor, len(name)+1, 0, name))
	a.pad(4)
}

// Dir adds a directory and its parents.
func (a *Archive) Dir(name string) {
	name = strings.Trim(path.Clean("/"+name), "/")
	if name == "" || a.dirs[name] {
		return
	}
	a.Dir(path.Dir(name))
	a.dirs[name] = true
	a.header(name, typeDirectory|0o755, 0, 0, 0)
}

// Device adds a character device.
func (a *Archive) Device(name string, major, minor uint32) {
	a.Dir(path.Dir(name))
	a.header(strings.Trim(name, "/"), typeCharacter|0o600, 0, major, minor)
}

// Bytes adds a file with this content.
func (a *Archive) Bytes(name string, mode fs.FileMode, content []byte) {
	a.Dir(path.Dir(name))
	a.header(strings.Trim(name, "/"), typeFile|uint32(mode.Perm()), int64(len(content)), 0, 0)
	a.write(content)
	a.pad(4)
}

// File adds a copy of a local file, which must not change meanwhile.
func (a *Archive) File(name, source string) {
	b, err := os.ReadFile(source)
	if err == nil {
		var info fs.FileInfo
		if info, err = os.Stat(source); err == nil {
			a.Bytes(name, info.Mode(), b)
			return
		}
	}
	if a.err == nil {
		a.err = err
	}
}

// Close writes the trailer, and returns the first error of any earlier call.
func (a *Archive) Close() error {
	a.header("TRAILER!!!", 0, 0, 0, 0)
	a.pad(512)
	if a.err != nil {
		return fmt.Errorf("write an initial RAM disk: %w", a.err)
	}
	return nil
}
