package seal

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"golang.org/x/mod/sumdb/tlog"
)

// MaxRecordBytes limits the size of a record.
const MaxRecordBytes = 1 << 20

// Tree is the state needed to append to a Merkle tree: the roots of its complete subtrees, largest first. The zero
// value is an empty tree.
type Tree struct {
	size  int64
	peaks []tlog.Hash
}

// Size returns the number of records.
func (t *Tree) Size() int64 { return t.size }

// Clone returns an independent copy.
func (t *Tree) Clone() Tree { return Tree{t.size, slices.Clone(t.peaks)} }

// Add appends a record, which is a line without its newline.
func (t *Tree) Add(record []byte) { t.add(record, func(int, tlog.Hash) {}) }

// add appends a record, and calls complete for each subtree that it completes.
func (t *Tree) add(record []byte, complete func(level int, root tlog.Hash)) {
	h := tlog.RecordHash(record)
	complete(0, h)
	for level := 0; t.size>>level&1 == 1; level++ {
		last := len(t.peaks) - 1
		h, t.peaks = tlog.NodeHash(t.peaks[last], h), t.peaks[:last]
		complete(level+1, h)
	}
	t.peaks, t.size = append(t.peaks, h), t.size+1
}

// Root returns the Merkle root of all records.
func (t *Tree) Root() tlog.Hash {
	if t.size == 0 {
		return sha256.Sum256(nil)
	}
	h := t.peaks[len(t.peaks)-1]
	for _, left := range slices.Backward(t.peaks[:len(t.peaks)-1]) {
		h = tlog.NodeHash(left, h)
	}
	return h
}

// Hashes returns a HashReader for tlog.ProveRecord and tlog.ProveTree. It reads the records once per proof.
func Hashes(records iter.Seq2[[]byte, error]) tlog.HashReader {
	return tlog.HashReaderFunc(func(indexes []int64) ([]tlog.Hash, error) {
		var t Tree
		found, missing := make([]tlog.Hash, len(indexes)), len(indexes)
		for record, err := range records {
			if err != nil {
				return nil, err
			}
			t.add(record, func(level int, root tlog.Hash) {
				index := tlog.StoredHashIndex(level, t.size>>level)
				for i, wanted := range indexes {
					if wanted == index {
						found[i], missing = root, missing-1
					}
				}
			})
		}
		if missing > 0 {
			return nil, fmt.Errorf("the log has only %d records", t.size)
		}
		return found, nil
	})
}

// ErrUnterminated means that the last record lacks its newline.
var ErrUnterminated = errors.New("the last record has no end")

// Records yields the lines of r without their newlines. Each is valid until the next one. An error ends the sequence.
func Records(r io.Reader) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		s := bufio.NewScanner(r)
		s.Buffer(make([]byte, 0, 16<<10), MaxRecordBytes+1)
		s.Split(func(data []byte, end bool) (int, []byte, error) {
			if i := bytes.IndexByte(data, '\n'); i >= 0 {
				return i + 1, data[:i], nil
			}
			if end && len(data) > 0 {
				return 0, nil, ErrUnterminated
			}
			return 0, nil, nil
		})
		for s.Scan() {
			if !yield(s.Bytes(), nil) {
				return
			}
		}
		if err := s.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(nil, fmt.Errorf("a record has more than %d MiB", MaxRecordBytes>>20))
		} else if err != nil {
			yield(nil, err)
		}
	}
}
