package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
)

// withClients calls measure on a new stage under client load. It returns an error if a client's connection is reset.
func (b *bench) withClients(ctx context.Context, connections int, prefix string, measure func(*demo.Stage, *lincheck.Recorder) error) (err error) {
	s, err := demo.NewStage(ctx, b.logf)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close(err != nil)) }()
	working, stop := context.WithCancel(ctx)
	defer stop()
	recorder := lincheck.NewRecorder()
	w := &lincheck.Workload{
		Dial: func(ctx context.Context) (net.Conn, error) { return s.Dial(ctx) }, Recorder: recorder,
		Think: time.Millisecond, Connections: connections, Prefix: prefix, Seed: 1,
	}
	ended := make(chan error, 1)
	go func() { ended <- w.Run(working, 0) }()
	defer func() {
		stop()
		err = errors.Join(err, <-ended)
	}()
	if err := measure(s, recorder); err != nil {
		return err
	}
	if n := w.Resets(); n > 0 {
		return fmt.Errorf("%d connections were reset: %v", n, w.Failures())
	}
	return nil
}

// storedBytes is the amount of data that store sends.
const storedBytes = 4000 * valueBytes

const valueBytes = 16 << 10

// store sends large values to the guest, which keeps them in memory and writes them to its disk.
func store(ctx context.Context, s *demo.Stage) error {
	_, err := demo.RedisRate(ctx, s.Lab, storedBytes/valueBytes, "SET", "-t", "SET", "-d", fmt.Sprint(valueBytes))
	return err
}
