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
	troubleEvery = 2 * time.Second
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
	Pace        *durable.Pace   // measures writes to the event log and the Raft log
	Memory      *sensors.Memory // of this host
	Node        *consensus.Node
	Supervisors *supervisor.Host
	Monitor     *monitor.Monitor
	Discovery   *discovery.Discovery
	Paths       *pathmtu.Paths
	Site        *pki.Site // may be nil
	// Seals returns the problems with sealed logs. It may be nil.
	Seals func() []alarms.Trouble
	// Keys returns the problems with encryption keys. It may be nil.
	Keys func() []alarms.Trouble
	// Storage returns the problems with named storage. It may be nil.
	Storage func() []alarms.Trouble
	// Busy returns the resources of this host that are nearly exhausted. It may be nil.
	Busy func() []alarms.Trouble
}

// Check monitors one daemon and its environment.
type Check struct {
	p           Deps
	last        atomic.Pointer[[]alarms.Trouble]
	files       *cached.Value[Files]
	permissions *cached.Value[permissions]
	degraded    *cached.Value[[]alarms.Trouble]
}

// New returns a Check that is not yet started.
func New(p Deps) *Check {
	c := &Check{p: p}
	c.files, c.permissions = cached.New(c.lookAtFiles), cached.New(c.lookAtPermissions)
	c.degraded = cached.New(func() []alarms.Trouble { return sensors.Degraded(os.DirFS("/sys")) })
	return c
}

// Start runs the checks until the daemon stops.
func (c *Check) Begin() { c.p.Tasks.Begin(c.watch) }

// Troubles returns the daemon's current problems. Callers must not modify the result.
func (c *Check) Troubles() []alarms.Trouble {
	if all := c.last.Load(); all != nil {
		return *all
	}
	return nil
}

// watch checks for problems periodically, and logs new ones.
func (c *Check) watch() {
	var troubles diagnosis.Troubles
	for ; c.p.Tasks.Context().Err() == nil; throttle.Sleep(c.p.Tasks.Context(), troubleEvery) {
		for _, o := range troubles.Take(fencing.Boot(), c.look()) {
			c.p.Log.Warn("trouble", zap.String("what", o.Text))
			c.p.Records.Note(audit.Fault, "", 0, map[string]any{"what": o.Text})
		}
		all := troubles.List()
		c.last.Store(&all)
	}
}

// findProblems returns all current problems.
func (c *Check) look() []alarms.Trouble {
	degraded, _ := c.degraded.Get()
	seen := slices.Concat(c.p.Discovery.Copies(), c.p.EventLog.Troubles(c.p.Tasks.Context()), c.p.Paths.Troubles(), c.p.Site.Troubles(), degraded)
	for _, more := range []func() []alarms.Trouble{c.p.Seals, c.p.Keys, c.p.Busy, c.p.Storage} {
		if more != nil {
			seen = append(seen, more()...)
		}
	}
	add := func(code, subject, text string) {
		if text != "" {
			seen = append(seen, alarms.Trouble{Code: code, Subject: subject, Text: text})
		}
	}
	for file, took := range c.p.Pace.Slow(slowDisk) {
		add(alarms.DiskSlow, file, fmt.Sprintf("the disk under %s is slow, a write took %v: guests keep running, but cluster decisions and failovers are delayed", file, took.Round(10*time.Millisecond)))
	}
	wrong, _ := c.permissions.Get()
	for dir, text := range wrong.open {
		add(alarms.FilesOpen, "who may write to "+dir, text)
	}
	for guest, why := range wrong.barred {
		add(alarms.BootFileBarred, "boot files of "+guest, fmt.Sprintf("guest %s would be unable to restart or get a new replica here: %s", guest, why))
	}
	add(alarms.FilesShort, "descriptors", sensors.Descriptors())
	if err := c.p.Memory.Protect(); err != nil {
		add(alarms.MemoryUnsafe, "guest memory", "no guest or replica can start here: "+strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	add(alarms.MemoryShort, "memory", c.p.Memory.Look())
	if reserved := c.p.Supervisors.ReservedMemory(""); reserved > 0 {
		add(alarms.MemoryShort, "memory for restarts", sensors.ReadMemory("/proc").ShortOf(reserved))
	}
	if why := logging.Stderr().Trouble(); why != "" {
		add(alarms.LogLost, "log", "this daemon's log can't be written: "+why+"; check where its standard error goes, usually journald. Failovers are not delayed")
	}
	for _, f := range c.p.Monitor.FileSystems() {
		if f.FreeBytes >= hostinfo.LittleRoom || f.Path != c.p.Config.StateDir { // a nearly full state directory is reported by the member that is queried
			add(alarms.RoomShort, alarms.FileSystemSubject(f.Path), f.Trouble())
		}
	}
	for _, p := range c.p.Supervisors.Processes() {
		_, said, _ := p.Said()
		add(alarms.PartlyConfined, "confinement of "+p.Guest, confinedInPart(said, c.p.Config.DataPlane.Without))
		add(alarms.DiskSlow, "disks of "+p.Guest, diagnosis.SlowDisks(said))
		if said.LogTrouble != "" {
			add(alarms.LogLost, "log of "+p.Guest, fmt.Sprintf("the log of guest %s's process, %s, can't be written: %s", p.Guest, p.LogPath(), said.LogTrouble))
		}
		add(alarms.GuestWaits, alarms.WaitingGuestSubject(p.Guest), diagnosis.NoRoom(said))
	}
	return seen
}
