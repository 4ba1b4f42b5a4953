package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

const (
	stockMovesID = "P14"
	waitTarget   = 50 // milliseconds
	// pingMargin is how long requests are sent before a guest is moved.
	pingMargin = 100 * time.Millisecond
)

// stockMoves measures the longest wait of a stock guest's clients while its old host stays up (P14).
func (b *bench) stockMoves(ctx context.Context) (err error) {
	s, err := demo.NewStageWith(ctx, demo.Options{NoGuest: true}, b.logf)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(err != nil)) }()
	c, err := b.startStock(ctx, s, stockSizes[0])
	if err != nil {
		return err
	}
	c.close()
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	pingers, err := demo.NewPingers(ctx, func(ctx context.Context) (net.Conn, error) { return s.Lab.Dial(ctx, stockServer) })
	if err != nil {
		return err
	}
	for _, m := range []struct {
		name string
		move func(context.Context) error
	}{
		{"guest process killed", s.KillPrimary},
		{"unrepairable memory error", func(ctx context.Context) error {
			return s.Damage(ctx, console.FaultRequest{Fault: "memory", State: ipc.PageDirty})
		}},
		{"planned switchover", s.Switchover},
	} {
		if err := b.addWaits(ctx, s, pingers, stockMovesID, "stock kernel, "+m.name, m.move); err != nil {
			return fmt.Errorf("%s: %w", m.name, err)
		}
	}
	return nil
}

// addWaits moves the guest to its other host repeatedly, and adds a row with the longest wait of each round.
func (b *bench) addWaits(ctx context.Context, s *demo.Stage, pingers *demo.Pingers, id, name string, move func(context.Context) error) error {
	var waits, usual samples
	defer func() {
		b.add(row(id, name, "ms", waits).atMost(waitTarget).
			withNote("the longest time from a request to its reply, at one request per millisecond on %d connections; undisturbed it is %s ms",
				demo.PingConnections, number(round(usual.median()))))
	}()
	// measure sends requests for pingMargin, and then until do returns.
	measure := func(into *samples, do func() error) error {
		pinging, stop := context.WithCancel(ctx)
		longest := pingers.Start(pinging)
		err := wait(ctx, pingMargin)
		if err == nil {
			err = do()
		}
		if stop(); err != nil {
			return err
		}
		took, err := longest()
		if err == nil {
			into.addTime(took)
		}
		return err
	}
	for range b.count(12, 5) {
		before, err := s.AwaitProtected(ctx)
		if err == nil {
			err = measure(&usual, func() error { return wait(ctx, pingMargin) })
		}
		if err != nil {
			return err
		}
		if err := measure(&waits, func() error {
			if err := move(ctx); err != nil {
				return err
			}
			_, err := s.AwaitGuest(ctx, "the guest had moved", func(g *console.Guest) bool { return g.Primary != before.Primary })
			return err
		}); err != nil {
			return err
		}
		b.logf("longest wait %s ms; before the move %s ms", number(round(waits[len(waits)-1])), number(round(usual[len(usual)-1])))
	}
	return nil
}
