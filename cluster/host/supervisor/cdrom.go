package supervisor

import (
	"fmt"
	"os"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/process"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/cdimage"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// OpenMedium opens a medium for a guest's drive, subject to this host's rules.
func OpenMedium(cfg *config.Config, guest string, c raftstate.Disc) (*os.File, error) {
	f, err := cfg.BootFiles(guest, c.UserFile).Open(c.Medium)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err == nil {
		err = cdimage.Check(f, info.Size())
	}
	if err != nil {
		f.Close()
		return nil, fmt.Errorf("%s: %w", c.Medium, err)
	}
	return f, nil
}

// insert passes a process the media that the assignment has in the guest's drives. A confined process can't open them
// itself.
func (h *Host) insert(p *process.Process, a raftstate.Assignment) {
	p.Insert(h.Tasks.Context(), a.Spec.CDROM, func(c raftstate.Disc) (*os.File, error) {
		name, inLibrary := strings.CutPrefix(c.Medium, images.Prefix)
		if !inLibrary {
			return OpenMedium(h.Config, a.Guest, c)
		}
		path, err := h.ImagePath(name)
		if err != nil {
			return nil, err
		}
		return os.Open(path)
	})
}

// bootFiles returns the rules by which a new process opens its guest's files, with aliases for the library images that
// this host has.
func (h *Host) bootFiles(a raftstate.Assignment) hostfile.Rules {
	rules := h.Config.BootFiles(a.Guest, a.Spec.UserFiles)
	rules.Aliases = map[string]string{}
	for _, name := range images.InDrives(a.Spec.CDROM) {
		if path, err := h.ImagePath(name); err == nil {
			rules.Aliases[images.Prefix+name] = path
		}
	}
	return rules
}

// ImageChanged reports that a guest's library image has arrived on this host, or failed to.
func (h *Host) ImageChanged(guest string) {
	if k := h.lookup(guest); k != nil {
		for _, p := range k.Processes() {
			p.RetryMedia()
		}
		k.Wake()
	}
}
