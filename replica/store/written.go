package store

import (
	"os"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/replica/diskstate"
)

// A copy is dated by its files' modification times. Only the guest's writes may advance that date, or an operator
// would accept a larger loss than stated.

// backdated maps a file's modification time to the earlier time of the guest's last write.
type backdated struct{ modified, written time.Time }

// lastWritten returns the time of the guest's last write to this copy.
func (s *Store) lastWritten() time.Time {
	var used, empty []time.Time
	for i, d := range s.all() {
		switch {
		case s.marks[i].State == diskstate.None || s.isFirmware(d): // opening the firmware's disk may change its time
		case d.NextData(0) < d.Size():
			used = append(used, d.lastWritten())
		default: // it may have been added while this host was down
			empty = append(empty, d.lastWritten())
		}
	}
	switch {
	case used != nil:
		return slices.MaxFunc(used, time.Time.Compare)
	case empty != nil:
		return slices.MinFunc(empty, time.Time.Compare)
	}
	return time.Time{}
}

func (d *Disk) lastWritten() time.Time {
	info, err := d.file.Stat()
	if err != nil {
		return time.Time{}
	}
	if b := d.backdated.Load(); b != nil && b.modified.Equal(info.ModTime()) {
		return b.written
	}
	return info.ModTime()
}

// backdate sets lastWritten until the next write, in memory: a confined process can't set a file's times.
func (d *Disk) backdate(written time.Time) {
	if info, err := d.file.Stat(); err == nil {
		d.backdated.Store(&backdated{info.ModTime(), written})
	}
}

// keepTimes returns a function that resets the files' modification times, for use before the process is confined.
func (s *Store) keepTimes() (reset func()) {
	before := map[*Disk]time.Time{}
	for _, d := range s.all() {
		if info, err := d.file.Stat(); err == nil && d.device == nil {
			before[d] = info.ModTime()
		}
	}
	return func() {
		for d, t := range before {
			if info, err := d.file.Stat(); err == nil && !info.ModTime().Equal(t) {
				_ = os.Chtimes(d.Name(), time.Time{}, t) // the time is only informational
			}
		}
	}
}
