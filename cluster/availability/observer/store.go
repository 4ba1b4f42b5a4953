package observer

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// maxSegmentBytes bounds a month's file. Later entries are dropped, and their time counts as unknown.
	maxSegmentBytes = 32 << 20
	// MonthsKept is how many files are kept: six whole years, the current month, and the month before the first, in
	// which that begins in some time zones.
	MonthsKept    = 6*12 + 2
	segmentLayout = "2006-01.jsonl"
	heartbeatFile = "seen"
)

// store is a directory with an append-only file for each UTC month, and a heartbeat file with the time of the last
// sample. Each month's file begins with all current observations, so it does not depend on the previous one.
//
// One goroutine writes. Others may read concurrently, and ignore an incomplete last line.
type store struct {
	dir string
	f   *os.File
	// size is the length of f up to its last complete line.
	size int64
	full bool
}

// heartbeat is the content of heartbeatFile.
type heartbeat struct {
	At time.Time `json:"at"`
}

// lastSeen returns the time of this member's last sample, or zero if it knows of none. It ignores times in the future,
// written by a clock that was ahead.
func (s *store) lastSeen(now time.Time) (last time.Time, err error) {
	later := func(at time.Time) {
		if at.After(last) && !at.After(now) {
			last = at
		}
	}
	data, err := os.ReadFile(filepath.Join(s.dir, heartbeatFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return last, fmt.Errorf("read when guests were seen last: %w", err)
	}
	var b heartbeat
	if json.Unmarshal(data, &b) == nil { // ignore a damaged file: the last entry gives a time too
		later(b.At)
	}
	names, err := s.segments()
	for _, name := range slices.Backward(names) {
		if data, err = os.ReadFile(filepath.Join(s.dir, name)); err != nil {
			return last, fmt.Errorf("read the availability history: %w", err)
		}
		first, end := firstAndLast(data)
		if name <= now.UTC().Format(segmentLayout) {
			for _, e := range end {
				later(e.time())
			}
			break
		}
		for _, e := range first { // the clock was stepped forward then
			if e.Away != nil {
				later(e.Away.From)
			}
		}
	}
	return last, err
}

// firstAndLast parses the first line and the last two lines of a file, skipping invalid ones.
func firstAndLast(data []byte) (first, last []entry) {
	data = data[:bytes.LastIndexByte(data, '\n')+1]
	begin, _, _ := bytes.Cut(data, []byte("\n"))
	from := len(data)
	for range 2 {
		from = bytes.LastIndexByte(data[:max(0, from-1)], '\n') + 1
	}
	return entries(begin), entries(data[from:])
}

// entry adds a time method to availability.Entry.
type entry struct{ availability.Entry }

func (e entry) time() time.Time {
	if e.Observation != nil {
		return e.Observation.At
	}
	return e.Away.To
}

func entries(lines []byte) (all []entry) {
	for _, e := range parse(lines) {
		all = append(all, entry{e})
	}
	return all
}

// writeHeartbeat syncs the file, and records that its observations hold up to at.
func (s *store) writeHeartbeat(at time.Time) error {
	if s.f == nil {
		return nil
	}
	if err := s.f.Sync(); err != nil {
		return fmt.Errorf("write the availability history: %w", err)
	}
	data, err := json.Marshal(heartbeat{at})
	if err != nil {
		return err
	}
	return durable.Rewrite(filepath.Join(s.dir, heartbeatFile), data, 0o600)
}

// open opens the file for the month of at. fresh is true if it was not already open.
func (s *store) open(at time.Time) (fresh bool, err error) {
	path := filepath.Join(s.dir, at.UTC().Format(segmentLayout))
	if s.f != nil && s.f.Name() == path {
		return false, nil
	}
	s.close()
	if err := durable.MkdirAll(s.dir, 0o700); err != nil {
		return false, err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return false, fmt.Errorf("open the availability history: %w", err)
	}
	data, err := os.ReadFile(path)
	if err == nil {
		s.size = int64(bytes.LastIndexByte(data, '\n') + 1)
		after := func(e entry) bool { return e.time().After(at) }
		if first, last := firstAndLast(data); len(first) > 0 && !slices.ContainsFunc(append(first, last...), func(e entry) bool { return !after(e) }) {
			s.size = 0 // the file was started by a clock that was ahead
		}
		err = f.Truncate(s.size) // drop a line torn by a power failure
	}
	if err == nil {
		err = durable.SyncDir(s.dir)
	}
	if err != nil {
		return false, errors.Join(fmt.Errorf("open the availability history: %w", err), f.Close())
	}
	s.f, s.full = f, false
	return true, s.trim()
}

// trim deletes the oldest files.
func (s *store) trim() error {
	names, err := s.segments()
	if err != nil {
		return err
	}
	for len(names) > MonthsKept {
		if err := os.Remove(filepath.Join(s.dir, names[0])); err != nil {
			return fmt.Errorf("delete the oldest availability history: %w", err)
		}
		names = names[1:]
	}
	return nil
}

func (s *store) segments() ([]string, error) {
	all, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var names []string
	for _, e := range all {
		if _, err := time.Parse(segmentLayout, e.Name()); err == nil {
			names = append(names, e.Name())
		}
	}
	slices.Sort(names)
	return names, err
}

// errFull means that a month's file has reached its size limit.
var errFull = fmt.Errorf("the availability history has reached its limit of %d MiB this month: the rest counts as unknown", maxSegmentBytes>>20)

// write appends entries. If the file is full, it ends it with an Away entry at the given time.
func (s *store) write(entries []availability.Entry, at time.Time) error {
	if s.full {
		return errFull
	}
	b, err := encode(entries)
	if err != nil {
		return err
	}
	if s.size+int64(len(b)) <= maxSegmentBytes {
		return s.append(b)
	}
	if b, err = encode([]availability.Entry{{Away: &availability.Away{From: at, To: at}}}); err == nil {
		err = s.append(b)
	}
	s.full = err == nil
	return errors.Join(errFull, err)
}

func encode(entries []availability.Entry) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	for _, one := range entries {
		if err := e.Encode(one); err != nil {
			return nil, fmt.Errorf("write the availability history: %w", err)
		}
	}
	return b.Bytes(), nil
}

