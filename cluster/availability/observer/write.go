package observer

import (
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/availability"
)

// write writes the queued batches in order.
func (c *Availability) write() {
	defer close(c.written)
	defer c.store.close()
	var lastError string // each error is logged once
	begun := false
	for b := range c.queue {
		err := c.put(b, &begun)
		switch {
		case err != nil && err.Error() != lastError:
			lastError = err.Error()
			c.Log.Warn("the availability history can't be written", zap.Error(err))
		case err == nil:
			lastError = ""
		}
	}
}

// put writes a batch. If that fails, the next batch records the gap and repeats the current observations.
func (c *Availability) put(b batch, begun *bool) error {
	lost := c.lost.Load()
	if lost != nil && lost.number >= b.number { // this batch was already queued when the disk hung
		lost = nil
	}
	written, err := c.append(b, begun, lost)
	if !written && c.lost.CompareAndSwap(nil, &b.batchID) {
		c.Nudge() // sampling is rare while no guest runs
	} else if written && lost != nil {
		c.lost.CompareAndSwap(lost, nil)
	}
	return err
}

// append writes a batch, preceded by a gap for any lost ones. written can be true with an error, if old files cannot be
// deleted.
func (c *Availability) append(b batch, begun *bool, lost *batchID) (written bool, err error) {
	var before []availability.Entry
	if !*begun {
		if before, err = c.downtime(b.at); err != nil {
			return false, err
		}
	}
	fresh, err := c.store.open(b.at)
	if c.store.f == nil {
		return false, err
	}
	since := time.Date(b.at.UTC().Year(), b.at.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
	if lost != nil {
		before = append(before, availability.Entry{Away: &availability.Away{From: lost.at, To: b.at}})
		since = b.at
	}
	if fresh || lost != nil {
		for _, l := range b.now {
			if l.At.Before(b.at) { // otherwise it is among the entries
				if l.At.Before(since) {
					l.At = since
				}
				before = append(before, availability.Entry{Observation: &l})
			}
		}
	}
	if all := append(before, b.entries...); len(all) > 0 {
		if failed := c.store.write(all, b.at); failed != nil {
			return false, errors.Join(err, failed)
		}
	}
	*begun = true
	if b.heartbeat {
		if failed := c.store.writeHeartbeat(b.at); failed != nil {
			return false, errors.Join(err, failed)
		}
	}
	return true, err
}

// until returns the time up to which the files are valid: now, or the first lost batch.
func (c *Availability) until() time.Time {
	now := c.Now()
	if lost := c.lost.Load(); lost != nil && lost.at.Before(now) {
		return lost.at
	}
	return now
}

// downtime returns Away entries for the time between the previous daemon's last sample and now. The part before boot is
// marked Off.
func (c *Availability) downtime(now time.Time) ([]availability.Entry, error) {
	last, err := c.store.lastSeen(now)
	if err != nil || last.IsZero() {
		return nil, err
	}
	var all []availability.Entry
	if on := now.Add(-c.Boot()); on.After(last) {
		all = append(all, availability.Entry{Away: &availability.Away{From: last, To: on, Off: true}})
		last = on
	}
	return append(all, availability.Entry{Away: &availability.Away{From: last, To: now}}), nil
}
