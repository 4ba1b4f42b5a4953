package admission

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A guest's requirements are compared with its hosts' resources before it is created or enlarged. An unresponsive host
// never causes a refusal. A host of the previous version reports what it lacks, but not how much it has.

// fit is how well a host suits a guest.
type fit struct {
	blockers []string // why it can't run the guest, even when otherwise idle
	pending  []string // what an operator must still provide; the guest then starts by itself
	warnings []string // why the guest may perform badly there
	field    string   // the field that the first blocker concerns
}

// fits evaluates a host's report for a guest.
func (r capacity) fits(s raftstate.Spec) fit {
	f := fit{blockers: slices.Concat(r.Nets, r.Storage, r.Large)}
	for _, lack := range r.Lacks {
		if !slices.Contains(f.blockers, lack) {
			f.pending = append(f.pending, lack)
		}
	}
	over, tight := r.checkSize(s)
	if f.field = r.Field; len(f.blockers) == 0 && len(over) > 0 {
		f.field = "memory_bytes"
	}
	f.blockers, f.warnings = append(f.blockers, over...), tight
	return f
}

// checkSize returns the requirements that exceed the host's total resources, and those that exceed its free ones. Disks
// are sparse and CPUs are shared, so both may be overcommitted.
func (r capacity) checkSize(s raftstate.Spec) (never, tight []string) {
	const choose = "reduce the guest's size, or choose other hosts"
	switch memory := s.MemoryBytes; {
	case r.TotalBytes > 0 && memory > r.TotalBytes:
		never = append(never, fmt.Sprintf("the guest needs %s of memory, but this host has %s: %s", Size(memory), Size(r.TotalBytes), choose))
	case r.AvailableBytes > 0 && memory > r.MemoryBytes+r.AvailableBytes:
		tight = append(tight, fmt.Sprintf("the guest needs %s of memory, but %s are available now: if memory runs out, the kernel kills guests", Size(memory), Size(r.MemoryBytes+r.AvailableBytes)))
	}
	all := s.AllDisks()
	size := func(i int) uint64 {
		if i >= len(all) || all[i].ReadOnly {
			return 0
		}
		return all[i].SizeBytes
	}
	allocated := r.needs(func(i int) uint64 { return min(size(i), r.Disks[i].Bytes) })
	for i, n := range r.needs(size) {
		if left := allocated[i].Bytes + n.FreeBytes; r.TotalBytes > 0 && n.Bytes > left {
			tight = append(tight, fmt.Sprintf("the guest's disks can grow to %s, but %s are left in %s: the guest pauses when that is full", Size(n.Bytes), Size(left), n.Path))
		}
	}
	if r.CPUs > 0 && s.CPUs > r.CPUs {
		tight = append(tight, fmt.Sprintf("the guest has %d vCPUs, but this host has %d CPUs: it runs slower than with %d", s.CPUs, r.CPUs, r.CPUs))
	}
	return never, tight
}

// CheckFit refuses a guest that can't run on any of its hosts, or that is to start at once on one that can't run it. It
// returns warnings if the guest can run but may not get all its resources. a is the guest as it would be; what its spec
// omits is not checked.
func (h *Hosts) CheckFit(ctx context.Context, a raftstate.Assignment, start bool) (warnings []string, err error) {
	fits, zones := make([]fit, len(a.Spec.Hosts)), make([]string, len(a.Spec.Hosts))
	var wg sync.WaitGroup
	for i, host := range a.Spec.Hosts {
		if !h.reachable(host) {
			continue
		}
		wg.Go(func() {
			if there, err := h.queryCapacity(ctx, host, a); err == nil {
				fits[i], zones[i] = there.fits(a.Spec), there.Zone
			}
		})
	}
	wg.Wait()
	starts := ""
	if start {
		s := a.Spec.Clone()
		h.StartAtImage(ctx, a.Guest, a.Created, &s)
		starts = s.Hosts[0]
	}
	warnings, refused := combineFits(a.Spec.Hosts, fits, starts)
	if refused != "" {
		return nil, errdefs.At(fits[max(0, slices.Index(a.Spec.Hosts, starts))].field, fmt.Errorf("%w: %s", errdefs.ErrRefused, refused))
	}
	return append(warnings, otherZones(a.Spec, zones)...), nil
}

