package observer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
)

// OfArchive returns the history up to a time, as an archive proves it. A log that its member has abandoned counts
// alongside its successor, and the worse state wins, so altering a record afterwards cannot improve a report.
func OfArchive(r *archive.Report, to time.Time) (*availability.History, error) {
	var records []availability.Record
	for _, l := range r.Logs {
		if l.Kind != string(seal.Reports) {
			continue
		}
		one, err := readSealed(l.Member, r.Records(l), query{To: to})
		if err != nil {
			return nil, err
		}
		if l.Current || one.Until.After(r.At) {
			one.Until = r.At
		}
		records = append(records, one)
	}
	return availability.Join(records), nil
}

// readSealed evaluates a query against a sealed log. The record ends at its last entry, because the log does not show
// how long that state lasted.
func readSealed(member string, log iter.Seq2[[]byte, error], q query) (availability.Record, error) {
	// The month before gives the initial state, and the month after shows that the member kept observing.
	first, last := q.From.UTC().Format("2006-01"), q.To.UTC().AddDate(0, 1, 0).Format("2006-01")
	var lines []byte
	var previous string
	reached := false
	for record, err := range log {
		if err != nil && !errors.Is(err, seal.ErrUnterminated) { // a copy may be growing
			return availability.Record{}, err
		}
		month, line, is := seal.ParseReport(record)
		if !is || month > last {
			continue
		}
		if reached = reached || month >= first; !reached && month != previous {
			lines, previous = lines[:0], month
		}
		lines = append(append(lines, line...), '\n')
	}
	r := availability.Record{Member: member}
	if !reached {
		return r, nil
	}
	for _, e := range entries(lines) {
		if e.time().After(r.Until) {
			r.Until = e.time()
		}
		if q.Guest == "" || e.Observation == nil || e.Observation.Guest == q.Guest {
			r.Entries = append(r.Entries, e.Entry)
		}
	}
	return r, nil
}

// fromCopies returns what the live files of q.Answered lack: the logs that have ended, and those of all other members.
func (c *Availability) fromCopies(ctx context.Context, q query) ([]availability.Record, error) {
	copies := slices.DeleteFunc(c.Copies(), func(l seal.Copy) bool { return l.Current && slices.Contains(q.Answered, l.Member) })
	if len(copies) == 0 {
		return nil, nil
	}
	return fromDisk(ctx, c.reading, func() (records []availability.Record, _ error) {
		for _, l := range copies {
			f, err := os.Open(l.Path)
			if errors.Is(err, fs.ErrNotExist) {
				continue // it was damaged, and is being fetched again
			}
			var r availability.Record
			if err == nil {
				r, err = readSealed(l.Member, seal.Records(f), q)
				f.Close()
			}
			if err != nil {
				return nil, fmt.Errorf("%s can't read its copy of %s; try another member: %w", c.Host, l.Name, err)
			}
			records = append(records, r)
		}
		return records, nil
	})
}

// sealed runs fromCopies on a member that keeps copies. In a large cluster only the overseers do.
func (c *Availability) sealed(ctx context.Context, q query) ([]availability.Record, error) {
	if c.Copies == nil {
		return nil, nil
	}
	var a response
	if !c.AskOverseer(ctx, Call, q, &a) {
		return c.fromCopies(ctx, q)
	}
	return a.Sealed, nil
}
