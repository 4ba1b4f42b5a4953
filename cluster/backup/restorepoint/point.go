// Package restorepoint describes backups, snapshots and site copies in one form, orders them and selects among them.
// It does no I/O and has no clock.
package restorepoint

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Kind is how a restore point was made.
type Kind string

// The kinds of restore points.
const (
	Backup   Kind = "backup"
	Snapshot Kind = "snapshot"
	SiteCopy Kind = "site-copy"
	Undo     Kind = "undo" // the disks that a restore replaced
)

// Status is whether a point can be restored now.
type Status string

// The values of Status.
const (
	Good        Status = "good"
	Damaged     Status = "damaged"     // verification failed, for the point or for one that it depends on
	Unavailable Status = "unavailable" // no host that stores it is reachable, or its storage is not mounted or fails
	Missing     Status = "missing"     // its files have disappeared, or its host has left the cluster
	Locked      Status = "locked"      // its host lacks the encryption key
	Remote      Status = "remote"      // it is stored at another site, and can be restored there
	OtherGuest  Status = "other-guest" // it belongs to a different guest of the same name
)

// Capture identifies the state of a guest that a point holds. Points written by 0.3.0 have only Time.
type Capture struct {
	// Time is such that the point holds every write that was acknowledged before it.
	Time time.Time `json:"time,omitzero"`
	// Cluster and Index, a position in that cluster's Raft log, order points without a clock.
	Cluster string `json:"cluster,omitempty"`
	Index   uint64 `json:"index,omitempty"`
	Term    uint64 `json:"term,omitempty"`
	// Epoch is the last checkpoint of Term that is known to be included. A stopped guest has none.
	Epoch uint64 `json:"epoch,omitempty"`
	// GuestState is "running", "stopped", or "frozen" if the guest agent had frozen the file systems.
	GuestState string `json:"guest_state,omitempty"`
}

// Hardware summarizes the guest's hardware. The images hold the full specification.
type Hardware struct {
	MemoryBytes uint64 `json:"memory_bytes,omitempty"`
	CPUs        int    `json:"cpus,omitempty"`
	// DiskBytes has the size of each image by disk name: disk0, disk1, vars.
	DiskBytes map[string]uint64 `json:"disk_bytes,omitempty"`
}

// Point is a backup, a snapshot or a site copy of a guest.
type Point struct {
	ID    string `json:"id"`
	Kind  Kind   `json:"kind"`
	Guest string `json:"guest"`          // its name at the time, which the files bear
	UUID  string `json:"uuid,omitempty"` // of the guest
	Capture
	Hardware Hardware `json:"hardware"`
	Memory   bool     `json:"memory,omitempty"` // it includes the guest's memory
	Parent   string   `json:"parent,omitempty"` // ID of the point that it is an increment of
	// Packed is true for a compressed backup, whose files are Directory/GUEST-DISK.Number.index and the packs that these
	// list. It needs no other point.
	Packed bool `json:"packed,omitempty"`
	// Reflink is true for a reflink snapshot, whose files are Directory/GUEST-DISK.raw.
	Reflink bool `json:"reflink,omitempty"`

	// Hosts can read its images, which are Directory/GUEST-DISK.Number.qcow2 unless it is Packed or Reflink.
	Hosts     []string `json:"hosts,omitempty"`
	Directory string   `json:"directory,omitempty"`
	Number    int      `json:"number,omitempty"`
	Name      string   `json:"name,omitempty"` // of a snapshot or an undo point
	// Site is the site that sent a site copy or, if Offsite, the site that stores it.
	Site    string `json:"site,omitempty"`
	Offsite bool   `json:"offsite,omitempty"`
	Bytes   int64  `json:"bytes"` // of its own files

	// Expires is when a snapshot is deleted. Other points have it only once their deletion has begun.
	Expires time.Time `json:"expires,omitzero"`
	// Verified is when all its data, including that of its parents, was last verified.
	Verified     time.Time `json:"verified,omitzero"`
	Damage       string    `json:"damage,omitempty"`
	MissingSince time.Time `json:"missing_since,omitzero"`
	// FromDamaged is true if Damage is that of the disks from which the point was made. See Suspect.
	FromDamaged bool `json:"from_damaged,omitempty"`
	// Unmounted is true if the named storage with a snapshot's files is not mounted.
	Unmounted bool `json:"unmounted,omitempty"`
	// Unreadable is the error of its storage. It stays until a verification succeeds.
	Unreadable string `json:"unreadable,omitempty"`
	// Recorded is Verified according to the files at the last scan. It lags behind on storage that takes no new results.
	Recorded time.Time `json:"recorded,omitzero"`
	// Encrypted is true if its images and those of its parents are encrypted. MissingKey is the ID of a key that its
	// host lacks.
	Encrypted  bool   `json:"encrypted,omitempty"`
	MissingKey string `json:"missing_key,omitempty"`
	// AgeFrom is its creation on the retention clock, which never jumps. It is not deleted for LockSeconds after that.
	AgeFrom     time.Time `json:"age_from,omitzero"`
	LockSeconds int64     `json:"lock_seconds,omitempty"`
	// LockedUntil is the earliest end of its lock by the system clock. It is not stored.
	LockedUntil time.Time `json:"locked_until,omitzero"`
	// Status is set in listings, and is not stored.
	Status Status `json:"status,omitempty"`
	// Retention lists why it is kept, or that it has expired. It is not stored either.
	Retention []string `json:"retention,omitempty"`
}

