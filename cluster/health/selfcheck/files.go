package selfcheck

import (
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
)

// Files are what has to be looked up in file systems for whoever asks this member, which may be ten times a second.
type Files struct {
	Free     *uint64      // room for StateDir, in bytes; nil: not known
	Outdated map[int]bool // processes whose program has been replaced since they were started, by their numbers
}

func (c *Check) lookAtFiles() Files {
	f := Files{Outdated: map[int]bool{}}
	if free, err := sensors.FreeBytes(c.p.Config.StateDir); err == nil {
		f.Free = &free
	}
	for _, p := range c.p.Supervisors.Processes() {
		f.Outdated[p.PID()] = c.p.Supervisors.Outdated(p)
	}
	return f
}

// Files returns what was found last, without waiting for a file system.
func (c *Check) Files() Files {
	f, _ := c.files.Get()
	return f
}

// permissions are what is wrong with who may have which file. That takes dozens of system calls for each guest, so only the look for troubles does it.
type permissions struct {
	open   map[string]string // directories that others may write to, with what to do about it
	barred map[string]string // why guests whose processes live could not start anew, by guest
}

func (c *Check) lookAtPermissions() permissions {
	found := permissions{open: strangersIn(c.p.Config), barred: map[string]string{}}
	for _, p := range c.p.Supervisors.Processes() {
		if a, exists := c.p.Node.CurrentGuest(p.Guest); exists {
			if err := supervisor.Forbidden(c.p.Config, a.Guest, a.Spec); err != nil {
				found.barred[a.Guest] = err.Error()
			}
		}
	}
	return found
}
