package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Call is the name of the RPC that requests a member's HostInfo.
const Call = "host"

// Query is the body of Call. The zero value requests everything.
type Query struct {
	// Part requests only what concerns Guests, and the host's state as it affects them.
	Part   bool     `json:"part,omitempty"`
	Guests []string `json:"guests,omitempty"`
	// Wait makes this a long poll for a partial report without counters. The response comes when the version differs
	// from Known, or after about that time.
	Wait  time.Duration `json:"wait,omitempty"`
	Known string        `json:"known,omitempty"`
	// Untimed omits the timings of checkpoint phases, which are half of a response and only for display.
	Untimed bool `json:"untimed,omitempty"`
	// SnapshotsOf requests only the snapshots of this guest, but all of them.
	SnapshotsOf string `json:"snapshots_of,omitempty"`
}

// Part marks a report that holds only what a Query requested.
type Part struct {
	// Version changes with the content. If it equals Query.Known, the report holds only the member's name and clock.
	Version string `json:"version,omitempty"`
	// After is the time from the request's arrival to the report's snapshot. It may be slightly negative.
	After time.Duration `json:"after,omitempty"`
}

// forGuests returns the partial report for some guests. It shares memory with h.
func (h HostInfo) forGuests(guests []string) HostInfo {
	other := func(guest string) bool { return !slices.Contains(guests, guest) }
	h.Processes = slices.DeleteFunc(slices.Clone(h.Processes), func(p ProcessInfo) bool { return other(p.Guest) })
	h.Snapshots = slices.DeleteFunc(slices.Clone(h.Snapshots), func(s hostinfo.Snapshot) bool { return other(s.Guest) })
	h.DiskJobs = slices.DeleteFunc(slices.Clone(h.DiskJobs), func(j hostinfo.DiskJob) bool { return other(j.Guest) && other(j.Of) })
	h.Notes, h.NotesSince, h.Forced = only(h.Notes, guests), only(h.NotesSince, guests), only(h.Forced, guests)
	h.Inconsistent, h.Missing, h.Imported = only(h.Inconsistent, guests), only(h.Missing, guests), only(h.Imported, guests)
	h.OldCopies, h.NICs = only(h.OldCopies, guests), only(h.NICs, guests)
	h.Problems, h.Fencing, h.Certificate, h.AlarmsSince, h.FileSystems = nil, nil, nil, nil, nil
	h.Tasks, h.AtShutdown = nil, nil
	h.Offer, h.Placing, h.Storage = nil, nil, nil
	h.Part = &Part{}
	return h
}

func only[V any](byGuest map[string]V, guests []string) map[string]V {
	some := maps.Clone(byGuest)
	maps.DeleteFunc(some, func(guest string, _ V) bool { return !slices.Contains(guests, guest) })
	return some
}

// steady returns the part that determines guests' health and the choice of their replicas. It stays the same while
// nothing happens.
func (h HostInfo) steady() HostInfo {
	s := HostInfo{Name: h.Name, Role: h.Role, Notes: h.Notes, NotesSince: h.NotesSince, Forced: h.Forced, Inconsistent: h.Inconsistent, Missing: h.Missing, Imported: h.Imported, ShuttingDown: h.ShuttingDown, LogFull: h.LogFull, Networks: h.Networks, NICs: h.NICs}
	for _, p := range h.Processes {
		s.Processes = append(s.Processes, ProcessInfo{Guest: p.Guest, ProcessID: p.ProcessID, Address: p.Address, ExtraAddresses: p.ExtraAddresses, SupportsLockstep: p.SupportsLockstep, CPUBusy: p.CPUBusy, Health: p.Health, Patches: p.Patches, Bulk: p.Bulk, History: p.History, Queries: p.Queries, Mirrors: p.Mirrors, Status: p.Status.Steady()})
	}
	return s
}

// untimed returns the report that Query.Untimed requests.
func (h HostInfo) untimed() HostInfo {
	h.Processes = slices.Clone(h.Processes)
	for i, p := range h.Processes {
		if p.Status != nil {
			s := *p.Status
			s.TimingsUs, h.Processes[i].Status = nil, &s
		}
	}
	return h
}
