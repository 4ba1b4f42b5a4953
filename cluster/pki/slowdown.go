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
	wrongPerSecond, wrongBurst = 0.2, 5
	wrongWaitMax               = 8 * time.Second
	wrongAddresses             = 1024
	// Rate limits for reporting rejected joins, per address and in total.
	toldPerSecond, toldBurst       = 0.1, 20
	allToldPerSecond, allToldBurst = 1, 100
)

// joinLimiter delays the responses to invalid tokens. Its zero value is ready to use.
type slowdown struct {
	once  sync.Once
	wrong *throttle.Limiter // by address
	told  *throttle.Digest[refusedJoin]
}

type refusedJoin struct {
	from, name string
	err        error
}

func (s *slowdown) init() {
	s.once.Do(func() {
		s.wrong = throttle.New(wrongPerSecond, wrongBurst, wrongAddresses)
		s.told = throttle.NewDigest[refusedJoin](throttle.New(toldPerSecond, toldBurst, wrongAddresses), throttle.New(allToldPerSecond, allToldBurst, 1))
	})
}

// delay returns how long to delay the response to an invalid token.
func (s *slowdown) delay(from net.Addr, now time.Time) time.Duration {
	s.init()
	return min(s.wrong.Take(throttle.Address(from), now), wrongWaitMax)
}

// wait delays a response. It returns an error early if the client sends more data or the connection closes, so that a
// connection evicted in favor of others frees its slot.
func (s *slowdown) wait(conn net.Conn, refused error) error {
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

func (i *Issuer) refused(from net.Addr, name string, err error) {
	if i.Refused == nil {
		return
	}
	if len(name) > 63 {
		name = name[:63]
	}
	i.wrong.init()
	j := refusedJoin{throttle.Address(from), name, err}
	if before, tell := i.wrong.told.Add(j.from, j, time.Now()); tell {
		i.Refused(j.from, j.name, j.err, before)
	}
}

// FlushRefused reports the rejected joins that the rate limit suppressed: those that are due, or all of them if end is
// true. The issuer's server must call it periodically.
func (i *Issuer) TellRefused(end bool) {
	if i.Refused == nil {
		return
	}
	i.wrong.init()
	for _, l := range i.wrong.told.Due(time.Now(), end) {
		if l.Mixed {
			l.Newest.from = "several addresses"
		}
		i.Refused(l.Newest.from, l.Newest.name, l.Newest.err, l.Count-1)
	}
}
