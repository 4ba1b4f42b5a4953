package peers

import (
	"maps"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Call is the question with which a member has another one tell of itself.
const Call = "host"

// Question is the body of the Call. Its zero value asks for everything.
type Question struct {
	// Part asks for what is about Guests alone, and for how the host is for them.
	Part   bool     `json:"part,omitempty"`
	Guests []string `json:"guests,omitempty"`
	// Wait asks for a part without figures, once it is another than the version Known or after about that time.
	Wait  time.Duration `json:"wait,omitempty"`
	Known string        `json:"known,omitempty"`
	// Untimed leaves out how long the phases of checkpoints take: that is half of an answer, and only people look at it.
	Untimed bool `json:"untimed,omitempty"`
	// SnapshotsOf asks only for all snapshots of this guest.
	SnapshotsOf string `json:"snapshots_of,omitempty"`
}

// Part marks an answer that is no more than a Question has asked for.
type Part struct {
	// Version changes with all that is in it. If it is the one that was known, the answer has nothing else but the member's name and clock.
	Version string `json:"version,omitempty"`
	// After is how long after the question had come it was so. That may be a little before.
	After time.Duration `json:"after,omitempty"`
}

// about is the part that tells of some guests. It shares memory with the whole.
func (h HostInfo) about(guests []string) HostInfo {
	other := func(guest string) bool { return !slices.Contains(guests, guest) }
	h.Processes = slices.DeleteFunc(slices.Clone(h.Processes), func(p ProcessInfo) bool { return other(p.Guest) })
	h.Snapshots = slices.DeleteFunc(slices.Clone(h.Snapshots), func(s hostinfo.Snapshot) bool { return other(s.Guest) })
	h.DiskJobs = slices.DeleteFunc(slices.Clone(h.DiskJobs), func(j hostinfo.DiskJob) bool { return other(j.Guest) && other(j.Of) })
	h.Notes, h.NotesSince, h.Forced = only(h.Notes, guests), only(h.NotesSince, guests), only(h.Forced, guests)
	h.Inconsistent, h.Missing = only(h.Inconsistent, guests), only(h.Missing, guests)
	h.OldCopies, h.Cards = only(h.OldCopies, guests), only(h.Cards, guests)
	h.Found, h.Fencing, h.Certificate, h.AlarmsSince, h.FileSystems = nil, nil, nil, nil, nil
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

// steady is what decides how guests are and who becomes their replica. It stays the same while nothing happens.
func (h HostInfo) steady() HostInfo {
	s := HostInfo{Name: h.Name, Role: h.Role, Notes: h.Notes, NotesSince: h.NotesSince, Forced: h.Forced, Inconsistent: h.Inconsistent, Missing: h.Missing, Ending: h.Ending, LogFull: h.LogFull, Networks: h.Networks, Cards: h.Cards}
	for _, p := range h.Processes {
		s.Processes = append(s.Processes, ProcessInfo{Guest: p.Guest, ProcessID: p.ProcessID, Address: p.Address, Also: p.Also, Runs: p.Runs, Crowded: p.Crowded, Health: p.Health, Patches: p.Patches, Bulk: p.Bulk, Queries: p.Queries, Mirrors: p.Mirrors, Status: p.Status.Steady()})
	}
	return s
}

// untimed is what Question.Untimed asks for.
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
