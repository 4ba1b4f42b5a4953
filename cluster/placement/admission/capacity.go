package admission

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/sensors"
	"github.com/pollux-ha/pollux/cluster/host/supervisor"
	"github.com/pollux-ha/pollux/cluster/host/taps"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/space"
)

// capacityRequest asks a host whether it could hold a copy of a guest.
type capacityRequest struct {
	Guest   string         `json:"guest"`
	Created uint64         `json:"created"`
	Spec    raftstate.Spec `json:"spec"`
}

// capacity describes a host's resources for a copy of a guest.
type capacity struct {
	Lacks []string `json:"lacks,omitempty"` // for users
	// Nets are those of Lacks that are about NICs. The others are about files.
	Nets []string `json:"nets,omitempty"`
	// Large are the disks that exceed the maximum file size of this host's file system. They are also in Lacks.
	Large []string `json:"large,omitempty"`
	// Field is what the first of Nets and Large concerns, for errdefs.At.
	Field string `json:"field,omitempty"`
	// Storage are those of Lacks that are about named storage.
	Storage []string `json:"storage,omitempty"`
	// Fixed is why the guest's disks can't grow while a process on this host has them open.
	Fixed string `json:"fixed,omitempty"`
	// NoVLANs is true if the guest's process here runs a version without VLANs (before level 4).
	NoVLANs bool `json:"no_vlans,omitempty"`
	// NoUntagged is the same for NICs that carry only untagged frames (until level 6).
	NoUntagged bool `json:"no_untagged,omitempty"`
	// NoEmulation is the same for SATA disks and e1000 NICs (before level 5).
	NoEmulation bool `json:"no_emulation,omitempty"`
	// Plugging is the hot plug status of the guest's process here. NoPlugs is true if it does not support hot plug.
	Plugging *ipc.Hotplug `json:"plugging,omitempty"`
	NoPlugs  bool         `json:"no_plugs,omitempty"`
	// Suspends is true if the guest's processes here can save its memory. ImageBytes is the free space in its
	// directory.
	Suspends   bool   `json:"suspends,omitempty"`
	ImageBytes uint64 `json:"image_bytes,omitempty"`
	// Fails is why the guest's processes fail here, if they have done so several times in a row.
	Fails string `json:"fails,omitempty"`
	// Disks has the bytes that each disk of a copy already takes here. A disk on a block device needs none.
	Disks     []diskCapacity `json:"disks"`
	FreeBytes uint64         `json:"free_bytes"`
	StateDir  string         `json:"state_dir"`
	// MemoryBytes is what the guest's processes use here, and AvailableBytes what is still free; 0 if unknown.
	MemoryBytes    uint64 `json:"memory_bytes,omitempty"`
	AvailableBytes uint64 `json:"available_bytes,omitempty"`
	// TotalBytes is the host's memory, and CPUs its CPU count; 0 if unknown.
	TotalBytes uint64 `json:"total_bytes,omitempty"`
	CPUs       int    `json:"cpus,omitempty"`
	// Zone is the host's time zone (zoneOf); "" if unknown.
	Zone string `json:"zone,omitempty"`
	// Devices are as in imageResponse.
	Devices []string `json:"devices,omitempty"`
}

type diskCapacity struct {
	Bytes  uint64 `json:"bytes,omitempty"`
	Device bool   `json:"device,omitempty"`
	// Budget is that of the file system where the disk is or will be, unless the host has NoStorage for it.
	Budget    space.Budget `json:"budget,omitzero"`
	NoStorage bool         `json:"no_storage,omitempty"`
}

// queryCapacity asks a host for its resources for a copy of a guest.
func (h *Hosts) queryCapacity(ctx context.Context, host string, a raftstate.Assignment) (there capacity, err error) {
	q := capacityRequest{Guest: a.Guest, Created: a.Created, Spec: a.Spec}
	if host == h.deps.Config.Name {
		return h.localCapacity(q)
	}
	ctx, cancel := context.WithTimeout(ctx, peers.ResponseTimeout)
	defer cancel()
	err = h.deps.Peers.Ask(ctx, host, "hold", q, &there)
	return there, err
}

