package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Raw yields the log's lines unverified, including modified ones, for a caller that keeps a copy. It starts at or
// somewhat before line from, and runs to the end. Each line includes its newline, and is valid until the next one.
// Unterminated and overlong lines are skipped. An error ends the sequence.
//
// Every yielded line survives a crash, and every acknowledged line is yielded. For that Raw waits for a writer until
// ctx is done.
func (h *History) Raw(ctx context.Context, from uint64) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		if err := h.raw(ctx, from, func(line []byte) bool { return yield(line, nil) }); err != nil {
			yield(nil, h.wrapError(err))
		}
	}
}

func (h *History) raw(ctx context.Context, from uint64, yield func([]byte) bool) error {
	log, err := openAll(h.path)
	if err != nil {
		return err
	}
	defer log.Close()
	early := func(f *os.File, at int64) bool {
		n := seqAt(f, at)
		return n != 0 && n <= from
	}
	first := max(len(log.files)-1, 0)
	for first > 0 && !early(log.files[first], 0) {
		first--
	}
	for i, f := range log.files[first:] {
		end, err := durableEnd(ctx, f)
		if err != nil {
			return err
		}
		var at int64
		for want := int64(1 << 10); i == 0 && from > 0; want *= 4 {
			if at, err = lineStartBefore(f, 0, end, want); err != nil {
				return err
			}
			if at == 0 || early(f, at) {
				break
			}
		}
		more := true
		err = eachRaw(f, at, end, func(line []byte, _, _ int64) bool {
			more = !bytes.HasSuffix(line, []byte("\n")) || yield(line)
			return more && ctx.Err() == nil
		})
		if !more {
			return nil
		}
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
	}
	return nil
}

// durableEnd returns the end of the last line that no writer will truncate, and makes everything before it durable.
func durableEnd(ctx context.Context, f *os.File) (end int64, err error) {
	err = withSharedLock(ctx, f, func() error {
		st, err := f.Stat()
		if err != nil {
			return err
		}
		var line []byte
		if end, line, err = lastLine(f, st.Size()); end == st.Size() && bytes.IndexByte(line, 0) >= 0 { // a crash has left the line's end, but not all before it
			end -= int64(len(line))
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	return end, f.Sync() // a writer may have been killed before its own sync
}

// withSharedLock runs do while writers of f are locked out.
func withSharedLock(ctx context.Context, f *os.File, do func() error) error {
	if err := lockFile(ctx, f, unix.LOCK_SH); err != nil {
		return err
	}
	defer func() { _ = unix.Flock(int(f.Fd()), unix.LOCK_UN) }()
	return do()
}

// Counted returns the events that are only counted so far, as the summaries that would be written if no more came. They
// survive a crash.
func (h *History) Counted(ctx context.Context) ([]Event, error) {
	f, err := os.Open(h.path)
	if err != nil {
		return nil, h.wrapError(err)
	}
	defer f.Close()
	var b []byte
	err = withSharedLock(ctx, f, func() (err error) {
		b, err = os.ReadFile((&Log{path: h.path}).countsPath())
		return err
	})
	var kept counts
	if errors.Is(err, fs.ErrNotExist) || err == nil && json.Unmarshal(b, &kept) != nil { // the next writer reports the damage
		return nil, nil
	}
	if err == nil {
		err = syncDir(filepath.Dir(h.path))
	}
	if err != nil {
		return nil, h.wrapError(err)
	}
	sums := make([]Event, len(kept))
	for i, t := range kept {
		sums[i] = t.summary()
	}
	return sums, nil
}
