package cosign

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/storage/durable"
)

// source is a set of files, written elsewhere, whose lines become the records of one of this member's logs.
type source interface {
	// stamp returns a string that changes whenever the files are written.
	stamp() string
	// compare checks the files against all sealed records, and adds the lines beyond them. It returns a mismatchError
	// if the files do not continue the log.
	compare(ctx context.Context, sealed iter.Seq2[[]byte, error], add func([]byte) error) error
	// follow adds the lines written since the record last. It returns errPositionLost if only compare can find them.
	follow(ctx context.Context, last []byte, add func([]byte) error) error
}

// mismatchError describes how the files differ from what was sealed.
type mismatchError string

func (d mismatchError) Error() string { return string(d) }

var errPositionLost = errors.New("the files do not continue from the last sealed position")

// timestampGranularity is the coarsest step of file system timestamps.
const timestampGranularity = 10 * time.Millisecond

func stampOf(paths ...string) string {
	var b strings.Builder
	for _, path := range paths {
		var st syscall.Stat_t
		if syscall.Stat(path, &st) != nil {
			continue
		}
		fmt.Fprintln(&b, st.Ino, st.Size, st.Ctim.Nano())
		if time.Since(time.Unix(st.Ctim.Unix())).Abs() < timestampGranularity { // the next change may get the same timestamp
			fmt.Fprintln(&b, time.Now())
		}
	}
	return b.String()
}

// eventSource is the event log.
type eventSource struct {
	path    string
	history *audit.History
}

// stamp includes the directory, which changes when counts are written and when segments are added or removed.
func (e eventSource) stamp() string { return stampOf(e.path, e.path+".counts", filepath.Dir(e.path)) }

// seqOf returns the sequence number of an event's line, or 0 if it has none.
func seqOf(line []byte) uint64 {
	rest, is := bytes.CutPrefix(line, []byte(`{"seq":`))
	digits, _, _ := bytes.Cut(rest, []byte(","))
	if n, err := strconv.ParseUint(string(digits), 10, 64); is && err == nil {
		return n
	}
	return 0
}

// through returns the "through" detail of a line, and whether the line is an event of the given kind.
func through(line []byte, kind audit.Kind) (uint64, bool) {
	var e struct {
		Kind   audit.Kind
		Detail struct{ Through uint64 }
	}
	is := bytes.Contains(line, []byte(kind)) && json.Unmarshal(line, &e) == nil && e.Kind == kind
	return e.Detail.Through, is
}

func isBreak(line []byte) bool {
	_, is := through(line, audit.LogBreak)
	return is
}

func (e eventSource) follow(ctx context.Context, last []byte, add func([]byte) error) error {
	found, n := false, seqOf(last)
	for line, err := range e.history.Raw(ctx, n) {
		if err != nil {
			return errors.Join(errPositionLost, err)
		}
		line = line[:len(line)-1]
		if !found {
			found = bytes.Equal(line, last)
		} else if err := add(line); err != nil {
			return err
		}
	}
	if !found {
		return errPositionLost
	}
	return nil
}

// compare allows sealed lines to be missing only at the start of the files, as far as a log-trim event covers them. A
// log-break excuses nothing. The files may have extra lines at the start and before a log-break, which an operator has
// restored.
func (e eventSource) compare(ctx context.Context, sealed iter.Seq2[[]byte, error], add func([]byte) error) (err error) {
	next, stop := iter.Pull2(sealed)
	defer stop()
	want, failed, more := next()
	var matched, trimmed uint64
	var gone uint64 // the last sealed line that is missing at the start
	first := true
	for line, err := range e.history.Raw(ctx, 0) {
		if err != nil {
			return err
		}
		line = line[:len(line)-1]
		if n, is := through(line, audit.LogTrim); is {
			trimmed = max(trimmed, n)
		}
		for first && more && failed == nil && seqOf(want) < seqOf(line) {
			gone = seqOf(want)
			want, failed, more = next()
		}
		first = false
		switch {
		case failed != nil:
			return failed
		case !more:
			if err := add(line); err != nil {
				return err
			}
		case bytes.Equal(line, want):
			matched++
			want, failed, more = next()
		case seqOf(line) >= seqOf(want) || matched > 0 && !isBreak(want):
			return mismatchError(fmt.Sprintf("event %d is missing or differs from what was sealed", seqOf(want)))
		}
	}
	switch {
	case failed != nil:
		return failed
	case more:
		return mismatchError(fmt.Sprintf("the events from number %d on are gone", seqOf(want)))
	case gone > trimmed:
		return mismatchError(fmt.Sprintf("the events before number %d are gone, and were not trimmed", gone+1))
	}
	return nil
}

