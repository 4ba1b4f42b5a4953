package stonith

import (
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/fencing/watchdog"
	"github.com/pollux-ha/pollux/internal/cached"
)

// Watchdog is the kernel's watchdog. It resets this host when the loop of a guest's supervisor hangs. A write to its
// device can block for as long as a management controller takes, so only Run writes. The methods of a nil Watchdog do
// nothing.
type Watchdog struct {
	dog    *watchdog.Watchdog
	path   string // of the device
	sysDir string
	state  *cached.Value[watchdog.State]

	wake chan struct{} // capacity 1
	once sync.Once     // for adopt

	mu    sync.Mutex
	turns map[string]turn // the newest of each supervisor, by guest
}

type turn struct {
	needed     bool
	signOfLife any
}

// closeTimeout limits how long Close waits for the device.
const closeTimeout = 5 * time.Second

// NewWatchdog returns the configured watchdog, or nil if there is none.
func NewWatchdog(c *config.Config, log *zap.Logger, events *eventqueue.Recorder) *Watchdog {
	path := c.Fencing.Watchdog
	if path == "" {
		return nil
	}
	dog := watchdog.New(func() (watchdog.File, error) { return watchdog.Open(path) }, c.Fencing.WatchdogTimeout.D(), fencing.Boot, func(what string, err error) {
		log.Info("kernel watchdog", zap.String("device", path), zap.String("what", what), zap.Error(err))
		detail := map[string]any{"agent": path, "target": c.Name, "what": what}
		if err != nil {
			detail["reason"] = err.Error()
		}
		events.Note(audit.Fence, "", 0, detail)
	})
	return &Watchdog{dog: dog, path: path, sysDir: c.SysDir, state: cached.New(dog.State), wake: make(chan struct{}, 1), turns: map[string]turn{}}
}

// Turn records that the loop of a guest's supervisor has completed a pass. needed is true if the guest needs the
// watchdog. signOfLife is the newest one from the guest's process; a pass counts only if it has changed. Turn does not
// block.
func (w *Watchdog) Turn(guest string, needed bool, signOfLife any) {
	if w == nil {
		return
	}
	w.mu.Lock()
	w.turns[guest] = turn{needed, signOfLife}
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// flushTurns passes the turns since its last call to the device's driver.
func (w *Watchdog) flushTurns() {
	w.mu.Lock()
	all := w.turns
	w.turns = map[string]turn{}
	w.mu.Unlock()
	for guest, t := range all {
		w.dog.Turn(guest, t.needed, t.signOfLife)
	}
}

// adopt takes over a watchdog that an earlier daemon may have left armed.
func (w *Watchdog) adopt() {
	w.once.Do(func() {
		if watchdog.MayRun(w.sysDir, w.path) {
			w.dog.Resume()
		}
	})
}

// Run feeds the device until ctx ends. It also handles a watchdog that an earlier daemon has left armed, or that can't
// be disarmed. It may return late if the device hangs.
func (w *Watchdog) Run(ctx context.Context) {
	if w == nil {
		return
	}
	w.adopt()
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
			w.flushTurns()
		case <-t.C:
			w.dog.Idle()
		}
	}
}

// Close disarms the watchdog, including one that an earlier daemon left armed if Run was never called. It gives up if
// the device does not respond.
func (w *Watchdog) Close() {
	if w == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.adopt()
		w.dog.Close()
	}()
	select {
	case <-done:
	case <-time.After(closeTimeout):
	}
}

// Info describes the watchdog's last known state.
func (w *Watchdog) Info() hostinfo.Watchdog {
	if w == nil {
		return hostinfo.Watchdog{}
	}
	s, _ := w.state.Get()
	i := hostinfo.Watchdog{Device: w.path, Armed: s.Armed, Identity: s.Identity}
	if s.Err != nil {
		i.Error = s.Err.Error()
	}
	return i
}