// CheckHotplug returns an error if a running guest can't get these disks and NICs now. a.Spec has only those that
// change.
func (h *Hosts) CheckHotplug(ctx context.Context, a raftstate.Assignment) error {
	for _, p := range a.ProcessIDs() {
		there, err := h.queryCapacity(ctx, p.Host, a)
		if err != nil {
			return fmt.Errorf("check the resources of %s: %w", p.Host, err)
		}
		never := slices.Concat(there.Nets, there.Storage, there.Large)
		if len(a.Spec.Disks) > 0 && there.Fixed != "" {
			never = append(never, there.Fixed)
		}
		if there.NoVLANs && a.Spec.VLANs() != nil {
			never = append(never, "the guest's process there runs an earlier version without VLANs: upgrade it with `pollux guest renew`")
		}
		if there.NoUntagged && slices.Contains(a.Spec.VLANs(), raftstate.UntaggedOnly) {
			never = append(never, "the guest's process there runs an earlier version that would pass all VLANs to the NIC: upgrade it with `pollux guest renew`")
		}
		if len(never) > 0 {
			return errdefs.At(there.Field, fmt.Errorf("%w: %s: %s", errdefs.ErrRefused, p.Host, strings.Join(never, "; ")))
		}
	}
	return nil
}

// CheckEmulation refuses to hot plug a SATA disk or an e1000 NIC into a process that would make it a virtio device.
func (h *Hosts) CheckEmulation(ctx context.Context, a raftstate.Assignment) error {
	for _, p := range a.ProcessIDs() {
		there, err := h.queryCapacity(ctx, p.Host, a)
		if err != nil {
			return fmt.Errorf("check the resources of %s: %w", p.Host, err)
		}
		if there.NoEmulation {
			return fmt.Errorf("%w: %s: the guest's process there runs an earlier version without this device: upgrade it with `pollux guest renew`", errdefs.ErrRefused, p.Host)
		}
	}
	return nil
}

// PendingWarnings returns warnings about hardware changes that have not taken effect yet.
func PendingWarnings(a raftstate.Assignment) (warnings []string) {
	later := a.AfterHotplug()
	if waits := later.PendingChanges(Size); len(waits) > 0 {
		warnings = append(later.HotplugBlockers(), "pending until the guest is stopped and started: "+strings.Join(waits, ", "))
	}
	if coming := a.PendingHotplugs(Size); len(coming) > 0 {
		warnings = append(warnings, "pending until hot plug succeeds or the guest is stopped: "+strings.Join(coming, ", "))
	}
	return warnings
}

// combineFits turns the fits of a guest's hosts into warnings or a refusal. starts is the host that would start the
// guest at once, or "".
func combineFits(hosts []string, fits []fit, starts string) (warnings []string, refused string) {
	never, later, tight := make([][]string, len(hosts)), make([][]string, len(hosts)), make([][]string, len(hosts))
	able := 0
	for i, f := range fits {
		never[i], later[i], tight[i] = f.blockers, f.pending, f.warnings
		if len(f.blockers) == 0 {
			able++
		}
	}
	if able == 0 {
		return nil, strings.Join(groupByText(hosts, never), "\n")
	}
	if i := slices.Index(hosts, starts); i >= 0 && len(never[i]) > 0 {
		return nil, fmt.Sprintf("%s would start the guest, but can't: %s. List another host first to start the guest there", starts, strings.Join(never[i], "; "))
	}
	for _, text := range groupByText(hosts, never) {
		if able < 2 {
			text = "the guest is unprotected until this is fixed: " + text
		}
		warnings = append(warnings, text)
	}
	for _, text := range groupByText(hosts, later) {
		warnings = append(warnings, "before the guest runs there: "+text)
	}
	return append(warnings, groupByText(hosts, tight)...), ""
}

// groupByText returns each distinct text once, prefixed with the hosts that it applies to.
func groupByText(hosts []string, texts [][]string) (all []string) {
	var order []string
	about := map[string][]string{}
	for i, host := range hosts {
		for _, text := range texts[i] {
			if about[text] == nil {
				order = append(order, text)
			}
			about[text] = append(about[text], host)
		}
	}
	for _, text := range order {
		all = append(all, strings.Join(about[text], " and ")+": "+text)
	}
	return all
}

// StartBlocker returns why a host can't start a guest until an operator intervenes. It returns "" if the host can, is
// still trying, or does not respond.
func (h *Hosts) StartBlocker(ctx context.Context, a raftstate.Assignment, host string) string {
	if why := h.deps.CPUs.Unfit(a, host); why != "" {
		return why
	}
	there, err := h.queryCapacity(ctx, host, a)
	if err != nil {
		return ""
	}
	if there.Fails != "" && len(there.Lacks) == 0 { // otherwise what it lacks is the cause
		there.Lacks = []string{there.Fails}
	}
	if len(there.Lacks) == 0 {
		return ""
	}
	return host + ": " + strings.Join(there.Lacks, "; ")
}

// Size formats a number of bytes for users.
func Size(n uint64) string {
	for _, unit := range []struct {
		name  string
		shift uint
	}{{"TiB", 40}, {"GiB", 30}} {
		if n >= 1<<unit.shift {
			return fmt.Sprintf("%.4g %s", float64(n)/float64(uint64(1)<<unit.shift), unit.name)
		}
	}
	return fmt.Sprintf("%d MiB", n>>20)
}
