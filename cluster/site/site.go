// Package site makes the decisions about copies of guests at another cluster: what is sent next and by which host, when
// a copy is too old, which copies are deleted, and in which order guests fail over. It does no I/O.
package site

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

// Kinds of the documents: a Site under its name, and a Record under RecordName.
const (
	Kind       = "site"
	RecordKind = "site-copy"
	// RetentionKind is the From of a removed site, whose copies are still there. Only its calendar was stored before level 5.
	RetentionKind = "site-retention"
)

// Limits and defaults. The records of all sites together fit the document store's limit for one kind.
const (
	MaxSites  = 16
	MaxGuests = 200 // of a site
	MinRate   = 8 << 10
	MaxTime   = 3660 * 24 * time.Hour

	DefaultMaxAge = 36 * time.Hour
	DefaultKeep   = 14 * 24 * time.Hour

	maxAddressLength = 260
)

// Site is another cluster that this one sends copies to, or receives copies from. One of To and From is set.
type Site struct {
	Settings
	Since time.Time `json:"since"` // records with another time belong to an earlier site of this name
	// Secret is the token if To is set. If From is set, it is the token's hash, or empty after a revocation. It never
	// appears in a response or an event.
	Secret string `json:"secret,omitempty"`
	// RevokedSecret is the hash of the revoked token, whose holder is still informed of a site failover.
	RevokedSecret string `json:"revoked_secret,omitempty"`
	// TakenOver is when its guests failed over to this cluster.
	TakenOver time.Time `json:"taken_over,omitzero"`
	// Move is the ID of the planned move that brought them, if it was one.
	Move string `json:"move,omitempty"`

	// ReturnOf names the site that this link sends guests back from or to. Pollux sets it up, with standby disks only.
	ReturnOf string `json:"return_of,omitempty"`
	// Follows is the TakenOver of the opposite link, at the other site, after which this one was last opened.
	Follows time.Time `json:"follows,omitzero"`
	// Issued is the token of a receiving return link, which heartbeats offer to the other site.
	Issued string `json:"issued,omitempty"`
	// Paused is true for a sending return link until an administrator or a planned move starts it.
	Paused bool `json:"paused,omitempty"`

	// TestsSince is when the schedule of its tests was set.
	TestsSince time.Time `json:"tests_since,omitzero"`

	// Version is that of the document from which it was read.
	Version uint64 `json:"-"`
}

// Retains reports whether the link carries retained copies.
func (s *Site) Retains() bool { return s.ReturnOf == "" }

// Settings are the administrator's settings for a site.
type Settings struct {
	Name string `json:"name"`
	// MaxAgeSeconds is how old the newest complete copy of a guest may be without an alarm. 0 means DefaultMaxAge.
	MaxAgeSeconds int64 `json:"max_age_seconds,omitempty"`
	To            *To   `json:"to,omitempty"`
	From          *From `json:"from,omitempty"`
}

// To configures how copies are sent.
type To struct {
	Address   string   `json:"address"`              // the api_address of the receiving host
	RateBytes int64    `json:"rate_bytes,omitempty"` // per second, for all hosts together; 0 for no limit
	Guests    []string `json:"guests,omitempty"`     // if empty, all that have a backup plan or an RPO
	// RPOSeconds is how far the standby disks may be behind, and GuestRPOSeconds has exceptions. With 0 they follow the
	// scheduled backups.
	RPOSeconds      int64            `json:"rpo_seconds,omitempty"`
	GuestRPOSeconds map[string]int64 `json:"guest_rpo_seconds,omitempty"`
	// ReturnAddress is the api_address of one of this cluster's hosts, as the other site reaches it for a move back. If
	// it is empty, any host's is used.
	ReturnAddress string `json:"return_address,omitempty"`
	ReturnHost    string `json:"return_host,omitempty"` // the one on which ReturnAddress was set
}

// From configures how received copies are kept.
type From struct {
	Host       string `json:"host,omitempty"` // the receiving host, on which the site was accepted
	Directory  string `json:"directory"`
	QuotaBytes int64  `json:"quota_bytes"`
	// KeepSeconds is the minimum time that the copies reach back. 0 means DefaultKeep.
	KeepSeconds int64 `json:"keep_seconds,omitempty"`
	backupplan.Calendar
	// LockSeconds is the minimum age of the copies. Existing ones keep it whatever happens to the site.
	LockSeconds int64 `json:"lock_seconds,omitempty"`
	// Data that the host still has from when the guest ran here is not sent again. ReuseDisks uses the disks of the
	// deleted guest of that name, and ReuseBackups its newest backup in that directory.
	ReuseDisks   bool   `json:"reuse_disks,omitempty"`
	ReuseBackups string `json:"reuse_backups,omitempty"`
	// Standby keeps each guest's disks ready to boot. They may take as much space as QuotaBytes again.
	Standby bool `json:"standby,omitempty"`
	Mapping
	Tests *TestPlan `json:"tests,omitempty"`
}

