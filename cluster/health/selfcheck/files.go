package selfcheck

import (
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
)

// Files holds results that need file system access. They are cached, because this member may be queried ten times a
// second.
type Files struct {
	Free     *uint64      // free bytes for StateDir, or nil if unknown
	Outdated map[int]bool // by PID, whether the process's binary has been replaced since it started
}

func (c *Check) readFiles() Files {
	f := Files{Outdated: map[int]bool{}}
	if free, err := sensors.FreeBytes(c.deps.Config.StateDir); err == nil {
		f.Free = &free
	}
	for _, p := range c.deps.Supervisors.Processes() {
		f.Outdated[p.PID()] = c.deps.Supervisors.Outdated(p)
	}
	return f
}

// Files returns the last result, without waiting for a file system.
func (c *Check) Files() Files {
	f, _ := c.files.Get()
	return f
}

// permissions holds the problems with file access rights. Finding them takes dozens of system calls per guest, so only
// findProblems does it.
type permissions struct {
	open      map[string]string // directories that other users may write to, with the remedy
	forbidden map[string]string // why a guest with a live process could not start again, by guest
}

func (c *Check) checkPermissions() permissions {
	found := permissions{open: insecurePaths(c.deps.Config), forbidden: map[string]string{}}
	for _, p := range c.deps.Supervisors.Processes() {
		if a, exists := c.deps.Node.CurrentGuest(p.Guest); exists {
			if err := supervisor.CheckBootFiles(c.deps.Config, a.Guest, a.Spec); err != nil {
				found.forbidden[a.Guest] = err.Error()
			}
		}
	}
	return found
}
