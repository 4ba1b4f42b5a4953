package netreplay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Frames are delivered in bursts, so that the queue of the guest's tap does not overflow.
const (
	burstFrames   = 64
	burstInterval = time.Millisecond
)

// Replay delivers the frames of a gap to a guest that now runs here, at most once per primary term. It does not block.
func (b *Buffer) Replay(ctx context.Context, a *raftstate.Assignment, gap ipc.Gap) {
	b.mu.Lock()
	defer b.mu.Unlock()
	name, c := a.Guest, b.captures
	g, ok := b.guests[name]
	if !ok || a.Primary.Host != b.cfg.Name || g.replayed == a.PrimaryTerm {
		return
	}
	g.replayed = a.PrimaryTerm
	b.guests[name] = g
	// eachNIC logs one line for each NIC that has something to report.
	eachNIC := func(source string, deliver func(ctx context.Context, number int, n nic) (int, error)) {
		ctx, cancel := context.WithTimeout(ctx, maxAge)
		defer cancel()
		var nics sync.WaitGroup
		for i, n := range g.nics {
			if n.bridge == "" {
				continue
			}
			nics.Go(func() {
				if frames, err := deliver(ctx, i, n); frames > 0 || err != nil {
					b.log.Info("replayed frames from the failover", zap.String("guest", name), zap.String("bridge", n.bridge),
						zap.String("from", source), zap.Int("frames", frames), zap.Error(err))
				}
			})
		}
		nics.Wait()
	}
	b.workers.Go(func() {
		eachNIC(g.peer, func(ctx context.Context, number int, n nic) (int, error) {
			return b.fetch(ctx, c, g.peer, request{Guest: name, NIC: number, Term: g.replayed}, n, gap)
		})
	})
	b.workers.Go(func() {
		eachNIC(b.cfg.Name, func(ctx context.Context, _ int, n nic) (int, error) { return b.replay(ctx, c, n, gap) })
		b.mu.Lock()
		if now, ok := b.guests[name]; ok {
			now.portsUntil = 0 // follow extends it if the guest's replica is here again
			b.guests[name] = now
		}
		b.mu.Unlock()
		b.Refresh()
	})
}

// replay injects the frames that this host's bridge ports have received for a NIC, and returns their number.
func (b *Buffer) replay(ctx context.Context, c captures, n nic, gap ipc.Gap) (count int, err error) {
	tap, ok := c.tapPorts[n.tap]
	if !ok || len(c.ports) == 0 {
		return 0, nil
	}
	if err := b.fdb.await(ctx, tap, n.mac); err != nil { // it follows the guest's announcement
		return 0, fmt.Errorf("the bridge has not learned the guest's address on %s: %w", n.tap, err)
	}
	// Ports with their own injector come first, because the shared one waits for the RTNL lock.
	for _, shared := range []bool{false, true} {
		for id, p := range c.ports {
			if id.bridge != tap.bridge || (p.injector == &b.shared) != shared {
				continue
			}
			var frames [][]byte
			for _, f := range p.after(n.mac, gap.From-inFlight-1) {
				// The sender may have moved too, and the bridge must not learn its old port again.
				if on, _ := b.fdb.portsOf(station{id.bridge, f.source()}); f.missed(gap) && (len(on) == 0 || slices.Contains(on, id.index)) {
					frames = append(frames, f.data)
				}
			}
			count, err = count+len(frames), errors.Join(err, inBursts(frames, func(f []byte) error { return p.injector.inject(id.index, f) }))
		}
	}
	return count, err
}

// inBursts passes frames to send. One that fails does not stop the others.
func inBursts(frames [][]byte, send func(frame []byte) error) (err error) {
	for i, f := range frames {
		if i > 0 && i%burstFrames == 0 {
			time.Sleep(burstInterval)
		}
		err = cmp.Or(err, send(f))
	}
	return err
}
