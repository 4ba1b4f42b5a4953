package audit

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// An index summarizes the lines in each stretch of a file, so that a selective query reads only a few stretches. It is
// derived entirely from the log, and is rebuilt if it is missing, damaged or belongs to another file. It only rules out
// what need not be read: every returned event comes from the log and is verified there.

const (
	// stretchBytes is the minimum size of the part of a file that one index entry covers.
	stretchBytes = 256 << 10
	// blockBytes divides a stretch into as many blocks as posting.Blocks has bits.
	blockBytes = stretchBytes / 32
	indexMagic = "pollux event index 2\n"
)

// index is the index of one file of the log.
type index struct {
	First     uint64 // number of its first line; 0 if that is unreadable
	Prev      string // prev of that line; empty for a log-break, which describes its own predecessor
	Stretches []stretch
	Outlines  []outline
	Seq       uint64 // number and hash of the last indexed line
	Hash      string
	Damage    string    // what is wrong with the first broken line, if any
	Found     time.Time // when Damage was found
	Closed    bool      // the file was closed when indexing began
	Modified  time.Time // the file's modification time; set once it is closed and fully indexed
	saved     int64     // offset up to which the index is saved on disk
}

// stretch is a range of complete lines.
type stretch struct {
	From, To   int64 // byte offsets
	First      uint64
	Begin, End time.Time // of the earliest and the latest event
	Blocks     []uint32  // where each block of whole lines begins, relative to From
	Postings   []posting
	Orders     []uint32 // checksums of its order IDs, sorted
	Damaged    bool
}

