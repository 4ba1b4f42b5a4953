package standby

import (
	"bytes"
	"errors"
	"io"
	"iter"
	"os"

	"github.com/pollux-ha/pollux/storage/blockfile"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// zeroed is the entry of a block that has become zeros.
var zeroed = cbt.Sum(bytes.Repeat([]byte{0xff}, cbt.SumBytes))

const segmentSumsBytes = int64(len(cbt.Sums{}))

// sumsFile is a sparse array of cbt.Sum. A nil file has no entries.
type sumsFile struct{ *os.File }

func (f sumsFile) read(first int64, into []byte) error {
	if f.File == nil {
		clear(into)
		return nil
	}
	n, err := f.ReadAt(into, first*cbt.SumBytes)
	if clear(into[n:]); errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

func (f sumsFile) write(first int64, entries []byte) error {
	_, err := f.WriteAt(entries, first*cbt.SumBytes)
	return err
}

// segments yields those that may have entries for the blocks [first, end). The file must be synced (blockfile.NextData).
func (f sumsFile) segments(first, end int64) iter.Seq[int64] {
	return func(yield func(int64) bool) {
		for at, limit := first*cbt.SumBytes, end*cbt.SumBytes; f.File != nil; at += segmentSumsBytes - at%segmentSumsBytes {
			if at = blockfile.NextData(f.File, at, limit); at >= limit || !yield(at/segmentSumsBytes) {
				return
			}
		}
	}
}

// runs yields the ranges [first, end) of a segment's blocks whose entries satisfy a condition.
func runs(segment int64, sums *cbt.Sums, match func(cbt.Sum) bool) iter.Seq2[int64, int64] {
	return func(yield func(first, end int64) bool) {
		for first, limit := segment*cbt.SegmentBlocks, (segment+1)*cbt.SegmentBlocks; first < limit; first++ {
			end := first
			for end < limit && match(*sums.At(end)) {
				end++
			}
			if end > first && !yield(first, end) {
				return
			}
			first = end
		}
	}
}

func isSet(s cbt.Sum) bool    { return s != cbt.Sum{} }
func isZeroed(s cbt.Sum) bool { return s == zeroed }
func hasData(s cbt.Sum) bool  { return isSet(s) && !isZeroed(s) }

// entries returns the entries of the blocks [first, end), which are in one segment.
func entries(sums *cbt.Sums, first, end int64) []byte {
	return sums[first%cbt.SegmentBlocks*cbt.SumBytes:][:(end-first)*cbt.SumBytes]
}

// zeroRange releases the space of a range, where the file system can.
func zeroRange(f *os.File, offset, n int64) error {
	err := blockfile.Zero(f, offset, n, true)
	if errors.Is(err, errors.ErrUnsupported) {
		_, err = blockfile.WriteZeros(f, offset, n)
	}
	return err
}