func (s *store) append(b []byte) error {
	if _, err := s.f.WriteAt(b, s.size); err != nil {
		// The next lines may be shorter than the part that was written.
		return errors.Join(fmt.Errorf("write the availability history: %w", err), s.f.Truncate(s.size))
	}
	s.size += int64(len(b))
	return nil
}

func (s *store) close() {
	if s.f != nil {
		s.f.Close()
		s.f = nil
	}
}

// read returns the lines that cover a period, oldest first, for one guest or all if guest is "". They start with the
// state at the beginning of a file or, if this member was not observing then, with its last observations. The file
// after the period is included, because it shows until when this member observed.
func (s *store) read(from, to, now time.Time, guest string) ([]byte, error) {
	names, err := s.segments()
	if err != nil {
		return nil, fmt.Errorf("read the availability history: %w", err)
	}
	want, err := json.Marshal(guest)
	if err != nil {
		return nil, err
	}
	want = append([]byte(`"guest":`), want...)
	var out bytes.Buffer
	before := ""
	for _, name := range names {
		if name < from.UTC().Format(segmentLayout) {
			before = name
			continue
		}
		if name > now.UTC().Format(segmentLayout) {
			break // written by a clock that was ahead
		}
		data, err := os.ReadFile(filepath.Join(s.dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was deleted just now
		}
		if err != nil {
			return nil, fmt.Errorf("read the availability history: %w", err)
		}
		data = data[:bytes.LastIndexByte(data, '\n')+1]
		if first, _ := firstAndLast(data); before != "" && len(first) > 0 && first[0].Away != nil && first[0].Away.From.UTC().Format(segmentLayout) < name {
			if err := s.lastObservations(before, guest, &out); err != nil {
				return nil, err
			}
		}
		before = ""
		for line := range bytes.Lines(data) {
			if guest == "" || bytes.HasPrefix(line, []byte(`{"away":`)) || bytes.Contains(line, want) {
				out.Write(line)
			}
		}
		if name > to.UTC().Format(segmentLayout) {
			break
		}
	}
	return out.Bytes(), nil
}

// lastObservations writes a file's last observation of each guest that was meant to run at its end, or only of the named
// guest.
func (s *store) lastObservations(name, guest string, out *bytes.Buffer) error {
	data, err := os.ReadFile(filepath.Join(s.dir, name))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read the availability history: %w", err)
	}
	last := map[string]availability.Entry{}
	for _, e := range parse(data) {
		switch {
		case e.Away != nil:
			clear(last)
		case e.Observation.State == availability.Stopped:
			delete(last, e.Observation.Guest)
		case guest == "" || guest == e.Observation.Guest:
			last[e.Observation.Guest] = e
		}
	}
	lines, err := encode(slices.Collect(maps.Values(last)))
	out.Write(lines)
	return err
}

// parse parses lines. It skips invalid ones, which a newer version may have written.
func parse(lines []byte) (all []availability.Entry) {
	r := bufio.NewScanner(strings.NewReader(string(lines)))
	r.Buffer(nil, 1<<20)
	for r.Scan() {
		var e availability.Entry
		if json.Unmarshal(r.Bytes(), &e) == nil && (e.Observation != nil || e.Away != nil) {
			all = append(all, e)
		}
	}
	return all
}