// posting records which blocks of a stretch have events with an outline.
type posting struct {
	Outline uint32 // in index.Outlines
	Blocks  uint32 // bit mask
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// covered returns how many bytes of the file are indexed.
func (x *index) covered() int64 {
	if len(x.Stretches) == 0 {
		return 0
	}
	return x.Stretches[len(x.Stretches)-1].To
}

// memorySize estimates the index's memory use in bytes.
func (x *index) memorySize() int {
	n := 256 + 192*len(x.Outlines)
	for i := range x.Stretches {
		s := &x.Stretches[i]
		n += 160 + 4*len(s.Blocks) + 8*len(s.Postings) + 4*len(s.Orders)
	}
	return n
}

// candidates yields the byte ranges of a stretch that may hold selected events, the last first. A damaged stretch is read
// whole, so that the damage is reported.
func (x *index) candidates(s *stretch, q *Query) iter.Seq2[int64, int64] {
	return func(yield func(from, to int64) bool) {
		if s.Damaged {
			yield(s.From, s.To)
			return
		}
		blocks, to := x.blocks(s, q), s.To
		for i, offset := range slices.Backward(s.Blocks) {
			switch from := s.From + int64(offset); {
			case blocks>>i&1 == 0:
				to = from
			case i > 0 && blocks>>(i-1)&1 == 1: // the range begins earlier
			case !yield(from, to):
				return
			}
		}
	}
}

// blocks returns the mask of a stretch's blocks that may hold selected events.
func (x *index) blocks(s *stretch, q *Query) (blocks uint32) {
	if s.End.Before(q.Since) || !q.Until.IsZero() && !s.Begin.Before(q.Until) {
		return 0
	}
	if q.Order != "" && !slices.Contains(s.Orders, crc32.Checksum([]byte(q.quotedOperationID()), castagnoli)) {
		return 0
	}
	for _, p := range s.Postings {
		if q.admits(x.Outlines[p.Outline]) {
			blocks |= p.Blocks
		}
	}
	return blocks
}

// post turns the blocks of each outline into postings, and adds the outlines that are new. It consumes the map.
func (x *index) post(blocks map[outline]uint32) []posting {
	all := make([]posting, 0, len(blocks))
	for i, o := range x.Outlines {
		if in, has := blocks[o]; has {
			all = append(all, posting{uint32(i), in})
			delete(blocks, o)
		}
	}
	x.Outlines = slices.Clip(x.Outlines) // other versions of the index share the array
	for o, in := range blocks {
		all = append(all, posting{uint32(len(x.Outlines)), in})
		x.Outlines = append(x.Outlines, o)
	}
	return all
}

// isCaughtUp reports whether the index covers all of a closed file, or all of an active one except less than a stretch.
func (x *index) isCaughtUp(p *logFile) bool {
	behind := p.end - x.covered()
	return behind <= 0 || !p.closed && behind < stretchBytes+MaxLine
}

// done reports whether the file needs no more indexing.
func (x *index) done(p *logFile) bool { return x.isCaughtUp(p) && x.Modified.IsZero() != p.closed }

// extend indexes the rest of f. between is called after each stretch, and can stop the work by returning an error.
func (x *index) extend(f io.ReaderAt, p *logFile, between func() error) error {
	for !x.isCaughtUp(p) {
		s, err := x.read(f, x.covered(), p.end)
		if err != nil {
			return err
		}
		x.Stretches = append(x.Stretches, s)
		if err := between(); err != nil {
			return err
		}
	}
	return nil
}

// read builds the stretch that starts at from.
func (x *index) read(f io.ReaderAt, from, end int64) (stretch, error) {
	s := stretch{From: from, To: from}
	blocks, operations := map[outline]uint32{}, map[uint32]bool{}
	err := eachRaw(f, from, end, func(line []byte, at, size int64) bool {
		if s.To = at + size; at-from >= int64(len(s.Blocks))*blockBytes {
			s.Blocks = append(s.Blocks, uint32(at-from))
		}
		g, bad := parseRaw(line)
		if bad == nil && x.Hash != "" && string(g.kind) != string(LogBreak) && (g.seq != x.Seq+1 || string(g.prev) != x.Hash) {
			bad = errors.New("does not continue the line before")
		}
		if bad != nil {
			s.Damaged = true
			if x.Damage == "" {
				x.Damage, x.Found = fmt.Sprintf("event %d (byte %d) %v", x.Seq+1, at, bad), time.Now()
			}
		}
		if g.seq == 0 { // the line is unreadable
			x.Seq, x.Hash = x.Seq+1, ""
			return s.To-s.From < stretchBytes
		}
		if at == 0 && string(g.kind) != string(LogBreak) {
			x.Prev = string(g.prev)
		}
		if s.First == 0 {
			s.First, s.Begin, s.End = g.seq, g.time, g.time
		}
		if g.time.Before(s.Begin) {
			s.Begin = g.time
		}
		s.End = later(s.End, g.time)
		o, operationID := g.outline()
		blocks[o] |= 1 << (len(s.Blocks) - 1)
		if operationID != nil {
			operations[crc32.Checksum(operationID, castagnoli)] = true
		}
		x.Seq, x.Hash = g.seq, string(g.hash)
		return s.To-s.From < stretchBytes
	})
	s.Postings, s.Orders = x.post(blocks), slices.Sorted(maps.Keys(operations))
	return s, err
}

// matchesFile reports whether the index, which may be nil, belongs to the file or a prefix of it. It is false for a
// closed segment that was written to since.
func (x *index) matchesFile(p *logFile, f io.ReaderAt) bool {
	if x == nil || x.First != p.first || x.covered() > p.end || !x.Modified.IsZero() && !x.Modified.Equal(p.modified) {
		return false
	}
	if x.Hash == "" {
		return x.covered() > 0 // the last line is unreadable
	}
	tail := make([]byte, hashSize)
	_, err := f.ReadAt(tail, x.covered()-int64(hashSize))
	return err == nil && string(tail) == hashHead+x.Hash+hashTail
}

// save writes the index to a file. It need not be durable: an incomplete file does not match its checksum.
func (x *index) save(path string) error {
	b := bytes.NewBufferString(indexMagic)
	if err := gob.NewEncoder(b).Encode(x); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	next := path + ".new"
	err := os.WriteFile(next, binary.LittleEndian.AppendUint32(b.Bytes(), crc32.Checksum(b.Bytes(), castagnoli)), 0o600)
	if err == nil {
		err = os.Rename(next, path)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(next))
	}
	x.saved = x.covered()
	return nil
}

func loadIndex(path string) (*index, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	n := len(b) - crc32.Size
	if n < len(indexMagic) || string(b[:len(indexMagic)]) != indexMagic || binary.LittleEndian.Uint32(b[n:]) != crc32.Checksum(b[:n], castagnoli) {
		return nil, errors.New("it is damaged, or another version's")
	}
	x := &index{}
	if err := gob.NewDecoder(bytes.NewReader(b[len(indexMagic):n])).Decode(x); err != nil {
		return nil, err
	}
	if x.Damage != "" {
		return nil, errors.New("the file was damaged: it may have been repaired since")
	}
	x.saved = x.covered()
	return x, nil
}
