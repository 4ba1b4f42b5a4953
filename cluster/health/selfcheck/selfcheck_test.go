package selfcheck

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/monitor"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/net/discovery"
	"github.com/pollux-ha/pollux/cluster/net/pathmtu"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/storage/durable"
)

// The event log's fsyncs are watched, and a slow one is reported with the file's name while it is still in progress.
func TestASlowEventLogIsNamed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events.jsonl")
	l, err := audit.Open(path, "a")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	over, cancel := context.WithCancel(t.Context())
	cancel() // checking the log itself would wait for this very sync
	cfg, log, group := &config.Config{StateDir: t.TempDir()}, zap.NewNop(), taskgroup.New(over)
	var pace durable.LatencyMonitor
	c := New(Deps{
		Config: cfg, Log: log, Tasks: group, EventLog: eventqueue.NewCondition(path, l, nil), Pace: &pace, Memory: &sensors.Memory{}, Supervisors: supervisor.New(supervisor.Deps{Config: cfg}),
		Monitor: monitor.New(monitor.Deps{Config: cfg, Log: log}), Discovery: discovery.New(discovery.Deps{}), Paths: pathmtu.New(pathmtu.Deps{}),
	})
	var during []alarms.Fault
	l.Watch(func(file string, sync func() error) error {
		return pace.Do(file, func() error {
			time.Sleep(slowDisk) // this is the slow disk: nothing is waited for
			during = c.findProblems()
			return sync()
		})
	})
	if err := l.Append(context.Background(), audit.Event{Kind: audit.Heal}); err != nil {
		t.Fatal(err)
	}
	if !slices.ContainsFunc(during, func(o alarms.Fault) bool {
		return o.Code == alarms.DiskSlow && o.Subject == path && strings.Contains(o.Text, path) && strings.Contains(o.Text, "is slow")
	}) {
		t.Errorf("it lacks %q", during)
	}
}
