package lockstep

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/ipc"
)

// The phases of an epoch, as named in ipc.Status.
const (
	phaseStop = iota
	phaseHarvest
	phaseCopy
	phaseState
	phaseClear
	phaseResume // what this package adds to the pause
	phasePause
	phaseEncode
	phaseSend
	phaseAck     // from the last byte sent
	phaseRelease // from the pause to the acknowledgement that releases the epoch's output
	phaseHeal    // repair of a damaged page, from its discovery until it is readable again
	phases
)

var phaseNames = [phases]string{"stop", "harvest", "copy", "state", "clear", "resume", "pause", "encode", "send", "ack", "release", "heal"}

// samples is how many recent epochs a summary covers.
const samples = 1024

// sampleRing keeps the newest samples of one phase.
type sampleRing struct {
	ring []time.Duration
	at   int

	cached ipc.Summary // last computed summary
	since  int         // samples added since then
}

// A summary is recomputed once more than 1/staleDivisor of the samples are newer than it.
const staleDivisor = 32

func (r *sampleRing) add(d time.Duration) {
	r.since++
	if len(r.ring) < samples {
		r.ring = append(r.ring, d)
		return
	}
	r.ring[r.at] = d
	r.at = (r.at + 1) % samples
}

// summary returns the quantiles of s, which it reorders. It avoids sorting: for all phases of a busy guest, that would
// cost as much as several checkpoints for each status.
func summary(s []time.Duration) ipc.Summary {
	from := 0
	at := func(q float64) float64 { // must be called with ascending q
		i := int(q * float64(len(s)-1))
		quickselect(s[from:], i-from)
		from = i
		return float64(s[i].Nanoseconds()) / 1e3
	}
	return ipc.Summary{P50: at(0.5), P90: at(0.9), P99: at(0.99), Max: at(1), Samples: len(s)}
}

// quickselect moves the k-th smallest element to s[k], with nothing larger before it and nothing smaller after it.
func quickselect(s []time.Duration, k int) {
	for low, high := 0, len(s)-1; low < high; {
		pivot, i, j := s[k], low, high
		for i <= j {
			for s[i] < pivot {
				i++
			}
			for s[j] > pivot {
				j--
			}
			if i <= j {
				s[i], s[j] = s[j], s[i]
				i, j = i+1, j-1
			}
		}
		if j < k {
			low = i
		}
		if k < i {
			high = j
		}
	}
}

// counters holds statistics since the Engine's start.
type counters struct {
	epochs, dirtyPages, wireBytes, framesReleased, heals, resent, scrubbed, diverged uint64
	diskResent, diskScrubbed, diskDiverged                                           uint64 // bytes
	sent                                                                             ipc.Sent
	phase                                                                            [phases]sampleRing

	pause ipc.Histogram // of all epochs
	waits outputLatency
}

func (c *counters) add(phase int, d time.Duration) {
	c.phase[phase].add(d)
	if phase == phasePause {
		c.pause.Add(d)
	}
}

// sentPages counts the pages of an epoch that has been sent.
func (c *counters) sentPages(s checkpoint.Stats) {
	c.sent.Unchanged += uint64(s.Unchanged)
	c.sent.Delta += uint64(s.Delta)
	c.sent.Zero += uint64(s.Zero)
	c.sent.Whole += uint64(s.Raw)
	c.sent.CacheMisses += uint64(s.Missed)
}

// stale returns copies of the samples of phases whose summaries are out of date, so that the slow summarizing can run
// without e.mu.
func (c *counters) stale() (s [phases][]time.Duration) {
	for i := range c.phase {
		if r := &c.phase[i]; r.since*staleDivisor > len(r.ring) {
			s[i], r.since = slices.Clone(r.ring), 0
		}
	}
	return s
}

// timings stores the fresh summaries, and returns all summaries by phase name.
func (c *counters) timings(fresh *[phases]ipc.Summary) map[string]ipc.Summary {
	m := make(map[string]ipc.Summary, phases)
	for i := range c.phase {
		r := &c.phase[i]
		if fresh[i].Samples > 0 {
			r.cached = fresh[i]
		}
		if r.cached.Samples > 0 {
			m[phaseNames[i]] = r.cached
		}
	}
	return m
}

// Status fills in the primary's fields of s.
func (e *Engine) Status(s *ipc.Status) {
	e.mu.Lock()
	stale := e.stats.stale()
	e.mu.Unlock()
	var fresh [phases]ipc.Summary
	for i, samples := range stale {
		if len(samples) > 0 {
			fresh[i] = summary(samples)
		}
	}
	e.mu.Lock()
	defer e.unlock()
	s.Term, s.Mode = e.core.Term(), e.core.Mode()
	s.Facts = append(s.Facts, e.facts()...)
	s.EpochCaptured, s.EpochAcked = e.core.Captured(), e.core.Acked()
	s.Epochs, s.DirtyPages, s.DirtyBytes = e.stats.epochs, e.stats.dirtyPages, e.stats.dirtyPages*checkpoint.PageSize
	s.WireBytes, s.Sent, s.FramesReleased = e.stats.wireBytes, e.stats.sent, e.stats.framesReleased
	s.Heals, s.Resent, s.Scrubbed, s.Diverged = e.stats.heals, e.stats.resent, e.stats.scrubbed, e.stats.diverged
	s.DiskResent, s.DiskScrubbed, s.DiskDiverged = e.stats.diskResent, e.stats.diskScrubbed, e.stats.diskDiverged
	s.FramesHeld, s.Lockstep = e.out.Held(), e.agree.status()
	e.peer.status(s)
	s.TimingsUs = e.stats.timings(&fresh)
	s.Histograms = map[string]ipc.Histogram{ipc.HistogramPause: e.stats.pause, ipc.HistogramLatency: e.stats.waits.measured}
}