// Complete fills in the defaults and validates the settings.
func (s *Settings) Complete() error {
	errs := []error{errdefs.At("name", names.Site(s.Name)), errdefs.At("max_age_seconds", complete(&s.MaxAgeSeconds, DefaultMaxAge, "the maximum age of a site copy"))}
	switch {
	case (s.To == nil) == (s.From == nil):
		errs = append(errs, errors.New("a site either receives copies or sends them"))
	case s.To != nil:
		errs = append(errs, s.To.check())
	default:
		errs = append(errs, errdefs.At("directory", backupplan.CheckTarget(s.From.Directory)), s.From.CheckCounts())
		errs = append(errs, errdefs.At("keep_seconds", complete(&s.From.KeepSeconds, DefaultKeep, "the retention of site copies")))
		errs = append(errs, errdefs.At("lock_seconds", retention.CheckLock(s.From.LockSeconds)))
		if s.From.ReuseBackups != "" {
			errs = append(errs, errdefs.At("reuse_backups", backupplan.CheckTarget(s.From.ReuseBackups)))
		}
		if errs = append(errs, s.From.Tests.check()); s.From.Tests != nil && !s.From.Standby {
			errs = append(errs, errdefs.At("standby", errors.New("scheduled site tests need standby disks")))
		}
		if errs = append(errs, s.From.check()); s.From.QuotaBytes <= 0 {
			errs = append(errs, errdefs.At("quota_bytes", errors.New("specify a quota: the disk space that the site's copies may use")))
		}
	}
	return errors.Join(errs...)
}

func complete(seconds *int64, fallback time.Duration, what string) error {
	if *seconds == 0 {
		*seconds = int64(fallback / time.Second)
	}
	if *seconds < 0 || *seconds > int64(MaxTime/time.Second) {
		return fmt.Errorf("%s must be between 1 second and %d days", what, MaxTime/(24*time.Hour))
	}
	return nil
}

func isAddress(text string) bool {
	u, err := url.Parse("https://" + text)
	return err == nil && u.Host == text && u.Hostname() != "" && u.Port() != "" && len(text) <= maxAddressLength
}

func (t *To) check() error {
	switch {
	case !isAddress(t.Address):
		return errdefs.At("address", errors.New("specify the api_address of the other site's host, like 10.78.1.1:7702"))
	case t.ReturnAddress != "" && !isAddress(t.ReturnAddress):
		return errdefs.At("return_address", errors.New("specify the api_address of a host of this cluster, like 10.77.1.1:7702"))
	case t.RateBytes != 0 && t.RateBytes < MinRate:
		return errdefs.At("rate_bytes", fmt.Errorf("the rate must be at least %d KiB/s", MinRate>>10))
	case max(len(t.Guests), len(t.GuestRPOSeconds)) > MaxGuests:
		return errdefs.At("guests", fmt.Errorf("a site accepts at most %d guests", MaxGuests))
	}
	for _, guest := range t.Guests {
		if err := names.Guest(guest); err != nil {
			return errdefs.At("guests", err)
		}
	}
	for guest, seconds := range t.GuestRPOSeconds {
		if err := cmp.Or(names.Guest(guest), checkRPO(seconds)); err != nil {
			return errdefs.At("guest_rpo_seconds", err)
		}
	}
	return errdefs.At("rpo_seconds", checkRPO(t.RPOSeconds))
}

// Of reads the document of a site.
func Of(d docstore.Document) (s Site, is bool) {
	if json.Unmarshal(d.Body, &s) != nil || s.Name != d.Name {
		return Site{}, false
	}
	if receivesReturn := s.ReturnOf != "" && s.From != nil; !receivesReturn && s.Complete() != nil { // it has no directory
		return Site{}, false
	}
	s.Version = d.Version
	return s, true
}

