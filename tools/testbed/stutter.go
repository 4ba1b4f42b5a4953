package testbed

import (
	"context"
	"errors"
	"time"
)

// Stutter freezes the machine for stall, lets it run for run, and repeats that until end is called.
func (m *Machine) Stutter(stall, run time.Duration) (end func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = m.Freeze(context.Background())
			time.Sleep(stall)
			err = errors.Join(err, m.Thaw())
			time.Sleep(run)
		}
		result <- err
	}()
	return func() error {
		cancel()
		return <-result
	}
}
