package blackbox

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	// tick is the period of the timer that detects stalls, and idleTick its period on a host without guests.
	tick, idleTick = 50 * time.Millisecond, time.Second
	maxSamples     = int(incident.History / incident.SampleInterval)
	// lostPerEvent keeps an event within audit.MaxLine.
	lostPerEvent = 500
)

// saved is the content of Deps.File.
type saved struct {
	Boot      string            `json:"boot"`
	Processes []string          `json:"processes"`
	Samples   []incident.Sample `json:"samples"`
}

// Measure samples this host until ctx ends. adopted are the processes that the daemon found at its start.
func (r *Recorder) Measure(ctx context.Context, adopted []string) {
	id, _ := os.ReadFile(filepath.Join(r.p.Proc, "sys/kernel/random/boot_id")) // without it no reboot is claimed
	state := saved{Boot: string(id), Processes: adopted}
	toSave, done := make(chan saved, 1), make(chan struct{})
	go func(initial saved) { // a slow disk must not look like a stall
		defer close(done)
		r.persist(ctx, initial, toSave)
	}(state)
	defer func() { <-done }()

	before, stall, wasIsolated := readCounters(r.p.Proc), time.Duration(0), true
	for last, period := time.Now(), tick; throttle.Sleep(ctx, period); {
		now, processes := time.Now(), slices.Sorted(slices.Values(r.p.Processes()))
		stall, last = max(stall, now.Sub(last)-period), now
		changed := !slices.Equal(processes, state.Processes)
		if state.Processes, period = processes, tick; len(processes) == 0 {
			period = idleTick
		}
		if age := now.Sub(before.at); age >= incident.SampleInterval || age >= time.Second && r.wanted.Load() {
			after := readCounters(r.p.Proc)
			s := after.since(before)
			s.StallMS, s.Isolated = stall.Milliseconds(), r.p.Isolated()
			state.Samples = append(slices.Clone(state.Samples[max(0, len(state.Samples)+1-maxSamples):]), s)
			// A host that is cut off may learn of its failover only when the samples are long gone.
			cutOff := s.Isolated && len(state.Samples) > 1 && state.Samples[len(state.Samples)-2].Isolated
			if r.wanted.Swap(false) || cutOff && !wasIsolated && len(processes) > 0 {
				r.log(incident.Detail{Samples: state.Samples})
			}
			before, stall, changed = after, 0, changed || len(processes) > 0
			wasIsolated = cutOff || wasIsolated && s.Isolated
		}
		if changed {
			select {
			case <-toSave:
			default:
			}
			toSave <- state
		}
	}
}

func (r *Recorder) log(d incident.Detail) {
	d.Mark = incident.MarkMeasurements
	r.p.Records.Note(audit.Incident, "", 0, d.Map())
}

// persist does the disk I/O of Measure.
func (r *Recorder) persist(ctx context.Context, initial saved, states <-chan saved) {
	if r.reportLosses(initial) {
		r.save(initial)
	}
	checked, asked := time.Now(), time.Time{}
	for {
		select {
		case s := <-states:
			if !throttle.Sleep(ctx, writeDelay) {
				return
			}
			r.save(s)
		case <-ctx.Done():
			return
		}
		// Guests' processes log crashes and repairs themselves.
		if now := time.Now(); now.Sub(asked) >= incident.History/2 {
			kinds := []audit.Kind{audit.Heal, audit.GuestCrash, audit.GuestKept, audit.GuestReset, audit.GuestStop}
			if len(r.read(ctx, audit.Query{Filter: audit.Filter{Kinds: kinds, Since: checked}, Newest: 1})) > 0 {
				r.wanted.Store(true)
				asked = now
			}
			checked = now.Add(-time.Second) // an event's time precedes its write
		}
	}
}

func (r *Recorder) save(s saved) {
	b, err := json.Marshal(s)
	if err == nil {
		err = durable.WriteFile(r.p.File, b, 0o600)
	}
	if err != nil { // a full or failing disk has its own alarm
		r.p.Log.Debug("save the host's measurements", zap.Error(err))
	}
}

// reportLosses logs the previous daemon's last samples if some of its processes are gone, and reports whether it did.
func (r *Recorder) reportLosses(now saved) bool {
	var old saved
	if b, err := os.ReadFile(r.p.File); err != nil || json.Unmarshal(b, &old) != nil {
		return false
	}
	lost := slices.DeleteFunc(old.Processes, func(p string) bool { return slices.Contains(now.Processes, p) })
	for some := range slices.Chunk(lost, lostPerEvent) {
		r.log(incident.Detail{Samples: old.Samples, Lost: some, Rebooted: old.Boot != now.Boot})
	}
	return len(lost) > 0
}
