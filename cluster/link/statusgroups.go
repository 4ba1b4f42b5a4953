package link

import (
	"cmp"
	"encoding/json"
	"reflect"
	"sync"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// Release 0.3.0 declares the fields of Status directly, and 0.4.0 in embedded groups. A composite literal can't name a promoted field, so
// Status has both, and its JSON methods keep them in step.

// plainStatus lacks those methods.
type plainStatus Status

// fieldPair locates a field of Status and its namesake in a group.
type fieldPair struct{ direct, grouped []int }

var statusPairs = sync.OnceValue(func() (pairs []fieldPair) {
	status := reflect.TypeFor[Status]()
	for group := range status.Fields() {
		if !group.Anonymous {
			continue
		}
		for f := range group.Type.Fields() {
			direct, _ := status.FieldByName(f.Name)
			pairs = append(pairs, fieldPair{direct.Index, []int{group.Index[0], f.Index[0]}})
		}
	}
	return pairs
})

// merge takes a group's value wherever the direct field has not changed since s was decoded or, if it never was, is zero.
func (s *Status) merge() {
	now, before := reflect.ValueOf(s).Elem(), reflect.ValueOf(cmp.Or(s.decoded, &Status{})).Elem()
	for _, p := range statusPairs() {
		if direct := now.FieldByIndex(p.direct); reflect.DeepEqual(direct.Addr().Interface(), before.FieldByIndex(p.direct).Addr().Interface()) {
			direct.Set(now.FieldByIndex(p.grouped))
		}
	}
}

// MarshalJSON encodes each value from the place where it was set.
func (s Status) MarshalJSON() ([]byte, error) {
	s.merge()
	return json.Marshal((*plainStatus)(&s))
}

// UnmarshalJSON stores each value in both places.
func (s *Status) UnmarshalJSON(data []byte) error {
	s.merge()
	err := json.Unmarshal(data, (*plainStatus)(s))
	v := reflect.ValueOf(s).Elem()
	for _, p := range statusPairs() {
		v.FieldByIndex(p.grouped).Set(v.FieldByIndex(p.direct))
	}
	decoded := *s
	decoded.decoded, s.decoded = nil, &decoded
	return err
}

// Replication is the progress and cost of the checkpoint stream.
//
// Deprecated: Use the fields of Status.
type Replication struct {
	EpochCaptured  pact.Epoch           `json:"epoch_captured"`
	EpochAcked     pact.Epoch           `json:"epoch_acked"`
	EpochDurable   pact.Epoch           `json:"epoch_durable"`
	Epochs         uint64               `json:"epochs"`
	DirtyPages     uint64               `json:"dirty_pages"`
	DirtyBytes     uint64               `json:"dirty_bytes"`
	WireBytes      uint64               `json:"wire_bytes"`
	Sent           Sent                 `json:"sent,omitzero"`
	FramesReleased uint64               `json:"frames_released"`
	FramesHeld     int                  `json:"frames_held"`
	SyncTotal      uint64               `json:"sync_total_bytes"`
	SyncDone       uint64               `json:"sync_done_bytes"`
	Filled         string               `json:"filled,omitempty"`
	Lockstep       *Lockstep            `json:"lockstep,omitempty"`
	SecondCopy     *SecondCopy          `json:"second_copy,omitempty"`
	Links          []Link               `json:"links,omitempty"`
	TimingsUs      map[string]Summary   `json:"timings_us,omitempty"`
	Histograms     map[string]Histogram `json:"histograms,omitempty"`
}

// Integrity counts what was compared with the replica, and repaired.
//
// Deprecated: Use the fields of Status.
type Integrity struct {
	Heals        uint64 `json:"heals,omitempty"`
	Resent       uint64 `json:"resent,omitempty"`
	Scrubbed     uint64 `json:"scrubbed,omitempty"`
	Diverged     uint64 `json:"diverged,omitempty"`
	DiskResent   uint64 `json:"disk_resent_bytes,omitempty"`
	DiskScrubbed uint64 `json:"disk_scrubbed_bytes,omitempty"`
	DiskDiverged uint64 `json:"disk_diverged_bytes,omitempty"`
}

// Environment is what the process has or lacks on its host.
//
// Deprecated: Use the fields of Status.
type Environment struct {
	Confinement  string       `json:"confinement,omitempty"`
	ScribeGone   bool         `json:"scribe_gone,omitempty"`
	SuspectDisks []DiskHealth `json:"suspect_disks,omitempty"`
	SlowDiskMs   int64        `json:"slow_disk_ms,omitempty"`
	LogTrouble   string       `json:"log_trouble,omitempty"`
	NoRoom       string       `json:"no_room,omitempty"`
	LackedRoom   bool         `json:"lacked_room,omitempty"`
}

// Devices is what the guest's devices report.
//
// Deprecated: Use the fields of Status.
type Devices struct {
	SwitchFrames []SwitchFrames `json:"switch_frames,omitempty"`
	VLANs        []int          `json:"vlans,omitempty"`
	Addresses    []Address      `json:"addresses,omitempty"`
	Balloon      *Balloon       `json:"balloon,omitempty"`
	Traffic      *Traffic       `json:"traffic,omitempty"`
	Plugging     *Plugging      `json:"plugging,omitempty"`
}

// Operations is ordered work on the guest's disks and memory.
//
// Deprecated: Use the fields of Status.
type Operations struct {
	Freeze        *Freeze         `json:"freeze,omitempty"`
	Dump          *Dump           `json:"dump,omitempty"`
	Backup        *Backup         `json:"backup,omitempty"`
	RecentBackups []BackupOutcome `json:"recent_backups,omitempty"`
	Export        *Export         `json:"export,omitempty"`
	Ahead         *Ahead          `json:"ahead,omitempty"`
	AheadFull     string          `json:"ahead_full,omitempty"`
	Memory        *Memory         `json:"memory,omitempty"`
}