// Content identifies a backup regardless of its path, on which its ID depends.
type Content struct {
	uuid   string
	time   int64
	number int
}

// Content is known for this site's backups and site copies that have a readable header.
func (p Point) Content() (c Content, known bool) {
	if p.Name != "" || p.Offsite || p.Time.IsZero() {
		return c, false
	}
	return Content{p.UUID, p.Time.UnixNano(), p.Number}, true
}

// WithStatus returns the point with its Status set.
func (p Point) WithStatus(reachable func(host string) bool) Point {
	switch {
	case !p.MissingSince.IsZero():
		p.Status = Missing
	case p.Damage != "":
		p.Status = Damaged
	case p.MissingKey != "":
		p.Status = Locked
	case p.Offsite:
		p.Status = Remote
	case p.Unmounted || p.Unreadable != "" || !slices.ContainsFunc(p.Hosts, reachable):
		p.Status = Unavailable
	default:
		p.Status = Good
	}
	return p
}

// SourceDamage begins the Damage of a point that is Suspect.
const SourceDamage = "it was made from damaged data"

// Suspect reports whether the point is an intact copy of damaged disks. A new full backup would be no better.
func (p Point) Suspect() bool {
	return p.Damage != "" && p.FromDamaged || strings.HasPrefix(p.Damage, "it was made from damaged data") // stored before level 6
}

// MarkSuspect records that an otherwise good point was made from damaged disks.
func (p *Point) MarkSuspect(why string) { p.Damage, p.FromDamaged = SourceDamage+": "+why, true }

// Location describes where the point is stored.
func (p Point) Location() string {
	hosts := strings.Join(p.Hosts, ",")
	switch {
	case p.Offsite:
		return "site " + p.Site
	case p.Name != "":
		return p.Name + " on " + hosts
	}
	return fmt.Sprintf("%s #%d on %s", p.Directory, p.Number, hosts)
}

// Label names the point in a message.
func (p Point) Label() string {
	return fmt.Sprintf("%s %s of %s (%s)", p.Kind, p.ID, FormatTime(p.Time), p.Location())
}

// FormatTime formats the time of a point for a message. ParseTime accepts the result.
func FormatTime(t time.Time) string { return t.UTC().Format(time.DateTime + " UTC") }