// AnswerCapacity reports this host's resources for a copy of a guest to another member.
func (h *Hosts) AnswerCapacity(_ context.Context, _ pki.Peer, body []byte) (any, error) {
	var q capacityRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, err
	}
	return h.localCapacity(q)
}

func (h *Hosts) localCapacity(q capacityRequest) (capacity, error) {
	if !raftstate.ValidGuestName(q.Guest) {
		return capacity{}, badName(q.Guest)
	}
	if h.deps.Role != pki.RoleHost {
		return capacity{}, errdefs.ErrNoGuests
	}
	cfg := h.deps.Config
	here := capacity{StateDir: cfg.StateDir, Zone: zoneOf(time.Now())}
	lacks := func(err error) {
		if err != nil {
			here.Lacks = append(here.Lacks, err.Error())
		}
	}
	lacks(h.deps.Supervisors.Memory.Protect())
	for _, file := range supervisor.BootFiles(q.Spec) {
		err := cfg.BootFiles(q.Guest, q.Spec.UserFiles).Check(file)
		if errors.Is(err, fs.ErrNotExist) {
			err = fmt.Errorf("%w: copy the file to every host of the guest", err)
		}
		lacks(err)
	}
	for i, n := range q.Spec.Nets {
		if _, err := taps.FindBridge(cfg.Bridge(n.Bridge), n); err != nil {
			lack := fmt.Sprintf("NIC %d: %v", i, err)
			here.Lacks, here.Nets = append(here.Lacks, lack), append(here.Nets, lack)
			here.Field = cmp.Or(here.Field, raftstate.NetField(i, "bridge"))
		}
	}
	here.Fixed, here.Suspends = h.resizeBlocker(q.Guest), h.suspends(q.Guest)
	for _, p := range h.deps.Supervisors.Processes() {
		here.NoVLANs = here.NoVLANs || p.Guest == q.Guest && p.Ready() && !p.Supports(ipc.CommandVLANs)
		here.NoUntagged = here.NoUntagged || p.Guest == q.Guest && p.Ready() && !p.Supports(ipc.CapUntaggedOnly)
		here.NoEmulation = here.NoEmulation || p.Guest == q.Guest && p.Ready() && !p.Supports(ipc.CapEmulatedDevices)
	}
	here.Plugging, here.NoPlugs = h.plugging(q.Guest)
	here.Fails, here.CPUs = h.deps.Supervisors.StartFailure(q.Guest), runtime.NumCPU()
	memory := sensors.ReadMemory("/proc").Without(h.deps.Supervisors.ReservedMemory(q.Guest))
	here.AvailableBytes, here.TotalBytes = memory.Available<<10, memory.Total<<10
	here.MemoryBytes = h.resident(q.Guest)
	dir := cfg.GuestDir(q.Guest)
	created, err := disks.Created(dir)
	lacks(err)
	ours := created == 0 || created == q.Created // an earlier guest's files are moved away, but still take space
	now, _ := h.deps.Node.Guest(q.Guest)
	if err := checkTotalSize(now.Spec, q.Spec); err != nil {
		here.Lacks, here.Large = append(here.Lacks, err.Error()), append(here.Large, err.Error())
	}
	for i, disk := range q.Spec.AllDisks() {
		var has diskCapacity
		number, _ := q.Spec.DiskNumber(i)
		path := disks.Path(dir, q.Spec, i)
		home, err := h.storageDir(disk.StorageName())
		if err != nil {
			lack := fmt.Sprintf("disk %d: %v", number, err)
			here.Lacks, here.Storage, here.Disks = append(here.Lacks, lack), append(here.Storage, lack), append(here.Disks, diskCapacity{NoStorage: true})
			here.Field = cmp.Or(here.Field, raftstate.DiskField(number, "storage"))
			continue
		}
		if file, err := filepath.EvalSymlinks(path); err == nil && ours {
			home = filepath.Dir(file)
		}
		has.Budget, err = space.Of(home)
		lacks(err)
		if ours {
			device, err := disks.Device(cfg, q.Guest, q.Spec, i)
			lacks(err)
			has.Device = device != nil
		}
		if !has.Device && !disk.ReadOnly {
			if err := disks.CheckFileSize(home, disk.SizeBytes); err != nil {
				lack := fmt.Sprintf("disk %d: %v", number, err)
				here.Lacks, here.Large = append(here.Lacks, lack), append(here.Large, lack)
				here.Field = cmp.Or(here.Field, raftstate.DiskField(number, "size_bytes"))
			}
		}
		if info, err := os.Stat(path); err == nil && ours {
			has.Bytes = space.Allocated(info)
		} else if disk.ReadOnly {
			lacks(fmt.Errorf("the read-only disk %d is missing: copy its image to %s", number, path))
		}
		here.Disks = append(here.Disks, has)
	}
	if ours {
		here.Devices = localDeviceIDs(cfg, q.Guest, q.Spec)
	}
	if q.Spec.Firmware != "" && here.Disks[q.Spec.FirmwareIndex()].Bytes == 0 {
		lacks(missingFirmware(cfg.Firmware, q.Spec))
		lacks(missingSecureBoot(cfg.Firmware, q.Spec))
	}
	if q.Spec.Trust.TPM {
		_, err := ipc.FindSWTPM(cfg.Firmware.SWTPM)
		lacks(err)
	}
	free, err := sensors.FreeBytes(cfg.StateDir)
	lacks(err)
	here.FreeBytes = free
	guestFS, _ := space.Of(dir) // on error nothing is free
	here.ImageBytes = guestFS.Above(space.Floor)
	return here, nil
}

