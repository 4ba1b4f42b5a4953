package audit

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// segment is a closed file of the log, with the number of its first line.
type segment struct {
	path  string
	first uint64
}

const seqDigits = 20 // of the largest uint64

// segmentPath returns the path of the closed segment that starts with the given line.
func segmentPath(path string, first uint64) string {
	return fmt.Sprintf("%s.%0*d", path, seqDigits, first)
}

// segmentsOf lists the closed segments of the log at path, oldest first.
func segmentsOf(path string) ([]segment, error) {
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("look for segments of the log: %w", err)
	}
	prefix := filepath.Base(path) + "."
	var out []segment
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name(), prefix)
		if !ok || len(digits) != seqDigits {
			continue
		}
		first, err := strconv.ParseUint(digits, 10, 64)
		if err != nil || first == 0 {
			continue
		}
		out = append(out, segment{filepath.Join(filepath.Dir(path), e.Name()), first})
	}
	slices.SortFunc(out, func(a, b segment) int { return strings.Compare(a.path, b.path) })
	return out, nil
}

// previousHead returns the head for an empty file: the end of the newest closed segment.
func previousHead(path string) (head, error) {
	segs, err := segmentsOf(path)
	if err != nil {
		return head{}, err
	}
	if len(segs) == 0 {
		return head{hash: genesis}, nil
	}
	f, err := os.Open(segs[len(segs)-1].path)
	if err != nil {
		return head{}, fmt.Errorf("open the segment before: %w", err)
	}
	defer f.Close()
	h, err := readHead(f)
	if err != nil {
		return head{}, fmt.Errorf("the segment %s: %w", f.Name(), err)
	}
	return head{seq: h.seq, hash: h.hash}, nil
}

// openedLog is a consistent set of a log's open files: the active one, and the closed segments before it.
type openedLog struct {
	files  []*os.File // oldest first
	active bool       // the last one is the active file
	first  uint64     // number of the first line, from the first file's name; 1 if there is only one file
}

// name returns the value of scanner.file for file i.
func (o *openedLog) name(i int) string {
	if o.active && i == len(o.files)-1 {
		return ""
	}
	return filepath.Base(o.files[i].Name())
}

// scanner returns a scanner for the first file. If earlier segments were deleted, it takes the previous hash from that
// file's first line.
func (o *openedLog) scanner() (*scanner, error) {
	s := &scanner{decode: decode, hash: genesis, file: o.name(0)}
	if o.first == 1 {
		return s, nil
	}
	line, err := bufio.NewReaderSize(o.files[0], MaxLine).ReadSlice('\n')
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
		return nil, err
	}
	if e, err := decode(line); err == nil && e.Seq == o.first {
		s.seq, s.hash = e.Seq-1, e.Prev
	}
	return s, nil
}

// next advances from log.files[0], which has been read to its end, to the next open file, or to one that a writer has
// started since. It returns false if there is none.
func (s *scanner) next(log *openedLog, path string) (bool, error) {
	if len(log.files) > 1 {
		if err := log.files[0].Close(); err != nil {
			return false, err
		}
		log.files = log.files[1:]
		s.begin(log.name(0))
		return true, nil
	}
	same, err := sameFile(log.files[0], path)
	if same || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if !s.closed { // it was closed after it was read: read its remainder first
		s.closed = true
		return true, nil
	}
	name := ""
	f, err := os.Open(segmentPath(path, s.seq+1))
	if err == nil {
		name = filepath.Base(f.Name())
	} else if f, err = os.Open(path); err != nil {
		return false, err
	}
	if err := log.files[0].Close(); err != nil {
		return false, errors.Join(err, f.Close())
	}
	log.files[0], log.active = f, name == ""
	s.begin(name)
	return true, nil
}

func (o *openedLog) Close() error {
	var err error
	for _, f := range o.files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// openAll opens the log at path for reading. It skips segments that are deleted meanwhile.
func openAll(path string) (*openedLog, error) {
	var active *os.File
	o := &openedLog{first: 1}
	var segs []segment
	var err error
	for { // retry if the log was rotated between the open and the listing
		if active, err = os.Open(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		missing := err
		if segs, err = segmentsOf(path); err != nil || missing != nil && len(segs) == 0 {
			return nil, errors.Join(missing, err, closeIf(active))
		}
		if active == nil { // a crash or a concurrent writer is between steps 1 and 2 of a rotation
			break
		}
		if same, err := sameFile(active, path); err == nil && same {
			break
		}
		active.Close()
	}
	for _, s := range segs {
		f, err := os.Open(s.path)
		if errors.Is(err, fs.ErrNotExist) && len(o.files) == 0 {
			continue
		}
		if err != nil {
			return nil, errors.Join(err, o.Close(), closeIf(active))
		}
		if len(o.files) == 0 {
			o.first = s.first
		}
		o.files = append(o.files, f)
	}
	if o.active = active != nil; o.active {
		o.files = append(o.files, active)
	}
	return o, nil
}

func closeIf(f *os.File) error {
	if f == nil {
		return nil
	}
	return f.Close()
}

// sameFile reports whether f is the file that is now at path.
func sameFile(f interface{ Stat() (fs.FileInfo, error) }, path string) (bool, error) {
	st, err := f.Stat()
	if err != nil {
		return false, fmt.Errorf("inspect the file: %w", err)
	}
	named, err := os.Lstat(path)
	if err != nil {
		return false, err
	}
	return os.SameFile(st, named), nil
}
