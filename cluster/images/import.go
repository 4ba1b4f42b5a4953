package images

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// ImportOptions control how an OVA or a disk image becomes a guest. Zero values keep what an OVA describes.
type ImportOptions struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	CPUs        int    `json:"cpus,omitempty"`
	// Networks has one entry for each NIC: BRIDGE or BRIDGE/VLAN. A NIC without one is omitted.
	Networks []string           `json:"networks,omitempty"`
	Windows  bool               `json:"windows,omitempty"`
	DiskBus  raftstate.Bus      `json:"disk_bus,omitempty"`
	NICModel raftstate.NICModel `json:"nic_model,omitempty"`
	// VirtioWin names an ISO image of the library, whose drivers are installed into Windows.
	VirtioWin string `json:"virtio_win,omitempty"`
	// Spec is the guest to create: that of a dry run, edited. It replaces all options but VirtioWin. Its first disks
	// are the image's.
	Spec *raftstate.Spec `json:"spec,omitempty"`
	// FirstDisk, with Spec, is that of the dry run's plan. It keeps disks of equal size in the reviewed order.
	FirstDisk string `json:"first_disk,omitempty"`
}

// ImportCommand is the hidden command that runs an ImportJob. The daemon parses no image itself.
const ImportCommand = "import-image"

// ImportJob is the standard input of ImportCommand.
type ImportJob struct {
	// FreeBytes is the least space that a storage has for the disks. A larger disk is searched for blocks of zeros.
	FreeBytes  uint64
	Options    ImportOptions     `json:"options"`
	Kind       Kind              `json:"kind"`
	File       string            `json:"file"`
	DriverFile string            `json:"driver_file,omitempty"` // that of Options.VirtioWin
	Bridges    map[string]string `json:"bridges,omitempty"`     // of the host's configuration
	// Target is the directory for the disks. Empty: only plan.
	Target string `json:"target,omitempty"`
	// Folders has another directory for each disk that does not go to Target.
	Folders []string `json:"folders,omitempty"`
	// Describe plans the source VM as it is, with all its NICs and without bridges.
	Describe bool `json:"describe,omitempty"`
	// OldCluster is true if some member lacks SATA disks and e1000 NICs.
	OldCluster bool `json:"old_cluster,omitempty"`
	// NoFUSE is true if the sandboxed importer cannot edit the disks.
	NoFUSE bool `json:"no_fuse,omitempty"`
	// Unconfined runs the job without the sandbox.
	Unconfined bool `json:"unconfined,omitempty"`
}

// ImportReport is one line of the output of ImportCommand. The last one has the plan or the error.
type ImportReport struct {
	Disk  int         `json:"disk"`
	Done  int64       `json:"done"`
	Total int64       `json:"total"`
	Plan  *ImportPlan `json:"plan,omitempty"`
	Error string      `json:"error,omitempty"`
}

// ImportPlan is the guest that an import creates.
type ImportPlan struct {
	Spec raftstate.Spec `json:"spec"`
	// FirstDisk is the source VM's name for the first disk of Spec. The others follow in the source's order.
	FirstDisk string `json:"first_disk,omitempty"`
	// SourceNetworks has the network of each NIC of the source VM.
	SourceNetworks []string `json:"source_networks"`
	// SourceDisks describes the disks of Spec that come from the image.
	SourceDisks []SourceDisk `json:"source_disks,omitempty"`
	// Verdict states whether the guest should boot, and Actions what the user must do.
	Verdict string   `json:"verdict,omitempty"`
	Actions []string `json:"actions,omitempty"`
	// Changes lists what else differs from the source VM.
	Changes []string `json:"changes"`
}

// SourceDisk is a disk of the source VM.
type SourceDisk struct {
	Name string `json:"name"`
	File string `json:"file,omitempty"` // within an OVA
	// DataBytes is what the conversion writes. For a compressed disk it is a lower bound, and 0 if it is not known.
	DataBytes uint64 `json:"data_bytes,omitempty"`
}

// NewSince describes what the conversion has found beyond the reviewed plan, or returns "".
func (p *ImportPlan) NewSince(reviewed *ImportPlan) string {
	known := slices.Concat(reviewed.Actions, reviewed.Changes)
	found := slices.DeleteFunc(slices.Concat(p.Actions, p.Changes), func(note string) bool { return slices.Contains(known, note) })
	if len(found) == 0 {
		return ""
	}
	return "Import: " + p.Verdict + " " + strings.Join(found, ". ") + "."
}

// Adopt replaces the planned guest with one that the user has specified. That must begin with the image's disks.
func (p *ImportPlan) Adopt(s raftstate.Spec) error {
	for i, d := range p.Spec.Disks {
		if i >= len(s.Disks) || s.Disks[i].SizeBytes != d.SizeBytes {
			return errdefs.At(raftstate.DiskField(i, "size_bytes"), fmt.Errorf("disk %d must have the %d bytes that it has in the image: grow or remove it after the import", i, d.SizeBytes))
		}
	}
	p.Spec = s.Clone()
	return nil
}
