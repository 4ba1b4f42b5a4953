package stonith

import (
	"context"
	"crypto/rand"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	pollInterval = 500 * time.Millisecond
	// permitTimeout limits how long the cluster is asked for permission. It refuses until the loser's other guests have
	// failed over.
	permitTimeout = time.Minute
	// releaseTimeout limits the attempts to readmit a host after an operator's request.
	releaseTimeout = time.Minute
)

// Loser is a former primary whose guest has failed over.
type Loser struct {
	Guest     string
	Term      raftstate.Term // of the failover
	ProcessID raftstate.ProcessID
}

// Fencer powers off hosts that have lost a guest and don't confirm that they have stopped it.
type Fencer struct {
	deps    Deps
	devices map[string]device // by host
	reports reports
	probes  probes

	mu     sync.Mutex
	active map[string][]Loser // by host
}

// New returns a Fencer. It logs the configured devices that are unusable, before they are needed.
func New(p Deps) *Fencer {
	f := &Fencer{deps: p, devices: map[string]device{}, active: map[string][]Loser{}}
	for host, c := range p.Config.Hosts {
		if _, err := open(c); err != nil {
			p.Log.Error("a fence device can't be used", zap.String("host", host), zap.Error(err))
		}
		f.devices[host] = device(c)
	}
	return f
}

// Lost notifies the Fencer that this host has taken over a guest. It does not block.
func (f *Fencer) Lost(l Loser) {
	host := l.ProcessID.Host
	device, ok := f.devices[host]
	if !ok || f.deps.Config.When != config.FenceAfterDecision {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.active[host] = append(f.active[host], l)
	if len(f.active[host]) > 1 {
		return // this host is already being fenced
	}
	if !f.deps.Tasks.Go(func() { f.run(f.deps.Tasks.Context(), host, device) }) {
		delete(f.active, host)
	}
}

// losers returns the former primaries on a host that is being fenced.
func (f *Fencer) losers(host string) []Loser {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.active[host])
}

// finished ends a host's fencing, unless it has more losers than were seen.
func (f *Fencer) finished(host string, seen int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.active[host]) > seen {
		return false
	}
	delete(f.active, host)
	return true
}

func (f *Fencer) run(ctx context.Context, host string, device device) {
	begun := time.Now()
	first := f.losers(host)[0]
	report := func(stage hostinfo.FenceStage, detail string) { f.report(host, stage, first, detail) }
	report(hostinfo.FenceWaiting, "")
	for ctx.Err() == nil {
		seen := len(f.losers(host))
		why, needed := f.needed(ctx, host)
		if !needed {
			if f.finished(host, seen) {
				report(hostinfo.FenceNeedless, "its daemon reports that it has stopped")
				return
			}
			continue // another guest has failed over from that host
		}
		if ctx.Err() != nil {
			return
		}
		f.fence(ctx, host, device, begun, why, report)
		f.finished(host, math.MaxInt) // the fencing covers losers that were added meanwhile
		return
	}
}

// needed waits for the losers to stop. Fencing is needed if their daemon has been silent for fencing.patience,
// or if it responds but the losers still run after it should have killed them. why describes which.
func (f *Fencer) needed(ctx context.Context, host string) (why string, needed bool) {
	timeout := f.deps.Config.Patience.D()
	limit := timeout + 2*f.deps.Grace // the loser's daemon kills it earlier
	begun := time.Now()
	for lastResponse := begun; ; {
		runs, err := f.runningLoser(ctx, host)
		switch {
		case err != nil:
			why = "its daemon is not responding: " + err.Error()
			if time.Since(lastResponse) >= timeout {
				return why, true
			}
		case runs == "":
			return "", false
		default:
			why, lastResponse = runs, time.Now()
		}
		if time.Since(begun) >= limit || !throttle.Sleep(ctx, pollInterval) {
			return why, true
		}
	}
}

// runningLoser asks a host's daemon whether a loser still runs its guest, and describes the first. It returns "" if
// none does, and an error if there is no response.
func (f *Fencer) runningLoser(ctx context.Context, host string) (string, error) {
	acting, err := f.deps.Acting(ctx, host)
	if err != nil {
		return "", err
	}
	for _, l := range f.losers(host) {
		if slices.Contains(acting, l.ProcessID) {
			return fmt.Sprintf("%v still runs guest %s", l.ProcessID, l.Guest), nil
		}
	}
	return "", nil
}

