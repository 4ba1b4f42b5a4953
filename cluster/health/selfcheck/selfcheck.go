// Package selfcheck detects what a daemon lacks to do its work: a writable event log, a fast disk, free space, files
// that only root can change.
//
// The daemon has one Check. It reports the problems and the result of Files to the other members, and they become
// alarms.
package selfcheck

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/events/eventqueue"
	"github.com/pollux-ha/pollux/cluster/health/diagnosis"
	"github.com/pollux-ha/pollux/cluster/health/monitor"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/net/discovery"
	"github.com/pollux-ha/pollux/cluster/net/pathmtu"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/internal/cached"
	"github.com/pollux-ha/pollux/internal/logging"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/durable"
)

const (
	checkInterval = 2 * time.Second
	// slowDisk is the duration of a log write above which a warning is raised.
	slowDisk = 500 * time.Millisecond
)

// Deps holds the dependencies that the daemon provides.
type Deps struct {
	Config  *config.Config
	Log     *zap.Logger
	Records *eventqueue.Recorder
	Tasks   *taskgroup.Group
	// EventLog reports the problems of the event log.
	EventLog    *eventqueue.Condition
	Pace        *durable.LatencyMonitor // measures writes to the event log and the Raft log
	Memory      *sensors.Memory         // of this host
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Monitor     *monitor.Monitor
	Discovery   *discovery.Discovery
	Paths       *pathmtu.Paths
	Site        *pki.Site // may be nil
	// Seals returns the problems with sealed logs. It may be nil.
	Seals func() []alarms.Fault
	// Keys returns the problems with encryption keys. It may be nil.
	Keys func() []alarms.Fault
	// Storage returns the problems with named storage. It may be nil.
	Storage func() []alarms.Fault
	// Busy returns the resources of this host that are nearly exhausted. It may be nil.
	Busy func() []alarms.Fault
}

// Check monitors one daemon and its environment.
type Check struct {
	deps        Deps
	last        atomic.Pointer[[]alarms.Fault]
	files       *cached.Value[Files]
	permissions *cached.Value[permissions]
	degraded    *cached.Value[[]alarms.Fault]
}

// New returns a Check that is not yet started.
func New(p Deps) *Check {
	c := &Check{deps: p}
	c.files, c.permissions = cached.New(c.readFiles), cached.New(c.checkPermissions)
	c.degraded = cached.New(func() []alarms.Fault { return sensors.Degraded(os.DirFS("/sys")) })
	return c
}

// Start runs the checks until the daemon stops.
func (c *Check) Start() { c.deps.Tasks.Go(c.watch) }

// Faults returns the daemon's current problems. Callers must not modify the result.
func (c *Check) Faults() []alarms.Fault {
	if all := c.last.Load(); all != nil {
		return *all
	}
	return nil
}

// watch checks for problems periodically, and logs new ones.
func (c *Check) watch() {
	var problems diagnosis.Problems
	for ; c.deps.Tasks.Context().Err() == nil; throttle.Sleep(c.deps.Tasks.Context(), checkInterval) {
		for _, o := range problems.Update(fencing.Boot(), c.findProblems()) {
			c.deps.Log.Warn("trouble", zap.String("what", o.Text))
			c.deps.Records.Note(audit.Fault, "", 0, map[string]any{"what": o.Text})
		}
		all := problems.List()
		c.last.Store(&all)
	}
}

// findProblems returns all current problems.
func (c *Check) findProblems() []alarms.Fault {
	degraded, _ := c.degraded.Get()
	seen := slices.Concat(c.deps.Discovery.Clones(), c.deps.EventLog.Faults(c.deps.Tasks.Context()), c.deps.Paths.Faults(), c.deps.Site.Faults(), degraded)
	for _, more := range []func() []alarms.Fault{c.deps.Seals, c.deps.Keys, c.deps.Busy, c.deps.Storage} {
		if more != nil {
			seen = append(seen, more()...)
		}
	}
	add := func(code, subject, text string) {
		if text != "" {
			seen = append(seen, alarms.Fault{Code: code, Subject: subject, Text: text})
		}
	}
	for file, took := range c.deps.Pace.Slow(slowDisk) {
		add(alarms.DiskSlow, file, fmt.Sprintf("the disk under %s is slow, a write took %v: guests keep running, but cluster decisions and failovers are delayed", file, took.Round(10*time.Millisecond)))
	}
	wrong, _ := c.permissions.Get()
	for dir, text := range wrong.open {
		add(alarms.FilesWritable, "who may write to "+dir, text)
	}
	for guest, why := range wrong.forbidden {
		add(alarms.BootFileRejected, "boot files of "+guest, fmt.Sprintf("guest %s would be unable to restart or get a new replica here: %s", guest, why))
	}
	add(alarms.FileDescriptorsLow, "descriptors", sensors.Descriptors())
	if err := c.deps.Memory.Protect(); err != nil {
		add(alarms.MemoryUnsafe, "guest memory", "no guest or replica can start here: "+strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	add(alarms.MemoryLow, "memory", c.deps.Memory.Poll())
	if reserved := c.deps.Supervisors.ReservedMemory(""); reserved > 0 {
		add(alarms.MemoryLow, "memory for restarts", sensors.ReadMemory("/proc").ShortOf(reserved))
	}
	if why := logging.Stderr().Problem(); why != "" {
		add(alarms.LogLost, "log", "this daemon's log can't be written: "+why+"; check where its standard error goes, usually journald. Failovers are not delayed")
	}
	for _, f := range c.deps.Monitor.FileSystems() {
		if f.FreeBytes >= hostinfo.CriticalFreeBytes || f.Path != c.deps.Config.StateDir { // a nearly full state directory is reported by the member that is queried
			add(alarms.SpaceLow, alarms.FileSystemSubject(f.Path), f.Warning())
		}
	}
	for _, p := range c.deps.Supervisors.Processes() {
		_, status, _ := p.LastReport()
		add(alarms.PartlyConfined, "confinement of "+p.Guest, confinementWarning(status, c.deps.Config.DataPlane.Without))
		add(alarms.DiskSlow, "disks of "+p.Guest, diagnosis.SlowDisks(status))
		if status.LogTrouble != "" {
			add(alarms.LogLost, "log of "+p.Guest, fmt.Sprintf("the log of guest %s's process, %s, can't be written: %s", p.Guest, p.LogPath(), status.LogTrouble))
		}
		add(alarms.GuestWaitsForSpace, alarms.WaitingGuestSubject(p.Guest), diagnosis.NoSpace(status))
	}
	return seen
}
