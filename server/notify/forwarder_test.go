package notify

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

// post is member a with an event log, and a collector.
type post struct {
	*hall
	t    *testing.T
	dir  string
	a    *Notifier
	stop func()

	mu    sync.Mutex
	takes int // how many more events the collector takes; below 0: all
	got   []uint64
}

var siem = alert.Receiver{Settings: alert.Settings{Name: "siem", Kind: alert.Collector, Format: alert.JSON, Server: "log.example:6514", Security: alert.TLS}}

func newPost(t *testing.T) *post {
	p := &post{hall: openHall(), t: t, dir: t.TempDir(), takes: -1}
	p.write(3)
	p.start()
	t.Cleanup(func() { p.stop() })
	p.add(siem)
	return p
}

func (p *post) log() string { return filepath.Join(p.dir, "events.jsonl") }

func (p *post) add(r alert.Receiver) {
	p.t.Helper()
	if err := p.a.Add(p.t.Context(), r, true, "ada"); err != nil {
		p.t.Fatal(err)
	}
}

// start starts the member's daemon.
func (p *post) start() {
	d := p.notifier("a")
	d.Events, d.Dir, d.LagTimeout = audit.OpenHistory(p.log()), filepath.Join(p.dir, "collectors"), 5*time.Minute
	d.SendEvents = func(_ context.Context, _ alert.Receiver, events []eventformat.Event) (int, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		for i, e := range events {
			if p.takes == 0 {
				return i, errors.New("connection refused")
			}
			p.takes, p.got = p.takes-1, append(p.got, e.Seq)
		}
		return len(events), nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { d.Run(ctx, func(context.Context) ([]alarms.Alarm, error) { return nil, nil }) })
	p.a, p.stop = d, func() { cancel(); wg.Wait() }
}

func (p *post) write(n int) {
	p.t.Helper()
	l, err := audit.Open(p.log(), "a")
	if err != nil {
		p.t.Fatal(err)
	}
	defer l.Close()
	for range n {
		if err := l.Append(context.Background(), audit.Event{Kind: audit.Operator}); err != nil {
			p.t.Fatal(err)
		}
	}
}

func (p *post) take(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.takes = n
}

// gets checks which events have come after a while, since the last time: those from one number to another, each once and in order.
func (p *post) gets(after time.Duration, from, to uint64) {
	p.t.Helper()
	time.Sleep(after + time.Second)
	p.mu.Lock()
	defer p.mu.Unlock()
	var want []uint64
	for n := from; n <= to && to > 0; n++ {
		want = append(want, n)
	}
	if !slices.Equal(p.got, want) {
		p.t.Fatalf("it got %v, want %d to %d", p.got, from, to)
	}
	p.got = nil
}

// alarmed checks whether the member itself, and another one, have the alarm.
func (p *post) alarmed(want bool) {
	p.t.Helper()
	for _, d := range []*Notifier{p.a, p.notifier("w")} {
		all := d.Alarms()
		if len(all) > 0 != want || want && (all[0].Code != alarms.CollectorLags || !strings.Contains(all[0].Text, "is missing events of a,") || !strings.Contains(all[0].Detail, "refused")) {
			p.t.Fatalf("the alarms of %s: %+v", d.Member, all)
		}
	}
}

func TestNoEventIsLostWhileACollectorIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPost(t)
		p.gets(pollInterval, 1, 3)
		posts := p.posts
		p.take(0)
		p.write(maxBatch + 7)
		p.gets(4*time.Minute, 0, 0)
		p.alarmed(false)
		if n := p.a.Progress()["siem"].Waiting; n != maxBatch+7 {
			t.Errorf("%d events wait", n)
		}
		p.stop() // neither the place nor the time that has passed goes with the daemon
		p.start()
		p.gets(90*time.Second, 0, 0)
		p.alarmed(true)
		p.stop()
		p.start()
		p.take(2)
		p.gets(time.Minute, 4, 5)
		p.alarmed(true)
		p.take(-1)
		p.gets(3*pollInterval, 6, maxBatch+10)
		p.alarmed(false)
		p.gets(time.Minute, 0, 0)
		if p.stop(); p.posts != posts+2 {
			t.Errorf("%d entries in Raft's log for one alarm", p.posts-posts)
		}
	})
}

func TestWhatACollectorGetsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPost(t)
		p.gets(pollInterval, 1, 3)
		backup, err := os.ReadFile(p.log())
		if err != nil {
			t.Fatal(err)
		}

		changed := siem // in what is nothing to the events
		changed.Zone = "Europe/Berlin"
		p.add(changed)
		changed.Since = time.Now()
		p.write(2)
		p.gets(2*pollInterval, 4, 5)
		p.add(changed)
		p.gets(2*pollInterval, 4, 5)
		p.add(siem)
		p.gets(2*pollInterval, 1, 5)

		// The machine is restored from a backup. Its log is shorter, or has other lines under numbers that were sent.
		for _, more := range []uint64{0, 0, 1} {
			p.stop()
			if err := os.WriteFile(p.log(), backup, 0o600); err != nil {
				t.Fatal(err)
			}
			p.write(1 + int(more))
			p.start()
			p.gets(pollInterval, 1, 4+more)
		}

		p.stop()
		if err := os.WriteFile(filepath.Join(p.dir, "collectors", "siem.json"), []byte(`{"for":`), 0o600); err != nil {
			t.Fatal(err)
		}
		p.start()
		p.gets(pollInterval, 1, 5)

		// One that is removed leaves no alarm.
		p.take(0)
		p.write(1)
		p.gets(6*time.Minute, 0, 0)
		p.alarmed(true)
		if err := p.a.Remove(t.Context(), "siem", "ada"); err != nil {
			t.Fatal(err)
		}
		p.gets(2*pollInterval, 0, 0)
		p.add(siem)
		p.alarmed(false)
	})
}
