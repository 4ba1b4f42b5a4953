package pki

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
)

// Rate limit for invalid tokens per address, above which responses are delayed, and the longest delay. A valid token is
// never delayed, wherever it comes from, so failures cannot slow down other clients.
const (
	badTokensPerSecond, badTokenBurst = 0.2, 5
	maxBadTokenDelay                  = 8 * time.Second
	maxTrackedAddresses               = 1024
	// Rate limits for reporting rejected joins, per address and in total.
	reportsPerSecond, reportBurst           = 0.1, 20
	totalReportsPerSecond, totalReportBurst = 1, 100
)

// joinLimiter delays the responses to invalid tokens. Its zero value is ready to use.
type joinLimiter struct {
	once      sync.Once
	badTokens *throttle.Limiter // by address
	reports   *throttle.Digest[refusedJoin]
}

type refusedJoin struct {
	from, name string
	err        error
}

func (s *joinLimiter) init() {
	s.once.Do(func() {
		s.badTokens = throttle.New(badTokensPerSecond, badTokenBurst, maxTrackedAddresses)
		s.reports = throttle.NewDigest[refusedJoin](throttle.New(reportsPerSecond, reportBurst, maxTrackedAddresses), throttle.New(totalReportsPerSecond, totalReportBurst, 1))
	})
}

// delay returns how long to delay the response to an invalid token.
func (s *joinLimiter) delay(from net.Addr, now time.Time) time.Duration {
	s.init()
	return min(s.badTokens.Take(throttle.Address(from), now), maxBadTokenDelay)
}

// wait delays a response. It returns an error early if the client sends more data or the connection closes, so that a
// connection evicted in favor of others frees its slot.
func (s *joinLimiter) wait(conn net.Conn, refused error) error {
	if !errors.Is(refused, ErrToken) {
		return nil
	}
	now := time.Now()
	d := s.delay(conn.RemoteAddr(), now)
	if d <= 0 {
		return nil
	}
	if err := conn.SetReadDeadline(now.Add(d)); err != nil {
		return err
	}
	var one [1]byte
	if _, err := conn.Read(one[:]); !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("it did not wait for its response: %w", err)
	}
	return nil
}

func (i *Issuer) reportRefused(from net.Addr, name string, err error) {
	if i.Refused == nil {
		return
	}
	if len(name) > 63 {
		name = name[:63]
	}
	i.limiter.init()
	j := refusedJoin{throttle.Address(from), name, err}
	if before, report := i.limiter.reports.Add(j.from, j, time.Now()); report {
		i.Refused(j.from, j.name, j.err, before)
	}
}

// FlushRefused reports the rejected joins that the rate limit suppressed: those that are due, or all of them if end is
// true. The issuer's server must call it periodically.
func (i *Issuer) FlushRefused(end bool) {
	if i.Refused == nil {
		return
	}
	i.limiter.init()
	for _, l := range i.limiter.reports.Due(time.Now(), end) {
		if l.Mixed {
			l.Newest.from = "several addresses"
		}
		i.Refused(l.Newest.from, l.Newest.name, l.Newest.err, l.Count-1)
	}
}
