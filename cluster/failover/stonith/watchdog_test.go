package stonith

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
)

// Each guest's loop signals to the watchdog that it is running. It continues if the device does not respond.
func TestAWatchdogThatHangs(t *testing.T) {
	device := filepath.Join(t.TempDir(), "watchdog")
	if err := unix.Mkfifo(device, 0o600); err != nil { // opening it blocks until there is a reader
		t.Fatal(err)
	}
	c := &config.Config{Name: "a", SysDir: t.TempDir(), Fencing: config.Fencing{Watchdog: device, WatchdogTimeout: config.Duration(time.Minute)}}
	w := NewWatchdog(c, zap.NewNop(), eventqueue.New(zap.NewNop()))
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go w.Run(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 1000 {
			w.Turn("g", true, i)
		}
		w.Info()
	}()
	select {
	case <-done:
	case <-time.After(time.Minute):
		t.Fatal("a guest's supervisor waits for the watchdog")
	}
	reader, err := unix.Open(device, unix.O_RDONLY|unix.O_NONBLOCK, 0) // it answers
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(reader)
	for end := time.Now().Add(time.Minute); !w.Info().Armed; time.Sleep(time.Millisecond) {
		w.Turn("g", true, end)
		if time.Now().After(end) {
			t.Fatal("it is never armed")
		}
	}
	w.Close()
	if w.Info().Armed {
		t.Error("it is armed after the end")
	}
}

// An earlier daemon died and left a watchdog armed whose state the kernel does not report, such as IPMI's. No guest
// needs it now, and the host must not be reset, whether the daemon runs or exits before it gets that far.
func TestAWatchdogThatTheKernelDoesNotReport(t *testing.T) {
	for name, use := range map[string]func(context.Context, *Watchdog){
		"a daemon runs":      func(ctx context.Context, w *Watchdog) { w.Run(ctx) },
		"it could not start": func(_ context.Context, w *Watchdog) { w.Close() },
	} {
		device := filepath.Join(t.TempDir(), "watchdog")
		if err := os.WriteFile(device, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		c := &config.Config{Name: "a", SysDir: t.TempDir(), Fencing: config.Fencing{Watchdog: device, WatchdogTimeout: config.Duration(time.Minute)}}
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // what was left armed is seen to first of all
		use(ctx, NewWatchdog(c, zap.NewNop(), eventqueue.New(zap.NewNop())))
		if b, err := os.ReadFile(device); string(b) != "V" {
			t.Errorf("%s: the device received %q, %v", name, b, err)
		}
	}
}
