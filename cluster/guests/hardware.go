package guests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// CheckHardware validates a hardware change, and returns the guest as it would be. The warnings are those of
// admission's CheckFit, and the changes that would stay pending.
func (r *Registry) CheckHardware(ctx context.Context, guest string, h raftstate.Hardware) (with raftstate.Assignment, warnings []string, err error) {
	if with, warnings, err = r.checkHardware(ctx, guest, h); err != nil {
		return with, nil, err
	}
	return with, append(warnings, admission.PendingWarnings(with)...), nil
}

func (r *Registry) checkHardware(ctx context.Context, guest string, h raftstate.Hardware) (with raftstate.Assignment, warnings []string, err error) {
	a, err := r.p.Node.Find(guest)
	if err != nil {
		return with, nil, err
	}
	for i, bus := range h.DiskBuses {
		if err := bus.CheckDisk(); err != nil {
			return with, nil, errdefs.At(raftstate.DiskField(i, "bus"), fmt.Errorf("%w: disk %d: %w", errdefs.ErrRefused, i, err))
		}
	}
	if err := r.checkUntagged(h.AddCards, h.Cards); err != nil {
		return with, nil, err
	}
	if err := r.p.Node.CheckCommand(raftstate.Command{Hardware: h}); err != nil {
		return with, nil, err
	}
	with, refused := a.With(h)
	if refused != "" {
		return with, nil, errdefs.At(refusedField(a, h), fmt.Errorf("%w: %s", errdefs.ErrRefused, refused))
	}
	next := with.Numbered()
	if err = errors.Join(with.Spec.Validate(), r.checkBridges(with.Spec)); err == nil {
		err = errors.Join(cmp.Or(next.Validate(), with.Next().Validate()), r.checkBridges(next))
	}
	if err != nil {
		return with, nil, fmt.Errorf("%w: %w", errdefs.ErrRefused, err)
	}
	immediate, later := a, a
	immediate.Spec, later.Spec = addedResources(a.Spec, with.Spec), addedResources(a.Numbered(), next)
	for _, nets := range [][]raftstate.NetSpec{immediate.Spec.Nets, later.Spec.Nets} {
		if err := checkAddresses(guest, nets, r.p.Node.Guests(), r.bridges); err != nil {
			return with, nil, err
		}
	}
	if a.Runs() && len(immediate.Spec.Disks)+len(immediate.Spec.Nets) > 0 {
		if err := r.p.Hosts.CheckHotplug(ctx, immediate); err != nil {
			return with, nil, err
		}
	}
	if a.Runs() && slices.ContainsFunc(h.AddCards, func(n raftstate.NetSpec) bool { return !n.IsTrunk() }) {
		tagged := a
		tagged.Spec = raftstate.Spec{Hosts: a.Spec.Hosts, Nets: h.AddCards}
		if err := r.p.Hosts.CheckHotplug(ctx, tagged); err != nil { // an old process would plug the NIC in without its VLAN
			return with, nil, err
		}
	}
	if a.Runs() && (raftstate.Spec{Disks: h.AddDisks, Nets: h.AddCards}).HasEmulatedDevices() {
		if err := r.p.Hosts.CheckEmulation(ctx, a); err != nil {
			return with, nil, err
		}
	}
	if next.Firmware != a.Next().Firmware { // its flash memory holds the other kind, so it is like a new guest
		if err := r.p.Hosts.CheckFirmware(ctx, raftstate.Assignment{Guest: guest, Spec: next, CurrentDisk: a.CurrentDisk}); err != nil {
			return with, nil, err
		}
	}
	warnings, err = r.p.Hosts.CheckFit(ctx, later, false)
	for i, d := range a.Spec.Disks {
		if a.Runs() && d.Bus == raftstate.BusSATA && with.Spec.Disks[i].SizeBytes > d.SizeBytes {
			warnings = append(warnings, fmt.Sprintf("disk %d is a SATA disk, so the guest sees its new size only after a reboot", i))
		}
	}
	if len(h.DropCards) > 0 {
		warnings = append(warnings, "the remaining NICs keep their MAC addresses and networks, but those that the guest was created with move up one PCI slot: "+
			"Linux may rename them (enp0s2 becomes enp0s1), and Windows may treat them as new")
	}
	return with, append(warnings, diskWarnings(a.Next(), with.Next())...), err
}

// diskWarnings describes the side effects of adding and removing disks.
func diskWarnings(before, after raftstate.Spec) (warnings []string) {
	for n, id := range after.DiskIDs() {
		switch was := slices.Index(before.DiskIDs(), id); {
		case was < 0 && int(id) != n:
			warnings = append(warnings, fmt.Sprintf("the new disk %d has the file %s.raw and the serial number %s", n, id.Name(), textfmt.Text(after.DiskSerial(n))))
		case was > n:
			warnings = append(warnings, fmt.Sprintf("disk %d becomes disk %d, and keeps its file %s.raw and its serial number %s", was, n, id.Name(), textfmt.Text(after.DiskSerial(n))))
		}
	}
	if after.FirmwareIndex() < before.FirmwareIndex() { // which counts the disks that the guest was created with
		warnings = append(warnings, "the disks and NICs that the guest was created with may move up one PCI slot: "+
			"Linux may rename them (vdc becomes vdb, enp0s3 becomes enp0s2), so refer to them by UUID, serial number or MAC address")
	}
	return warnings
}

