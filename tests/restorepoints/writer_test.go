package restorepoints

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const writeInterval = 20 * time.Millisecond

// writer is the guest's client. On each new connection it compares the guest with the model, and then writes continuously.
type writer struct {
	t      *testing.T
	lab    *testbed.Lab
	model  *model
	serial int
	acks   atomic.Int64
	stop   func()
}

func (w *writer) restart() {
	w.stop()
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	w.stop = func() { cancel(); running.Wait() }
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(writeInterval) {
			dial, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			conn, err := w.lab.Dial(dial, demo.GuestAddress)
			cancel()
			if err != nil {
				continue
			}
			if err := w.use(ctx, conn); err != nil {
				w.t.Errorf("the guest: %v", err)
				return
			}
		}
	})
}

// use returns nil when the connection breaks, and an error if the guest contradicts the model.
func (w *writer) use(ctx context.Context, raw net.Conn) error {
	raw.(*net.TCPConn).SetLinger(0) // an abandoned write must not be retransmitted
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn := lincheck.NewConn(raw)
	do := func(args ...string) (lincheck.Reply, bool) {
		raw.SetDeadline(time.Now().Add(3 * silence))
		reply, err := conn.Do(args...)
		return reply, err == nil
	}
	read := []string{"MGET"}
	for key := range keys {
		read = append(read, strconv.Itoa(key))
	}
	reply, ok := do(read...)
	if !ok {
		return nil
	}
	var now state
	var err error
	for key, item := range reply.Items {
		if !item.Nil {
			err = errors.Join(err, now.set(strconv.Itoa(key), item.Text))
		}
	}
	if err := errors.Join(err, w.model.checkState(now, time.Now(), false)); err != nil {
		return err
	}
	w.model.ack(w.model.begin(event{results: []state{now}}))
	for ; ctx.Err() == nil; time.Sleep(writeInterval) {
		w.serial++
		now[w.serial%keys] = w.serial
		write := w.model.begin(event{results: []state{now}})
		if reply, ok = do("SET", strconv.Itoa(w.serial%keys), value(w.serial)); !ok {
			break
		}
		if reply.Text != "OK" {
			return fmt.Errorf("write %d: %s", w.serial, reply.Text)
		}
		w.model.ack(write)
		w.acks.Add(1)
		time.Sleep(min(2*time.Since(write.began), 5*writeInterval)) // leaves a busy machine to the operations
	}
	return nil
}