// resizeBlocker returns why a running guest's disks can't grow on this host. It returns "" if they can, or if no
// process has them open.
func (h *Hosts) resizeBlocker(guest string) string {
	for _, p := range h.deps.Supervisors.Processes() {
		if p.Guest == guest && !p.Supports(ipc.CapGrowDisks) {
			return "the guest's process there runs an earlier version, or has a block device as a disk: stop the guest first, or try `pollux guest renew`"
		}
	}
	return ""
}

func badName(guest string) error {
	return fmt.Errorf("%w: %q is not a valid guest name", errdefs.ErrRefused, guest)
}

// shortages lists the additional resources that a copy of source needs and the host lacks.
func (r capacity) shortages(source capacity) (lacks []string) {
	missing := func(i int) uint64 {
		if i >= len(source.Disks) {
			return 0
		}
		return source.Disks[i].Bytes - min(source.Disks[i].Bytes, r.Disks[i].Bytes)
	}
	for _, n := range r.needs(missing) {
		if n.Bytes > n.FreeBytes {
			lacks = append(lacks, fmt.Sprintf("the guest's disks need %d MiB more, but %d are left in %s", (n.Bytes+1<<20-1)>>20, n.FreeBytes>>20, n.Path))
		}
	}
	// If memory runs out, the kernel kills processes, possibly those of other guests.
	if memory := source.MemoryBytes; memory > r.MemoryBytes+r.AvailableBytes && r.AvailableBytes > 0 {
		lacks = append(lacks, fmt.Sprintf("the guest needs %d MiB of memory, but %d are available", memory>>20, (r.MemoryBytes+r.AvailableBytes)>>20))
	}
	return lacks
}

// resident returns the memory that a guest's processes use on this host.
func (h *Hosts) resident(guest string) (bytes uint64) {
	for _, p := range h.deps.Supervisors.Processes() {
		if p.Guest != guest {
			continue
		}
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID())) // one that has just ended takes none
		var size, pages uint64
		if _, err := fmt.Sscan(string(text), &size, &pages); err == nil {
			bytes += pages * uint64(os.Getpagesize())
		}
	}
	return bytes
}
