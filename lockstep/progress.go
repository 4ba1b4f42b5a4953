package lockstep

import (
	"math"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/lockstep/initialsync"
)

const (
	// turnDelay is how long a stage runs before it has to take turns. A small resync doesn't queue behind terabytes.
	turnDelay = 10 * time.Second
	// The rate and the remaining time are computed from the last progressSamples samples.
	progressInterval, progressSamples = time.Second, 20
)

// progress tracks the current stage of a sync. e.mu guards it.
type progress struct {
	source  *initialsync.Sync // nil if no sync is running
	began   time.Duration
	waiting bool // waiting for another guest's turn to end
	samples []progressSample
}

// progressSample is in bytes. done grows whenever the stage does work; left may grow too.
type progressSample struct {
	at                      time.Duration
	wire, total, done, left uint64
}

func (t *peer) sampleProgress(now time.Duration) progressSample {
	s := progressSample{at: now, wire: t.e.stats.wireBytes}
	if c := t.e.memory.copy; c != nil && c.sync == t.progress.source {
		s.done, s.left = uint64(c.sent)*checkpoint.PageSize, uint64(c.left())*checkpoint.PageSize
		s.total = max(s.done+s.left, checkpoint.PageSize)
		return s
	}
	s.total, s.done = t.progress.source.Progress()
	s.left = s.total - s.done
	return s
}

// trackProgress is called once per tick, and for each status.
func (t *peer) trackProgress(s *stream, now time.Duration) {
	p := &t.progress
	source := s.sync
	if c := t.e.memory.copy; c != nil && source == nil {
		source = c.sync
	}
	if source != p.source {
		*p = progress{source: source, began: now}
	}
	if source == nil {
		return
	}
	p.waiting = t.dialer.Peer().Wait && now-p.began >= turnDelay
	switch n := len(p.samples); {
	case p.waiting:
		p.samples = nil
	case n == 0 || now-p.samples[n-1].at >= progressInterval:
		p.samples = append(p.samples[max(0, n+1-progressSamples):], t.sampleProgress(now))
	}
}

func (t *peer) progressStatus(status *ipc.Status) {
	p, s, now := &t.progress, t.live(), t.cfg.Now()
	if s == nil {
		return
	}
	if t.trackProgress(s, now); p.source == nil {
		return
	}
	last := t.sampleProgress(now)
	sync := &ipc.Sync{Stage: ipc.StageDisks, To: s.processID.Host, Waiting: p.waiting, TakesTurn: now-p.began >= turnDelay}
	status.Sync, status.SyncTotal, status.SyncDone = sync, last.total, last.total-last.left
	if c := t.e.memory.copy; c != nil && c.sync == p.source {
		sync.Stage, sync.Round, sync.TakesTurn = ipc.StageMemory, c.rounds.Done+1, sync.TakesTurn && !c.rounds.Exhausted()
		if c.throttles() {
			sync.ThrottlePercent = int(math.Round(100 * c.rounds.Throttle))
		}
	}
	if len(p.samples) < 2 {
		return
	}
	first := p.samples[0]
	seconds := (now - first.at).Seconds()
	sync.BytesPerSecond = uint64(float64(last.wire-first.wire) / seconds)
	sync.TakesTurn = sync.TakesTurn && (last.done > first.done || len(p.samples) < progressSamples)
	sync.SecondsLeft = secondsLeft(p.samples)
}

// secondsLeft estimates the remaining time, or returns 0 if it is unknown. It ignores the fastest interval, in which
// terabytes may have been skipped.
func secondsLeft(samples []progressSample) int64 {
	var gain, best float64
	var bestTook time.Duration
	for i, s := range samples[1:] {
		step := float64(samples[i].left) - float64(s.left)
		if gain += step; step > best {
			best, bestTook = step, s.at-samples[i].at
		}
	}
	if gain <= best {
		return 0
	}
	last := samples[len(samples)-1]
	return int64(min(math.Ceil((last.at-samples[0].at-bestTook).Seconds()*float64(last.left)/(gain-best)), math.MaxInt32))
}
