package observer

import (
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/availability"
)

// write writes what is found, in its order.
func (c *Availability) write() {
	defer close(c.written)
	defer c.store.close()
	var told string // the last error, which is told once
	begun := false
	for b := range c.queue {
		err := c.put(b, &begun)
		switch {
		case err != nil && err.Error() != told:
			told = err.Error()
			c.Log.Warn("the availability history can't be written", zap.Error(err))
		case err == nil:
			told = ""
		}
	}
}

// put writes a batch. If that fails, the next one says since when nothing is known, and what holds again.
func (c *Availability) put(b batch, begun *bool) error {
	lost := c.lost.Load()
	if lost != nil && lost.number >= b.number { // the disk hung when this one waited already
		lost = nil
	}
	written, err := c.append(b, begun, lost)
	if !written && c.lost.CompareAndSwap(nil, &b.mark) {
		c.Nudge() // which looks seldom where no guest runs
	} else if written && lost != nil {
		c.lost.CompareAndSwap(lost, nil)
	}
	return err
}

// append writes a batch after those that were lost, if any were. written may be true with an error: older files can't be deleted.
func (c *Availability) append(b batch, begun *bool, lost *mark) (written bool, err error) {
	var before []availability.Entry
	if !*begun {
		if before, err = c.away(b.at); err != nil {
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
			if l.At.Before(b.at) { // else it is among the entries
				if l.At.Before(since) {
					l.At = since
				}
				before = append(before, availability.Entry{Look: &l})
			}
		}
	}
	if all := append(before, b.entries...); len(all) > 0 {
		if failed := c.store.write(all, b.at); failed != nil {
			return false, errors.Join(err, failed)
		}
	}
	*begun = true
	if b.beat {
		if failed := c.store.seen(b.at); failed != nil {
			return false, errors.Join(err, failed)
		}
	}
	return true, err
}

// until is up to when it holds what the files say: this moment, or the one from which on they have nothing.
func (c *Availability) until() time.Time {
	now := c.Now()
	if lost := c.lost.Load(); lost != nil && lost.at.Before(now) {
		return lost.at
	}
	return now
}

// away is the time since this member looked last, before this daemon was started. For as long as the machine was off no guest ran there.
func (c *Availability) away(now time.Time) ([]availability.Entry, error) {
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