// refusedField returns the field of a change that the state machine rejects on its own, or "" if there is none.
func refusedField(a raftstate.Assignment, h raftstate.Hardware) (field string) {
	try := func(name string, part raftstate.Hardware) {
		part.TakeBack = h.TakeBack
		if _, refused := a.With(part); refused != "" && field == "" {
			field = name
		}
	}
	for i := range min(len(h.DiskBytes), raftstate.MaxDisks) {
		try(raftstate.DiskField(i, "size_bytes"), raftstate.Hardware{DiskBytes: h.DiskBytes[:i+1]})
	}
	for _, c := range h.Cards {
		try("cards", raftstate.Hardware{Cards: []raftstate.NICConnectionChange{{Card: c.Card, Cable: c.Cable}}})
		try(raftstate.NetField(c.Card, "vlan"), raftstate.Hardware{Cards: []raftstate.NICConnectionChange{{Card: c.Card, VLAN: c.VLAN}}})
	}
	try("trust", raftstate.Hardware{Trust: h.Trust})
	try("firmware", raftstate.Hardware{Firmware: h.Firmware})
	try("boot_disk", raftstate.Hardware{BootDisk: h.BootDisk})
	try("remove_disks", raftstate.Hardware{RemoveDisks: h.RemoveDisks, DropDisks: h.DropDisks, BootDisk: h.BootDisk})
	try("remove_cards", raftstate.Hardware{RemoveCards: h.RemoveCards, DropCards: h.DropCards})
	return field
}

// addedResources returns a spec with only the resources that grow and the networks that change. The rest needs no
// admission check, because the guest already has it.
func addedResources(before, s raftstate.Spec) raftstate.Spec {
	m := raftstate.Spec{Hosts: s.Hosts}
	if s.MemoryBytes > before.MemoryBytes {
		m.MemoryBytes = s.MemoryBytes
	}
	if s.CPUs > before.CPUs {
		m.CPUs = s.CPUs
	}
	if s.Clock != before.Clock {
		m.Clock = s.Clock
	}
	m.Trust.TPM = s.Trust.TPM && !before.Trust.TPM
	for n, d := range s.Disks {
		if i := slices.Index(before.DiskIDs(), s.DiskID(n)); i < 0 || d.SizeBytes > before.Disks[i].SizeBytes || d.Storage != before.Disks[i].Storage {
			m.Disks = s.Disks // they may share a file system
		}
	}
	for i, n := range s.Nets {
		if i >= len(before.Nets) || n.Network() != before.Nets[i].Network() || n.Untagged != before.Nets[i].Untagged || n.MAC != before.Nets[i].MAC {
			m.Nets = s.Nets
		}
	}
	return m
}

// SetHardware changes a guest's hardware. What a running guest can accept takes effect at once on both hosts, and
// SetHardware waits a while for disks and NICs to be plugged or unplugged. The rest stays pending until the guest has
// stopped.
func (r *Registry) SetHardware(ctx context.Context, guest string, h raftstate.Hardware, operator string) (warnings []string, err error) {
	with, warnings, err := r.checkHardware(ctx, guest, h)
	if err != nil {
		return nil, err
	}
	was, err := r.p.Node.Find(guest)
	if err != nil {
		return nil, err
	}
	detail := map[string]any{"hardware": hardwareDetail(with.Next(), h), "before": hardwareDetail(was.Next(), h)}
	if !with.Waiting.IsZero() || !was.Waiting.IsZero() {
		detail["waiting"] = with.Waiting
	}
	if err := r.p.Log.Record(ctx, operator, guest, "set-hardware", detail); err != nil {
		return nil, err
	}
	if _, err := r.p.Node.Commit(ctx, raftstate.Command{Kind: raftstate.SetHardware, Guest: guest, Term: was.Term, Hardware: h, Operator: operator}); err != nil {
		return nil, err
	}
	if h.ChangesDevices() {
		var why []string
		if with, why, err = r.p.Hosts.AwaitHotplug(ctx, guest); err != nil {
			return nil, err
		}
		warnings = append(warnings, why...)
	}
	return append(warnings, admission.PendingWarnings(with)...), nil
}

// hardwareDetail returns, for the event log, the parts of a guest's hardware that a change can affect.
func hardwareDetail(s raftstate.Spec, change raftstate.Hardware) map[string]any {
	sizes := make([]uint64, len(s.Disks))
	for i, d := range s.Disks {
		sizes[i] = d.SizeBytes
	}
	all := map[string]any{"memory_bytes": s.MemoryBytes, "cpus": s.CPUs, "disk_bytes": sizes}
	if len(change.Cards)+len(change.NICs)+len(change.AddCards)+len(change.RemoveCards)+len(change.DropCards) > 0 {
		all["network_cards"] = s.Nets
	}
	if len(change.DiskBuses)+len(change.PhysicalBlocks)+len(change.DropDisks) > 0 {
		all["disks"] = s.Disks
	}
	if change.Firmware != "" || change.BootDisk != nil {
		all["firmware"], all["boot_disk"] = s.Firmware, s.BootsFrom()
	}
	if change.Screen != nil {
		all["screen"] = s.Screen
	}
	if change.Clock != "" {
		all["clock"] = s.Clock
	}
	if change.Trust != nil {
		all["trust"] = s.Trust
	}
	if change.Identity != nil {
		all["identity"] = s.Identity
	}
	return all
}