// reportSource is a directory with a file for each month, of which the oldest are deleted. A record names the month of
// its line.
type reportSource struct {
	dir    string
	months int // how many files are kept

	sealed map[string]int64 // bytes of each file
}

const reportSuffix = ".jsonl"

// files returns the months that have one, oldest first.
func (r *reportSource) files() (months []string, err error) {
	entries, err := os.ReadDir(r.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if is, _ := filepath.Match("[0-9][0-9][0-9][0-9]-[0-9][0-9]"+reportSuffix, e.Name()); is {
			months = append(months, strings.TrimSuffix(e.Name(), reportSuffix))
		}
	}
	return months, err
}

func (r *reportSource) path(month string) string { return filepath.Join(r.dir, month+reportSuffix) }

func (r *reportSource) stamp() string {
	months, _ := r.files() // the next read reports the error
	for i, month := range months {
		months[i] = r.path(month)
	}
	return stampOf(months...)
}

func (r *reportSource) compare(ctx context.Context, sealed iter.Seq2[[]byte, error], add func([]byte) error) error {
	months, err := r.files()
	if err != nil {
		return err
	}
	r.sealed = map[string]int64{}
	var f *os.File
	defer func() { f.Close() }()
	var line []byte
	for record, err := range sealed {
		if err := errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		month, entry, is := seal.ParseReport(record)
		if !is {
			return fmt.Errorf("%w: a record has no month", errDamaged)
		}
		if !slices.Contains(months, month) {
			if len(months) >= r.months && month < months[0] {
				continue
			}
			return mismatchError("the availability history of " + month + " is gone")
		}
		if f == nil || f.Name() != r.path(month) {
			f.Close()
			if f, err = os.Open(r.path(month)); err != nil {
				return err
			}
		}
		line = slices.Grow(line[:0], len(entry)+1)[:len(entry)+1]
		n, err := f.ReadAt(line, r.sealed[month])
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if n < len(line) || !bytes.Equal(line[:len(entry)], entry) || line[len(entry)] != '\n' {
			return mismatchError(fmt.Sprintf("the availability history of %s differs from what was sealed, from byte %d on", month, r.sealed[month]))
		}
		r.sealed[month] += int64(n)
	}
	return r.follow(ctx, nil, add)
}

func (r *reportSource) follow(_ context.Context, _ []byte, add func([]byte) error) error {
	months, err := r.files()
	if err != nil {
		return err
	}
	maps.DeleteFunc(r.sealed, func(month string, _ int64) bool { return len(months) >= r.months && month < months[0] })
	for month := range r.sealed {
		if !slices.Contains(months, month) {
			return errPositionLost
		}
	}
	for _, month := range months {
		if err := r.followFile(month, add); err != nil {
			return err
		}
	}
	return nil
}

func (r *reportSource) followFile(month string, add func([]byte) error) error {
	f, err := os.Open(r.path(month))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	from := r.sealed[month]
	switch {
	case err != nil:
		return err
	case info.Size() < from:
		return errPositionLost
	case info.Size() == from:
		return nil
	}
	// The writer syncs only once a minute, and a power failure must not undo what is sealed.
	if err := errors.Join(f.Sync(), durable.SyncDir(r.dir)); err != nil {
		return err
	}
	for line, err := range seal.Records(io.NewSectionReader(f, from, info.Size()-from)) {
		if errors.Is(err, seal.ErrUnterminated) {
			break
		}
		if err == nil {
			err = add(seal.Report(month, line))
		}
		if err != nil {
			return err
		}
		r.sealed[month] += int64(len(line)) + 1
	}
	return nil
}
