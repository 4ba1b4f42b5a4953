package diskimage

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// A file may be split into pieces of equal size, except for a smaller last one (ovf:chunkSize; DSP0243, section 7.1):
// NAME.000000000, NAME.000000001 and so on. Compression is applied before splitting.

const (
	firstPiece = ".000000000"
	maxPieces  = 4096
)

// pieceName returns the file name of a piece.
func pieceName(name string, number int) string { return fmt.Sprintf("%s.%09d", name, number) }

// joining treats a split, uncompressed file like a compressed one, because its pieces must be concatenated before its
// content can be read.
var joining = packer{name: "split", open: func(r *bufio.Reader) (io.Reader, error) { return r, nil }}

// piece is one part of a split file.
type piece struct {
	io.ReaderAt
	n int64
}

// joined reads pieces as if they were one file.
type joined []piece

func (j joined) size() (n int64) {
	for _, p := range j {
		n += p.n
	}
	return n
}

func (j joined) ReadAt(b []byte, off int64) (done int, err error) {
	for _, p := range j {
		if off >= p.n {
			off -= p.n
			continue
		}
		n := int(min(int64(len(b)-done), p.n-off))
		k, err := p.ReadAt(b[done:done+n], off)
		if done += k; k < n {
			return done, err
		}
		if done == len(b) {
			return done, nil
		}
		off = 0
	}
	return done, io.EOF
}

// checkComplete returns an error if the pieces' sizes, or the neighbouring names in all, show that a piece is missing.
func (j joined) checkComplete(name string, all []string) error {
	if len(j) > maxPieces {
		return fmt.Errorf("it has more than %d parts: join them first (cat %s.0* > %s)", maxPieces, name, name)
	}
	for _, other := range all {
		number, ok := strings.CutPrefix(other, name+".")
		if n, err := strconv.Atoi(number); ok && len(number) == len(firstPiece)-1 && err == nil && n >= len(j) {
			return damaged("part %s exists, but %s is missing", other, pieceName(name, len(j)))
		}
	}
	for i, p := range j {
		if p.n == 0 || i < len(j)-1 && p.n != j[0].n || p.n > j[0].n {
			return damaged("part %d has %d bytes, but the first part has %d", i, p.n, j[0].n)
		}
	}
	return nil
}

// areImages reports whether the pieces are really separate images. VMware produces such archives for VMs that had
// snapshots; the last image is the disk.
func (j joined) areImages() bool {
	begin := make([]byte, 4)
	_, err := j[len(j)-1].ReadAt(begin, 0)
	return len(j) > 1 && err == nil && string(begin) == "KDMV"
}

// openPieces opens a split file. It returns fs.ErrNotExist if there is no first piece.
func openPieces(path string) (_ *source, err error) {
	path = strings.TrimSuffix(path, firstPiece)
	s := &source{joinedName: path}
	defer func() {
		if err != nil {
			s.Close() // closing twice is harmless
		}
	}()
	for len(s.pieces) <= maxPieces {
		p, err := openWhole(pieceName(path, len(s.pieces)))
		if errors.Is(err, fs.ErrNotExist) && len(s.pieces) > 0 {
			break
		}
		if err != nil {
			return nil, err
		}
		if s.file == nil {
			s.file = p.file
		} else {
			s.others = append(s.others, p.file)
		}
		s.pieces = append(s.pieces, piece{p.file, p.n})
	}
	if s.pieces.areImages() {
		last := pieceName(path, len(s.pieces)-1)
		s.Close()
		return openWhole(last)
	}
	files, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, f := range files {
		names = append(names, f.Name())
	}
	if err := s.pieces.checkComplete(filepath.Base(path), names); err != nil {
		return nil, err
	}
	s.from, s.n = s.pieces, s.pieces.size()
	return s, nil
}
