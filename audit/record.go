package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/google/renameio/v2"
)

// countsPath returns the file that holds the events which Record has counted, until a line summarizes them. It is
// replaced durably, under the log's lock, before Record returns. A summary is first written to the log and then removed
// from the file. After a crash between the two, the next writer finds the summary in the log.

func (l *Log) countsPath() string { return l.path + ".counts" }

// recentBytes is how much of the log's tail is read to find the current bursts.
const recentBytes = 256 << 10

// Record is like Append for events that may repeat on their own. If the log has had the same event recently, Record
// only counts it, and a later event states how many there were, and from when to when. Record returns nil once the
// event or its count is durable. Events that record operations always get their own line.
func (l *Log) Record(ctx context.Context, e Event) error {
	if !e.counted() {
		return l.Append(ctx, e)
	}
	if e.Time.IsZero() {
		e.Time = l.now()
	}
	if err := e.normalize(); err != nil {
		return err
	}
	return l.exclusive(ctx, func() error { return l.record(e) })
}

// Settle writes the summaries that are due. A process that keeps a log open must call it regularly.
func (l *Log) Settle(ctx context.Context) error {
	if _, err := os.Stat(l.countsPath()); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return l.exclusive(ctx, func() error {
		_, err := l.writeDueSummaries(l.now())
		return err
	})
}

// normalize gives the detail the types that it has when it is read from the log.
func (e *Event) normalize() error {
	if e.Detail == nil {
		return nil
	}
	b, err := json.Marshal(e.Detail)
	if err != nil {
		return fmt.Errorf("encode the event: %w", err)
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber() // large numbers stay exact
	e.Detail = nil
	return d.Decode(&e.Detail)
}

// record writes or counts an event. The file is locked, and l.head is its end.
func (l *Log) record(e Event) error {
	kept, err := l.writeDueSummaries(e.Time)
	if err != nil {
		return err
	}
	if r, known := l.bursts[l.bursts.keyOf(e, e.Time)]; !known || r.due(e.Time) {
		return l.write(e)
	}
	if err := l.writeCounts(l.bursts.add(kept, e)); err != nil {
		return l.write(e) // the log may have space although there is no inode for the counts
	}
	return nil
}

// writeDueSummaries writes the summaries that are due, and returns the remaining counts.
func (l *Log) writeDueSummaries(now time.Time) (counts, error) {
	if l.bursts == nil {
		if err := l.readBursts(); err != nil {
			return nil, err
		}
	}
	kept, err := l.readCounts()
	if err != nil {
		return nil, err
	}
	before := len(kept)
	kept = l.bursts.restore(kept)
	left := kept[:0]
	for _, t := range kept {
		if !l.bursts[t.Row].due(now) {
			left = append(left, t)
			continue
		}
		if err := l.write(t.summary()); err != nil {
			return nil, err
		}
	}
	l.bursts.prune(now)
	if len(left) == before {
		return left, nil
	}
	return left, l.writeCounts(left)
}

// readBursts reconstructs the current bursts from the tail of the log.
func (l *Log) readBursts() error {
	start := max(0, l.head.size-recentBytes)
	b := make([]byte, l.head.size-start)
	if _, err := l.f.ReadAt(b, start); err != nil && len(b) > 0 {
		return fmt.Errorf("read the newest events: %w", err)
	}
	if start > 0 {
		b = b[bytes.IndexByte(b, '\n')+1:]
	}
	l.bursts = bursts{}
	for line := range bytes.Lines(b) {
		if e, err := decode(line); err == nil { // Verify reports broken lines
			l.observe(e)
		}
	}
	return nil
}

func (l *Log) readCounts() (counts, error) {
	b, err := os.ReadFile(l.countsPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the event repeat counts: %w", err)
	}
	var kept counts
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	if err := d.Decode(&kept); err != nil {
		// The file is replaced atomically, so something else has damaged it.
		err = l.write(Event{Kind: Fault, Actor: "audit", Detail: map[string]any{"reason": fmt.Sprintf("%s is damaged: the event repeat counts are lost", filepath.Base(l.countsPath()))}})
		return nil, errors.Join(err, l.writeCounts(nil))
	}
	return kept, nil
}

func (l *Log) writeCounts(c counts) error {
	if len(c) == 0 {
		if err := os.Remove(l.countsPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove summarized repeat counts: %w", err)
		}
		return nil
	}
	b, err := json.Marshal(c)
	if err != nil {
		return fmt.Errorf("encode the event repeat counts: %w", err)
	}
	if err := renameio.WriteFile(l.countsPath(), append(b, '\n'), 0o600, renameio.WithTempDir(filepath.Dir(l.path))); err != nil {
		return fmt.Errorf("count a repeated event: %w", withRemedy(err))
	}
	if err := syncDir(filepath.Dir(l.path)); err != nil {
		return fmt.Errorf("count a repeated event: %w", withRemedy(err))
	}
	return nil
}
