package store

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/fencing/degradation"
	"github.com/pollux-ha/pollux/replica/diskstate"
)

// access is Do for an operation whose latency counts for the storage's health. excused is time that it may spend
// waiting for something else.
func (w *Watch) access(f *degradation.File, kind degradation.Access, bytes int64, excused time.Duration, fn func() error) error {
	w.mu.Lock()
	o := w.storage.Begin(w.now(), f, kind, bytes, excused)
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.storage.End(w.now(), o)
	}()
	return w.Do(func() error {
		if w.Intercept != nil {
			if err := w.Intercept(f.Journal, kind); err != nil {
				return err
			}
		}
		return fn()
	})
}

// now returns the time since its first call. The caller holds w.mu.
func (w *Watch) now() time.Duration {
	if w.began.IsZero() {
		w.began = time.Now()
	}
	return time.Since(w.began)
}

// backupDelay returns how long a write may wait for a backup, which is not the disk's fault.
func (d *Disk) backupDelay() time.Duration {
	if !slices.ContainsFunc(d.activeViews(), func(p *DiskView) bool { return p.needed != nil }) {
		return 0
	}
	return preserveTime
}

// Sample is degradation.Storage.Sample.
func (w *Watch) Sample(period, tolerance time.Duration) degradation.StorageSample {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.storage.Sample(w.now(), period, tolerance)
}

// Sample is degradation.Storage.Sample for the store's own operations.
func (s *Store) Sample(period, tolerance time.Duration) degradation.StorageSample {
	return s.watch.Sample(period, tolerance)
}

// Probe queries each disk's file system through w, without any I/O on local storage. It reveals a hung file server
// under idle disks.
func (s *Store) Probe(w *Watch) {
	for _, d := range s.Disks() {
		_ = w.access(w.Shared(d).history, degradation.Read, 0, 0, func() error { d.NextData(max(0, d.Size()-1)); return nil })
	}
}

// TestWrite does what a failover would wait for, without changing anything: it flushes the disks and rewrites their
// markers.
func (s *Store) TestWrite() error {
	return s.w.do(func() error {
		if err := s.w.syncDisks(); err != nil {
			return err
		}
		return s.setMarkers(func(m *diskstate.Marker) bool { return m.State != diskstate.None })
	})
}
