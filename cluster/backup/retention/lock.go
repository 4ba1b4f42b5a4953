package retention

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

const (
	// Level is the cluster level of locks, holds and ages. Older members would ignore them.
	Level = 5

	day         = 24 * 3600
	maxLockDays = 3660
)

// CheckLock rejects a lock that is out of range.
func CheckLock(seconds int64) error {
	if seconds < 0 || seconds > maxLockDays*day {
		return fmt.Errorf("a lock must be between 0 and %d days", maxLockDays)
	}
	return nil
}

// ShareLocks gives all entries of one backup the lock that ends last, in place. A backup has an entry for each path
// under which it was found, and a symbolic link or another mount point leads to the same files.
func ShareLocks(points []restorepoint.Point) {
	end := func(p restorepoint.Point) time.Time { return p.AgeFrom.Add(time.Duration(p.LockSeconds) * time.Second) }
	longest := map[restorepoint.Content]restorepoint.Point{}
	for _, p := range points {
		if content, known := p.Content(); known && p.LockSeconds > 0 && end(p).After(end(longest[content])) {
			longest[content] = p
		}
	}
	for i, p := range points {
		content, _ := p.Content()
		if from, locked := longest[content]; locked {
			points[i].AgeFrom, points[i].LockSeconds = from.AgeFrom, from.LockSeconds
		}
	}
}

// LockLevel returns the cluster level that settings with this lock need.
func LockLevel(seconds int64) int {
	if seconds == 0 {
		return 0
	}
	return Level
}

// LockText returns a suffix for a description of the retention, such as ", locked for 30d".
func LockText(seconds int64) string {
	if seconds == 0 {
		return ""
	}
	return ", locked for " + FormatSeconds(seconds)
}

// FormatSeconds writes a duration in the form that --keep and --lock accept.
func FormatSeconds(seconds int64) string {
	switch {
	case seconds%day == 0:
		return fmt.Sprintf("%dd", seconds/day)
	case seconds%3600 == 0:
		return fmt.Sprintf("%dh", seconds/3600)
	}
	return (time.Duration(seconds) * time.Second).String()
}
