package fencing

import (
	"sync"
	"time"
)

// Silence is a failure detector. The caller reports every sign of life, and calls Check regularly. If Check was not
// called for a while, this process was stalled and has not read what arrived meanwhile, so the peer gets the full
// timeout again.
type Silence struct {
	mu        sync.Mutex
	limit     time.Duration
	armed     bool
	lastSeen  time.Duration // last sign of life, or when it was armed
	lastCheck time.Duration
	grace     time.Duration // added to limit until the first sign of life
}

// NewSilence returns a disarmed detector.
func NewSilence() *Silence { return &Silence{} }

// Arm starts the detector, which fires after limit without a sign of life. The peer has limit+grace for the first one.
func (s *Silence) Arm(now, limit, grace time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = limit
	s.armed, s.lastSeen, s.lastCheck, s.grace = true, now, now, grace
}

// Disarm stops the detector.
func (s *Silence) Disarm() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = false
}

// Reset records a sign of life.
func (s *Silence) Reset(now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastSeen = max(s.lastSeen, now)
	s.grace = 0
}

// Check reports whether the peer has been silent for too long. It returns true once, and then disarms the detector.
// Call it several times within limit.
func (s *Silence) Check(now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.armed {
		return false
	}
	late := now - s.lastCheck
	s.lastCheck = now
	if late > s.limit {
		s.lastSeen = max(s.lastSeen, now)
		return false
	}
	if now-s.lastSeen <= s.limit+s.grace {
		return false
	}
	s.armed = false
	return true
}

// Remaining returns the time until Check reports silence, if no sign of life arrives. It returns 0 if the detector is
// disarmed or already due.
func (s *Silence) Remaining(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.armed {
		return 0
	}
	return max(0, s.lastSeen+s.limit+s.grace-now)
}

// Since returns the time since the last sign of life.
func (s *Silence) Since(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now - s.lastSeen
}
