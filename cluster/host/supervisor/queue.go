package supervisor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// StartTimeout is how long a guest waits for the guests that it starts after. Their hosts may come back later than
	// its own.
	StartTimeout   = 10 * time.Minute
	upPollInterval = time.Second
)

// queue tracks the guests that wait to start here, and the guests that they wait for.
type queue struct {
	mu      sync.Mutex
	waiting map[string]waiting
	up      map[string]primaryRun // dependencies that are up
	polling map[primaryRun]bool   // dependencies that are being polled
}

// primaryRun identifies a guest under one primary. The next primary may have to boot it again.
type primaryRun struct {
	guest   string
	created uint64
	began   raftstate.Term
}

func primaryRunOf(a raftstate.Assignment) primaryRun {
	return primaryRun{a.Guest, a.Created, a.PrimaryTerm}
}

// recheck forgets that these guests were up.
func (q *queue) recheck(guests []string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, guest := range guests {
		delete(q.up, guest)
	}
}

// waiting is a guest that may start as soon as others are up.
type waiting struct {
	created uint64
	term    raftstate.Term // of its last primary, so that a reboot can skip the wait in advance
	since   time.Time
	logged  bool // the timeout has expired and was logged
}

// waitsFor describes the dependencies that hold up a guest that could otherwise start here. It returns "" if there are
// none, or if the guest has waited long enough.
func (h *Host) waitsFor(a raftstate.Assignment) string {
	if len(a.Spec.StartAfter) == 0 || a.Desired != raftstate.DesiredRunning || a.Runs() && !a.IsGone(a.Primary) {
		return ""
	}
	return h.dependencies(a)
}

// dependencies is like waitsFor, for a guest that is known to be about to boot here.
func (h *Host) dependencies(a raftstate.Assignment) string {
	var missing []string
	for _, name := range a.Spec.StartAfter {
		// Don't wait for a guest that was deleted or is meant to be off.
		if o, ok := h.guest(name); ok && o.Desired == raftstate.DesiredRunning && !h.isUp(o) {
			missing = append(missing, fmt.Sprintf("%s (%s)", name, describe(o)))
		}
	}
	left, over := h.queue.remainingWait(a, len(missing) > 0, time.Now())
	names := strings.Join(missing, ", ")
	if over {
		h.Log.Warn("a guest starts before its dependencies", zap.String("guest", a.Guest), zap.String("missing", names))
		h.Records.Note(audit.Fault, a.Guest, a.Term, map[string]any{"what": fmt.Sprintf("it has waited %v for other guests, and starts without them", StartTimeout), "missing": names})
	}
	if left <= 0 {
		return ""
	}
	return fmt.Sprintf("it starts after %s, or in %v at the latest", names, max(left.Round(time.Minute), time.Minute))
}

// remainingWait returns how much longer a guest waits for missing dependencies, and whether that time has just run out.
func (q *queue) remainingWait(a raftstate.Assignment, missing bool, now time.Time) (left time.Duration, over bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !missing {
		delete(q.waiting, a.Guest)
		return 0, false
	}
	w, ok := q.waiting[a.Guest]
	if !ok || w.created != a.Created || w.term != a.PrimaryTerm {
		w = waiting{created: a.Created, term: a.PrimaryTerm, since: now}
	}
	left = StartTimeout - now.Sub(w.since)
	over = left <= 0 && !w.logged
	w.logged = w.logged || over
	q.setWaiting(a.Guest, w)
	return left, over
}

// StartNow lets the guest start here without waiting for its dependencies.
func (k *Supervisor) StartNow() {
	if a, ok := k.host.guest(k.Guest); ok && len(a.Spec.StartAfter) > 0 {
		q := &k.host.queue
		q.mu.Lock()
		q.setWaiting(a.Guest, waiting{created: a.Created, term: a.PrimaryTerm, since: time.Now().Add(-StartTimeout), logged: true})
		q.mu.Unlock()
	}
	k.Wake()
}

func (q *queue) setWaiting(guest string, w waiting) {
	if q.waiting == nil {
		q.waiting = map[string]waiting{}
	}
	q.waiting[guest] = w
}

// describe returns the progress of a guest for which others wait.
func describe(a raftstate.Assignment) string {
	if !a.Runs() || a.IsGone(a.Primary) {
		return "not started yet; its current disk is on " + a.CurrentDisk.Host
	}
	return "boots on " + a.Primary.Host
}

// isUp reports whether a guest is known to be up. If it runs but is not known to be up, isUp starts polling it.
func (h *Host) isUp(a raftstate.Assignment) bool {
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	if !a.Runs() || a.IsGone(a.Primary) {
		delete(h.queue.up, a.Guest)
		return false
	}
	t := primaryRunOf(a)
	if h.queue.up[a.Guest] == t {
		return true
	}
	if !h.queue.polling[t] {
		if h.queue.polling == nil {
			h.queue.polling, h.queue.up = map[primaryRun]bool{}, map[string]primaryRun{}
		}
		h.queue.polling[t] = h.Tasks.Go(func() { h.pollUntilUp(a) })
	}
	return false
}

// pollUntilUp waits until a guest is up or no longer runs.
func (h *Host) pollUntilUp(a raftstate.Assignment) {
	began := time.Now()
	up := false
	for !up {
		now, ok := h.guest(a.Guest)
		if !ok || primaryRunOf(now) != primaryRunOf(a) || !now.Runs() || now.IsGone(now.Primary) {
			break
		}
		up = h.IsUp(now, time.Since(began))
		if !up && !throttle.Sleep(h.Tasks.Context(), upPollInterval) {
			break
		}
	}
	h.queue.mu.Lock()
	delete(h.queue.polling, primaryRunOf(a))
	if up {
		h.queue.up[a.Guest] = primaryRunOf(a)
	}
	waiting := slices.Collect(maps.Keys(h.queue.waiting))
	h.queue.mu.Unlock()
	h.WakeBusy(waiting)
}