// Record is the state of one guest's site copy.
type Record struct {
	Since time.Time `json:"since"`         // of the site
	Time  time.Time `json:"time,omitzero"` // the point in time of the newest complete copy
	Error string    `json:"error,omitempty"`
	// Deleted is when the receiver learned that the sender has deleted the guest.
	Deleted time.Time `json:"deleted,omitzero"`
	// Intent is what the sender has last reported, and IntentSince when the receiver learned it.
	Intent      Intent    `json:"intent,omitempty"`
	IntentSince time.Time `json:"intent_since,omitzero"`
	// HasStandby is true if the receiver has begun a standby of the guest.
	HasStandby bool `json:"has_standby,omitempty"`
	// Arriving is the receiver's restore in a site failover. Once it is committed, Taken has the site's TakenOver, until
	// the guest has gone back.
	Arriving *Arriving `json:"arriving,omitempty"`
	Taken    time.Time `json:"taken,omitzero"`
	// LostSince is that of the last Arriving, and Outage the downtime of the last unplanned one.
	LostSince time.Time `json:"lost_since,omitzero"`
	Outage    *Outage   `json:"outage,omitempty"`
	// Tested is the guest's part in its last site test.
	Tested *TestedGuest `json:"tested,omitempty"`

	// The remaining fields are the sender's. Sending is the backup in transit, and Done the time of the last one that
	// needs no further attempt.
	Sending *backupplan.Backup `json:"sending,omitempty"`
	Done    time.Time          `json:"done,omitzero"`
	// Bytes of the OfBytes of the images in transit have arrived.
	Bytes   int64 `json:"bytes,omitempty"`
	OfBytes int64 `json:"of_bytes,omitempty"`
	// TakenOver is true if the other site refuses copies, because it runs the guests.
	TakenOver bool `json:"taken_over,omitempty"`
	// Returned identifies the site failover or move from which the guest has come back (Claim).
	Returned time.Time `json:"returned,omitzero"`
	// Kept is a term of the guest in which its disks here held nothing that is not also elsewhere, as after a planned move.
	Kept *raftstate.Term `json:"kept,omitempty"`
	// Restart is true if a planned move stops the guest.
	Restart bool `json:"restart,omitempty"`
	// Unchecked is true if the guest booted without a reply from the other site, and none has come since.
	Unchecked bool `json:"unchecked,omitempty"`
	// Ran is true if the guest was meant to run at some time while it was sent back to a failed site.
	Ran bool `json:"ran,omitempty"`
	// Series is that of the last copy that arrived, and Listed the Version of the restore points that were last fetched.
	Series string `json:"series,omitempty"`
	Listed string `json:"listed,omitempty"`
	// Base is the last copy that arrived, if it was made of a packed backup and its series can be continued.
	Base *Base `json:"base,omitempty"`
	// Renewed is the time of the last backup for which damage at the site has triggered a new series.
	Renewed time.Time `json:"renewed,omitzero"`
	// Created identifies the guest that was sent, among guests of the same name.
	Created uint64 `json:"created,omitempty"`
}

// IsKept reports whether a guest's disks at the sender may be replaced without saving them.
func (r *Record) IsKept(a *raftstate.Assignment) bool {
	return r.Kept != nil && !a.Runs() && a.InTerm(*r.Kept)
}

// Arriving is what the evidence of a guest's site failover needs, should the daemon exit during its restore.
type Arriving struct {
	Job string `json:"job"`
	// LostSince is the time of its copy. DownSince is when it was last known to run, or zero if it was stopped.
	LostSince time.Time `json:"lost_since"`
	DownSince time.Time `json:"down_since,omitzero"`
	Starts    bool      `json:"starts,omitempty"`
}

// Outage is the time from the loss of a site until a guest has started at this one. Until is zero before that.
type Outage struct {
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"`
}

// Base is a packed backup that the other site has as a set of qcow2 images. The next copy has the changes since then.
type Base struct {
	// Directory, Number and Point identify the backup.
	Directory string `json:"directory"`
	Number    int    `json:"number"`
	Point     string `json:"point"`
	// Series and Position identify the copy, and Sums has the root checksum of each disk's image.
	Series   string            `json:"series"`
	Position int               `json:"position"`
	Sums     map[string][]byte `json:"sums"`
}

// RecordName returns the name of the document for a guest's copy.
func (s *Site) RecordName(guest string) string { return s.Name + "/" + guest }

// Record reads the document of a copy.
func (s *Site) Record(d docstore.Document) (r Record) {
	if json.Unmarshal(d.Body, &r) != nil || !r.Since.Equal(s.Since) {
		return Record{Since: s.Since}
	}
	return r
}
