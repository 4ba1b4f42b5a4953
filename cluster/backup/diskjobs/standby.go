package diskjobs

import (
	"context"
	"os"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site/standby"
)

// standbyDisks is an Origin whose disks a restore moves instead of copying them. Its methods accept nil.
type standbyDisks struct {
	*standby.Guest
	disks []standby.Disk
}

func (s *standbyDisks) find(name string) (d standby.Disk, movable bool) {
	if s == nil || !disks.Shareable(name) {
		return d, false
	}
	i := slices.IndexFunc(s.disks, func(d standby.Disk) bool { return d.Name == name })
	if i < 0 {
		return d, false
	}
	return s.disks[i], true
}

// isOn reports whether a disk can be moved to a storage.
func (s *standbyDisks) isOn(name, storage string) bool {
	d, movable := s.find(name)
	return movable && d.Storage == storage
}

// fit returns the disk with a name if it can become a guest's as it is.
func (s *standbyDisks) fit(name string, to raftstate.DiskSpec) (standby.Disk, bool) {
	d, movable := s.find(name)
	return d, movable && d.Storage == to.Storage && uint64(d.Bytes) == to.SizeBytes
}

// describeStandby opens a standby for an inspection. It does not delay updates, so the disks may be inconsistent.
func (d *Manager) describeStandby(from Origin) (*openedDisks, error) {
	g, err := d.deps.Standbys.Guest(from.Standby, from.Guest)
	if err != nil {
		return nil, err
	}
	p, exists := g.Point()
	if !exists {
		return nil, standby.ErrEmpty
	}
	return openStandby(g, p)
}

// takeStandby opens a standby for a restore, and refuses its updates until the job has ended.
func (d *Manager) takeStandby(ctx context.Context, j *job) (*openedDisks, error) {
	g, err := d.deps.Standbys.Guest(j.From.Standby, j.From.Guest)
	if err != nil {
		return nil, err
	}
	j.step("finishing the last update of the standby disks")
	p, release, err := g.Take()
	if err != nil {
		return nil, err
	}
	context.AfterFunc(j.over, release)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	return openStandby(g, p)
}

func openStandby(g *standby.Guest, p standby.Point) (*openedDisks, error) {
	var files []*os.File
	o := newOpenedDisks(Found{Time: p.Description.Time, Description: &p.Description}, func() {
		for _, f := range files {
			f.Close()
		}
	})
	o.standby = &standbyDisks{g, p.Disks}
	for _, disk := range p.Disks {
		f, err := os.Open(g.DiskPath(disk.Name))
		if err != nil {
			o.close()
			return nil, err
		}
		files = append(files, f)
		o.add(disk.Name, backupstore.Raw{File: f, Bytes: disk.Bytes})
	}
	return o, nil
}
