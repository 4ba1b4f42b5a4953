package dataplane

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/vmm"
)

// cdrom holds the media in the guest's drives. Media are not replicated: each host has its own files.
type cdrom struct {
	changes chan ipc.Message // media changes from the daemon

	mu     sync.Mutex
	drives [vmm.SATADrives]drive
}

// drive is the state of one CD-ROM drive.
type drive struct {
	path        string   // of the configured medium; empty if none
	file        *os.File // nil if the drive is empty
	unavailable string   // why the configured medium is missing
}

// open inserts the media that spec names. If one can't be opened, the guest starts without it.
func (c *cdrom) open(spec raftstate.CDROM, allowed hostfile.Rules) *vmm.DriveConfig {
	c.changes = make(chan ipc.Message, 16)
	if !spec.Drive {
		return nil
	}
	config := &vmm.DriveConfig{SATA: spec.Bus == raftstate.BusSATA}
	for i, disc := range spec.Discs() {
		d := &c.drives[i]
		if d.path, allowed.Public = disc.Medium, disc.UserFile; d.path == "" {
			continue
		}
		if file, err := allowed.Open(d.path); err != nil {
			d.unavailable = err.Error()
		} else {
			config.Media[i] = d.load(file)
		}
	}
	return config
}

// load takes ownership of file. It returns nil if the file is not a valid medium.
func (d *drive) load(file *os.File) *vmm.Medium {
	m, err := vmm.OpenMedium(file)
	if err != nil {
		file.Close()
		d.unavailable = err.Error()
		return nil
	}
	d.file, d.unavailable = file, ""
	return m
}

// change applies a media change from the daemon. set inserts a medium into the machine's drive.
func (c *cdrom) change(m ipc.Message, set func(drive int, m *vmm.Medium) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := m.Command
	if o.Drive < 0 || o.Drive >= len(c.drives) {
		return errors.Join(fmt.Errorf("no guest has a drive %d", o.Drive), m.File.Close())
	}
	d := &c.drives[o.Drive]
	if o.Unavailable != "" && o.Path == d.path && d.file != nil {
		return nil // it was removed from the host, and is still open here
	}
	before := d.file
	d.path, d.file, d.unavailable = o.Path, nil, o.Unavailable
	var medium *vmm.Medium
	if m.File != nil {
		medium = d.load(m.File)
	}
	err := set(o.Drive, medium)
	if before != nil {
		before.Close()
	}
	return err
}

// missing returns the reasons why configured media are missing.
func (c *cdrom) missing() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	var why []string
	for _, d := range c.drives {
		if d.unavailable != "" {
			why = append(why, d.unavailable)
		}
	}
	return strings.Join(why, "; ")
}

func (c *cdrom) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, d := range c.drives {
		if d.file != nil {
			d.file.Close()
		}
	}
}

// enqueue queues a change for changeMedia, and reports whether it fit. A file system may be slow, and must not delay the
// daemon's next message.
func (c *cdrom) enqueue(m ipc.Message) bool {
	select {
	case c.changes <- m:
		return true
	default:
		if m.File != nil {
			m.File.Close()
		}
		return false
	}
}

// changeMedia applies the queued media changes in order.
func (p *process) changeMedia(ctx context.Context) {
	for {
		select {
		case m := <-p.cdrom.changes:
			if err := p.cdrom.change(m, p.machine.SetMedium); err != nil {
				p.log.Error("change the ISO image in the guest's drive", zap.String("medium", m.Command.Path), zap.Error(err))
			}
			p.notifyChange("")
		case <-ctx.Done():
			return
		}
	}
}

// mediumFact reports a medium that is missing on this host. On the primary the guest's drive is empty now; on a replica
// it would be empty after a failover.
func (p *process) mediumFact(role ipc.Role) (f ipc.Fact, ok bool) {
	why := p.cdrom.missing()
	if role == ipc.RolePrimary {
		return ipc.Fact{Kind: ipc.FactNotice, Text: "the guest's drive is empty: " + why}, why != ""
	}
	return ipc.Fact{Kind: ipc.FactMedium, Text: why}, why != ""
}
