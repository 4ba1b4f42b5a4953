package backupplan

import (
	"fmt"
	"math"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/internal/schedule"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	oneDay = 24 * time.Hour
	// AssumedDailyChange is the share of a guest's data that is taken to change in a day until its backups tell.
	AssumedDailyChange = 0.02
	// minObserved is how much time those backups must span.
	minObserved = time.Hour
)

// Cost estimates the space that a plan takes once its retention is reached.
type Cost struct {
	Bytes int64 `json:"bytes"`
	// FullBytes is the size of one full backup, and DailyBytes that of a day's changes.
	FullBytes  int64 `json:"full_bytes"`
	DailyBytes int64 `json:"daily_bytes"`
	// Measured is true if DailyBytes comes from existing backups.
	Measured bool `json:"measured,omitempty"`
	// UsedBytes is what the existing backups in the directory have added to it.
	UsedBytes int64 `json:"used_bytes,omitempty"`
	// FreeBytes is absent if the target has no known limit.
	FreeBytes *int64 `json:"free_bytes,omitempty"`
}

// Plus returns the cost of two guests' plans with the same target.
func (c Cost) Plus(o Cost) Cost {
	first := c.FullBytes == 0
	c.Bytes, c.FullBytes, c.DailyBytes, c.UsedBytes = c.Bytes+o.Bytes, c.FullBytes+o.FullBytes, c.DailyBytes+o.DailyBytes, c.UsedBytes+o.UsedBytes
	c.Measured = o.Measured && (c.Measured || first)
	return c
}

// Fits reports whether the target has the space, as far as that is known.
func (c Cost) Fits() bool { return c.FreeBytes == nil || c.Bytes-c.UsedBytes <= *c.FreeBytes }

// MayNotFit is the warning unless Fits.
const MayNotFit = "the backups may not fit: shorten the retention or the lock, or add space"

func (c Cost) String() string {
	basis := "assumed"
	if c.Measured {
		basis = "measured"
	}
	size := func(n int64) string { return textfmt.Size(uint64(n)) }
	text := fmt.Sprintf("up to %s, for %s of data and %s of changes a day (%s)", size(c.Bytes), size(c.FullBytes), size(c.DailyBytes), basis)
	if c.FreeBytes != nil {
		text += fmt.Sprintf("; %s are free", size(*c.FreeBytes))
	}
	return text
}

// Estimate returns the cost of a complete plan for a guest with dataBytes on its disks, and with these backups, oldest
// first. It assumes that the data does not compress, and that no change overwrites another.
func (p Plan) Estimate(dataBytes int64, points []restorepoint.Point, now time.Time) Cost {
	c := Cost{FullBytes: dataBytes, DailyBytes: int64(AssumedDailyChange * float64(dataBytes))}
	var changed int64
	var observed time.Duration
	times := map[string]time.Time{}
	for _, b := range points {
		if times[b.ID] = b.Time; b.In(p.Directory) {
			c.UsedBytes += b.Bytes
		}
		if parent, listed := times[b.Parent]; listed && b.Time.After(parent) {
			changed, observed = changed+b.Bytes, observed+b.Time.Sub(parent)
		}
	}
	if c.Measured = observed >= minObserved; c.Measured {
		c.DailyBytes = int64(float64(changed) * float64(oneDay) / float64(observed))
	}
	full := float64(c.FullBytes)
	changes := func(during time.Duration) float64 { return min(full, float64(c.DailyBytes)*during.Hours()/24) }
	interval := p.meanInterval(now)
	recent := max(float64(p.Keep), math.Ceil(float64(p.LockSeconds)/interval.Seconds())) + 1 // pruning follows the next backup
	total := full + (recent-1)*changes(interval)
	if p.FullEvery > 0 {
		total += math.Ceil((recent-1)/float64(p.FullEvery)) * (full - changes(interval))
	}
	covered := recent * interval.Hours()
	for i, period := range []time.Duration{time.Hour, oneDay, 7 * oneDay, 730 * time.Hour, 8766 * time.Hour} {
		step := max(period, interval)
		each := changes(step)
		if p.FullEvery > 0 {
			each = max(each, full*min(1, step.Hours()/interval.Hours()/float64(p.FullEvery)))
		}
		if span := float64(*p.Rules()[i].Count) * step.Hours(); span > covered {
			total, covered = total+math.Ceil((span-covered)/step.Hours())*each, span
		}
	}
	c.Bytes = int64(min(total, 1<<55))
	return c
}

// meanInterval returns the average time between the plan's backups.
func (p Plan) meanInterval(now time.Time) time.Duration {
	times, _ := schedule.Parse(p.When, p.Zone) // already validated
	all := []time.Time{times.Next(now)}
	for len(all) < 2 || len(all) <= 1000 && all[len(all)-1].Sub(all[0]) < 7*oneDay {
		all = append(all, times.Next(all[len(all)-1]))
	}
	return all[len(all)-1].Sub(all[0]) / time.Duration(len(all)-1)
}

// Space is that of a plan's file system after an attempt.
type Space struct {
	FreeBytes  int64 `json:"free_bytes"`
	TotalBytes int64 `json:"total_bytes"`
	// Low is true if less than a twentieth is free, or less than three more backups need.
	Low bool `json:"low,omitempty"`
}

// SetSpace records the space of the plan's directory. total is 0 if that has no known limit.
func (s *State) SetSpace(free, total int64) {
	if s.Space = nil; total == 0 || s.Plan == nil {
		return
	}
	var next int64
	if b := s.Planned; b != nil && b.Number > 1 {
		next = 3 * b.Bytes
	} else if b != nil && s.Plan.FullEvery > 0 { // another full backup will follow
		next = b.Bytes
	}
	s.Space = &Space{free, total, free < max(total/20, next)}
}
