package degradation

import (
	"slices"
	"time"
)

// What a slow but healthy disk needs for a guest's load.
const (
	timePerMiB = 50 * time.Millisecond
	readSeek   = 20 * time.Millisecond
	// writeSeek applies to each write of a flush beyond the first freeWrites.
	writeSeek  = 5 * time.Millisecond
	freeWrites = 32
	// writebackPause covers the kernel's throttling of a writer with much unflushed data.
	writebackPause = 250 * time.Millisecond
	// An operation that is allowed more than bulkTime may hold up all others.
	bulkTime     = time.Second
	maxAllowance = time.Minute
)

// Access is a kind of storage operation.
type Access int

// The kinds of Access.
const (
	Read Access = iota
	Write
	Flush
)

// File is the history of a disk or journal.
type File struct {
	Journal bool

	flushes baseline
	writes  int           // since the last flush
	backlog time.Duration // the transfer time of those writes
}

// Operation is an access in progress.
type Operation struct {
	file             *File
	began, allowance time.Duration
	hung             time.Duration
	typical          bool // a small flush, which counts for the baseline
}

// Storage tracks the operations on a guest's files. Each is allowed the file's usual flush latency plus time for its
// size, so that load is no fault.
type Storage struct {
	open      []*Operation  // oldest first
	progress  time.Duration // when one last completed
	tolerance time.Duration
}

// Begin records the start of an operation. excused is time that it may spend waiting for something other than the
// storage.
func (s *Storage) Begin(now time.Duration, f *File, kind Access, bytes int64, excused time.Duration) *Operation {
	transfer := time.Duration(min(float64(bytes)/(1<<20)*float64(timePerMiB), float64(maxAllowance)))
	o := &Operation{file: f, began: now, allowance: f.flushes.limit() + excused}
	switch kind {
	case Read:
		o.allowance += readSeek + transfer
	case Write:
		o.allowance += transfer + min(f.backlog, writebackPause)
		f.writes, f.backlog = f.writes+1, min(f.backlog+transfer, maxAllowance)
	case Flush:
		o.allowance += f.backlog + time.Duration(max(0, f.writes-freeWrites))*writeSeek
		o.typical = f.writes > 0 && f.writes <= freeWrites && f.backlog <= timePerMiB
		f.writes, f.backlog = 0, 0
	}
	o.allowance = min(o.allowance, maxAllowance)
	s.open = append(s.open, o)
	return o
}

// End records an operation's completion.
func (s *Storage) End(now time.Duration, o *Operation) {
	i := slices.Index(s.open, o)
	s.open, s.progress = slices.Delete(s.open, i, i+1), now
	if took := now - o.began; o.typical {
		o.file.flushes.add(now, took, took > o.allowance+s.tolerance)
	}
}

// StorageSample is the state of a Storage at one point in time.
type StorageSample struct {
	Late    time.Duration // how long the oldest operation has taken, if the storage is late; otherwise 0
	Hung    time.Duration // the same without stalls of this process and the time allowed for bulk operations
	Journal bool          // that operation is the journal's
}

// Sample is called once per period. A deep queue is not late as long as operations complete.
func (s *Storage) Sample(now, period, tolerance time.Duration) (sample StorageSample) {
	if s.tolerance = tolerance; len(s.open) == 0 {
		return sample
	}
	var allowance time.Duration
	for _, o := range s.open {
		if o.allowance > bulkTime && now-o.began < o.allowance {
			return sample
		}
		allowance = max(allowance, o.allowance)
	}
	for _, o := range s.open {
		o.hung += period
	}
	oldest := s.open[0]
	if now-max(s.progress, oldest.began) > allowance+tolerance || oldest.hung > 2*bulkTime+period {
		sample = StorageSample{Late: now - oldest.began, Hung: oldest.hung, Journal: oldest.file.Journal}
	}
	return sample
}