// fence powers off a host that has lost its guests since begun. They may have moved to several hosts, each of which
// wants it off. The second must not cut its power again while it boots.
func (f *Fencer) fence(ctx context.Context, host string, device device, begun time.Time, why string, report func(hostinfo.FenceStage, string)) {
	asked := false // the cluster may have given permission, and then quarantines the host until release
	defer func() {
		if asked {
			f.release(ctx, host)
		}
	}()
	for begun := time.Now(); ; {
		refused, err := f.permit(ctx, host, why)
		asked = asked || err != nil || refused == ""
		if err == nil && refused == "" {
			break
		}
		if time.Since(begun) >= permitTimeout || !throttle.Sleep(ctx, pollInterval) {
			if err != nil {
				refused = err.Error()
			}
			report(hostinfo.FenceRefused, refused)
			return
		}
		if runs, err := f.runningLoser(ctx, host); err == nil && runs == "" {
			report(hostinfo.FenceNeedless, "its daemon reports that it has stopped")
			return
		}
	}
	if by := f.deps.Fenced(ctx, host, time.Since(begun)); by != "" {
		report(hostinfo.FenceNeedless, by+" has switched it off")
		return
	}
	report(hostinfo.FenceShooting, why)
	var off bool
	var err error
	if device.reboots() {
		off, err = device.Cycle(ctx)
	} else {
		err = device.Cut(ctx)
		off = err == nil
	}
	switch {
	case !off:
		report(hostinfo.FenceFailed, err.Error())
	case !device.cutsPower():
		report(hostinfo.FenceCutOff, "its agent does not switch power: the host may still run")
	case err != nil:
		report(hostinfo.FenceOff, "it was powered off, but could not be powered on again: "+err.Error())
	default:
		report(hostinfo.FenceOff, "")
	}
}

// permit asks the cluster for permission to power a host off. The cluster then quarantines the host until release.
// refused is the reason for a rejection.
func (f *Fencer) permit(ctx context.Context, host, reason string) (refused string, err error) {
	v, err := f.deps.Propose(ctx, f.command(raftstate.QuarantineHost, host, reason))
	return v.Reason, err
}

// release readmits a host after fencing. It retries until the cluster has answered or ctx ends.
func (f *Fencer) release(ctx context.Context, host string) {
	for {
		_, err := f.deps.Propose(ctx, f.command(raftstate.Readmit, host, "the fencing has ended"))
		if err == nil || !throttle.Sleep(ctx, pollInterval) { // a rejection is not an error: an operator has already readmitted the host
			return
		}
	}
}

func (f *Fencer) command(kind raftstate.Kind, host, reason string) raftstate.Command {
	return raftstate.Command{Kind: kind, ID: rand.Text(), Out: raftstate.QuarantineFencing, By: raftstate.ProcessID{Host: f.deps.Host}, Other: raftstate.ProcessID{Host: host}, Reason: reason}
}

// report logs a stage, also in the event log, and stores it for Info.
func (f *Fencer) report(host string, stage hostinfo.FenceStage, l Loser, detail string) {
	f.reports.record(hostinfo.FenceReport{Host: host, Stage: string(stage), Guest: l.Guest, Time: time.Now(), Detail: detail})
	f.deps.Log.Warn("fencing", zap.String("host", host), zap.String("stage", string(stage)), zap.String("guest", l.Guest), zap.String("detail", detail))
	event := map[string]any{"target": host, "agent": agents(f.deps.Config.Hosts[host]), "stage": string(stage), "reason": detail}
	if stage == hostinfo.FenceOff {
		event[incident.Key] = incident.MarkFenced
	}
	f.deps.Records.Note(audit.Fence, l.Guest, l.Term, event)
}

// ReleaseLeftovers readmits the hosts that an earlier daemon of this host was fencing when it stopped. Whether they
// were powered off is unknown. out lists the quarantined hosts.
func (f *Fencer) ReleaseLeftovers(out []raftstate.Quarantine) {
	for _, o := range out {
		if o.Kind != raftstate.QuarantineFencing || o.By != f.deps.Host || len(f.losers(o.Host)) > 0 {
			continue
		}
		f.deps.Records.Note(audit.Fence, "", 0, map[string]any{"target": o.Host, "stage": string(hostinfo.FenceFailed), "reason": "the daemon stopped while fencing; it is unknown whether the host was powered off"})
		f.release(f.deps.Tasks.Context(), o.Host)
	}
}
