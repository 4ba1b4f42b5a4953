package scheduler

import (
	"context"
	"encoding/json"
	"time"
)

// Two members may both consider themselves the leader, and one may lose the leadership in the middle of a step. That
// can't harm a guest, but together they could allocate the same capacity twice, or move two replicas at once. So a step
// needs the placement lock, which is a replicated document.

const (
	// stepTimeout limits a step, starting before its member requests the lock.
	stepTimeout = 30 * time.Second
	// lockTimeout is how long another member must have held the lock before it is taken over.
	lockTimeout = 2 * stepTimeout
)

// holder is the body of the document.
type holder struct {
	Member string `json:"member"`
}

// lockWatch records since when this member has seen another one hold the lock, by its own clock.
type lockWatch struct {
	version uint64
	since   time.Time
}

// free reports whether the lock may be taken. A member takes one step at a time, so its own lock is one that it failed
// to release.
func (t *lockWatch) free(version uint64, own bool, now time.Time) bool {
	if version != t.version {
		t.version, t.since = version, now
	}
	return version == 0 || own || now.Sub(t.since) >= lockTimeout
}

// acquireLock takes the lock, or returns nil if another member holds it. Afterwards this member's log has all earlier
// steps.
func (s *Scheduler) acquireLock(ctx context.Context) (unlock func(context.Context) error, err error) {
	d, self := s.deps.Node.Document(Kind, lockName), holder{s.deps.Config.Name}
	var has holder
	_ = json.Unmarshal(d.Body, &has) // an unreadable lock counts as another member's
	if !s.lock.free(d.Version, has == self, time.Now()) {
		return nil, nil
	}
	if err := s.deps.Node.Post(ctx, d, self, ""); err != nil {
		return nil, err
	}
	mine := s.deps.Node.Document(Kind, lockName)
	return func(ctx context.Context) error { return s.deps.Node.Post(ctx, mine, nil, "") }, nil
}
