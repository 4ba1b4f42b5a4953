package demo

import (
	"context"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/console"
)

// story runs the narrated demo: a host loses power, and its guest survives.
func (r *run) story(ctx context.Context, result *Result) error {
	r.logf("load: %d test clients with one TCP connection each, and redis-benchmark with 50 more", clients)
	r.logf("whenever the guest moves, %d further connections send one request per millisecond", PingConnections)
	begin := r.recorder.Now()
	if err := r.watch(ctx, 5, 1); err != nil {
		return err
	}
	result.ProtectedP50Ms = milliseconds(r.recorder.Latency(begin, r.recorder.Now()).P50)

	name := r.monitor.latest().Primary
	victim, err := r.cluster.host(name)
	if err != nil {
		return err
	}
	peer := r.cluster.other(victim)
	r.afterFailover = func(ctx context.Context, s *Strike) error {
		r.logf("host %s has taken over: first reply %.1f ms after the power cut, on the existing connections", s.PrimaryAfter, s.FailoverMs)
		begin := r.recorder.Now()
		if err := r.watch(ctx, 3, 1); err != nil {
			return err
		}
		result.SoloP50Ms = milliseconds(r.recorder.Latency(begin, r.recorder.Now()).P50)
		if r.options.Short && r.load != nil {
			r.logf("redis-benchmark stops; the test clients continue")
			if err := r.load.stop(); err != nil {
				return err
			}
		}
		r.logf("host %s is powered on again", victim.Name)
		return nil
	}
	r.logf("host %s, which runs the guest, loses power: its links go down and all its processes are killed", victim.Name)
	s, err := r.strike(ctx, 1, Power, victim)
	result.Strikes = append(result.Strikes, s)
	if err != nil {
		return err
	}
	r.logf("protected again %.1f s after host %s returned: it now holds the replica", s.ProtectedAgainMs/1000, victim.Name)
	if err := r.watch(ctx, 3, 0); err != nil {
		return err
	}

	r.logf("pollux guest switchover %s: from %s back to %s", guestName, peer.Name, victim.Name)
	begin = r.recorder.Now()
	switching, switched := context.WithCancel(ctx)
	defer switched()
	answered := r.pingers.Start(switching)
	if _, err := peer.command(ctx, "", "guest", "switchover", guestName); err != nil {
		return err
	}
	waiting, cancel := context.WithTimeout(ctx, protectedTimeout)
	defer cancel()
	g, err := r.monitor.await(waiting, "the roles were exchanged", func(g *console.Guest) bool { return protected(g) && g.Primary == victim.Name })
	if err != nil {
		return err
	}
	if err := r.recorder.AwaitReplies(waiting, r.recorder.Now(), clients); err != nil {
		return fmt.Errorf("some clients receive no replies after the switchover: %w", err)
	}
	switched()
	wait, err := answered()
	if err != nil {
		return fmt.Errorf("a request sent during the switchover got no reply: %w", err)
	}
	result.SwitchoverGapMs = milliseconds(max(wait, r.recorder.LongestWait(begin, r.recorder.Now())))
	r.logf("primary on %s, replica on %s; longest gap seen by a client: %.1f ms", g.Primary, g.Replica, result.SwitchoverGapMs)
	if err := r.watch(ctx, 3, 0); err != nil {
		return err
	}
	result.Rounds = 1
	r.logf("reading all keys and verifying the history")
	return nil
}

// watch prints statistics once per second. It runs for seconds, or for short seconds with Options.Short.
func (r *run) watch(ctx context.Context, seconds, short int) error {
	if r.options.Short {
		seconds = short
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	epochs, wire, dirty := r.monitor.totals()
	last := r.recorder.Now()
	for range seconds {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		now := r.recorder.Now()
		e, w, d := r.monitor.totals()
		l := r.recorder.Latency(last, now)
		text := fmt.Sprintf("   %5d replies/s in %.2f ms (p50), %.2f ms (p99), longest gap %.1f ms", l.Replies, milliseconds(l.P50), milliseconds(l.P99), milliseconds(r.recorder.LongestWait(last, now)))
		if g := r.monitor.latest(); g != nil {
			text += " | " + g.State
		}
		if n := e - epochs; n > 0 && e > epochs {
			text += fmt.Sprintf(", %d epochs/s of %.0f pages, %.1f MB/s to the replica", n, float64(d-dirty)/4096/float64(n), float64(w-wire)/1e6)
		}
		r.logf("%s", text)
		epochs, wire, dirty, last = e, w, d, now
		if err := r.loadFailure(); err != nil {
			return err
		}
	}
	return nil
}
