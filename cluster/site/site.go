// Package site decides about copies of guests at another cluster, without I/O: what is sent next and by whom, when a copy is too old, which ones are
// deleted, and in which order guests are taken over.
package site

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/names"
)

// Kinds of the documents: a Site under its name, and a Record under RecordName.
const (
	Kind       = "site"
	RecordKind = "site-copy"
	// RetentionKind is the From of a removed site, whose copies are still there. Only its calendar was stored before level 5.
	RetentionKind = "site-retention"
)

// Limits and defaults. All sites together have no more records than the document store takes of a kind.
const (
	MaxSites  = 16
	MaxGuests = 200 // of a site
	MinRate   = 8 << 10
	MaxTime   = 3660 * 24 * time.Hour

	DefaultMaxAge = 36 * time.Hour
	DefaultKeep   = 14 * 24 * time.Hour

	addressMax = 260
)

// Site is another cluster that this one sends copies to, or takes copies from. One of To and From is set.
type Site struct {
	Settings
	Since time.Time `json:"since"` // records of another time are those of an earlier site of the name
	// Secret is the Credential with To. With From it is the hash of that; empty: it was revoked. No answer and no event has it.
	Secret string `json:"secret,omitempty"`
	// RevokedSecret is the hash of the revoked token, whose holder is still told of a takeover.
	RevokedSecret string `json:"revoked_secret,omitempty"`
	// TakenOver is when its guests were taken over here.
	TakenOver time.Time `json:"taken_over,omitzero"`
}

// Settings are what an administrator says of a site.
type Settings struct {
	Name string `json:"name"`
	// MaxAgeSeconds is how old the newest whole copy of a guest may be without an alarm; 0: DefaultMaxAge.
	MaxAgeSeconds int64 `json:"max_age_seconds,omitempty"`
	To            *To   `json:"to,omitempty"`
	From          *From `json:"from,omitempty"`
}

// To says how copies are sent.
type To struct {
	Address   string   `json:"address"`              // the api_address of the host that takes them
	RateBytes int64    `json:"rate_bytes,omitempty"` // in a second, of all hosts together; 0: no limit
	Guests    []string `json:"guests,omitempty"`     // empty: all that have a plan for backups
}

// From says how copies are kept.
type From struct {
	Host       string `json:"host,omitempty"` // that takes them: the one that was given the order
	Directory  string `json:"directory"`
	QuotaBytes int64  `json:"quota_bytes"`
	// KeepSeconds is how far back the copies reach at least; 0: DefaultKeep.
	KeepSeconds int64 `json:"keep_seconds,omitempty"`
	backupplan.Calendar
	// LockSeconds is the minimum age of the copies. Existing ones keep it whatever happens to the site.
	LockSeconds int64 `json:"lock_seconds,omitempty"`
	// What the host has of a guest from the time when it ran here is not sent again: with ReuseDisks the disks of the deleted guest of its name, and with
	// ReuseBackups its newest backup in that directory.
	ReuseDisks   bool   `json:"reuse_disks,omitempty"`
	ReuseBackups string `json:"reuse_backups,omitempty"`
}

// Complete fills in the defaults, and says what is wrong.
func (s *Settings) Complete() error {
	errs := []error{names.Site(s.Name), complete(&s.MaxAgeSeconds, DefaultMaxAge, "the maximum age of a site copy")}
	switch {
	case (s.To == nil) == (s.From == nil):
		errs = append(errs, errors.New("a site either receives copies or sends them"))
	case s.To != nil:
		errs = append(errs, s.To.check())
	default:
		errs = append(errs, backupplan.CheckDirectory(s.From.Directory), s.From.CheckCounts(), complete(&s.From.KeepSeconds, DefaultKeep, "the retention of site copies"))
		errs = append(errs, retention.CheckLock(s.From.LockSeconds))
		if s.From.ReuseBackups != "" {
			errs = append(errs, backupplan.CheckDirectory(s.From.ReuseBackups))
		}
		if s.From.QuotaBytes <= 0 {
			errs = append(errs, errors.New("specify a quota: the disk space that the site's copies may use"))
		}
	}
	return errors.Join(errs...)
}

func complete(seconds *int64, usual time.Duration, what string) error {
	if *seconds == 0 {
		*seconds = int64(usual / time.Second)
	}
	if *seconds < 0 || *seconds > int64(MaxTime/time.Second) {
		return fmt.Errorf("%s must be between 1 second and %d days", what, MaxTime/(24*time.Hour))
	}
	return nil
}

func (t *To) check() error {
	switch u, err := url.Parse("https://" + t.Address); {
	case err != nil || u.Host != t.Address || u.Hostname() == "" || u.Port() == "" || len(t.Address) > addressMax:
		return errors.New("specify the api_address of the other site's host, like 10.78.1.1:7702")
	case t.RateBytes != 0 && t.RateBytes < MinRate:
		return fmt.Errorf("the rate must be at least %d KiB/s", MinRate>>10)
	case len(t.Guests) > MaxGuests:
		return fmt.Errorf("a site accepts at most %d guests", MaxGuests)
	}
	for _, guest := range t.Guests {
		if err := names.Guest(guest); err != nil {
			return err
		}
	}
	return nil
}

// Of reads the document of a site.
func Of(d docstore.Document) (s Site, is bool) {
	if json.Unmarshal(d.Body, &s) != nil || s.Name != d.Name || s.Complete() != nil {
		return Site{}, false
	}
	return s, true
}

// Record is what is known of the copy of one guest.
type Record struct {
	Since time.Time `json:"since"`         // of the site
	Time  time.Time `json:"time,omitzero"` // the moment that the newest whole copy holds
	Error string    `json:"error,omitempty"`
	// Deleted is when the receiver learned that the sender has deleted the guest.
	Deleted time.Time `json:"deleted,omitzero"`
	// Intent is what the sender has last reported, and IntentSince when the receiver learned it.
	Intent      Intent    `json:"intent,omitempty"`
	IntentSince time.Time `json:"intent_since,omitzero"`

	// All that follows is the sender's. Sending is the backup under way, and Done the moment of the last one that needs no further attempt.
	Sending *backupplan.Backup `json:"sending,omitempty"`
	Done    time.Time          `json:"done,omitzero"`
	// Bytes of OfBytes have arrived of the images that are being sent.
	Bytes   int64 `json:"bytes,omitempty"`
	OfBytes int64 `json:"of_bytes,omitempty"`
	// TakenOver says that the other site refuses copies, because it runs the guests.
	TakenOver bool `json:"taken_over,omitempty"`
	// Unchecked says that the guest booted without a reply from the other site, and that none has come since.
	Unchecked bool `json:"unchecked,omitempty"`
	// Ran says that the guest was meant to run at some time while it was sent back to a failed site.
	Ran bool `json:"ran,omitempty"`
	// Series is that of the last copy that arrived, and Listed the Version of the restore points that were last fetched.
	Series string `json:"series,omitempty"`
	Listed string `json:"listed,omitempty"`
	// Renewed is the time of the last backup for which damage at the site has caused a new series to be ordered.
	Renewed time.Time `json:"renewed,omitzero"`
	// Created identifies the guest that was sent, among guests of the same name.
	Created uint64 `json:"created,omitempty"`
}

// RecordName is that of the document of a guest's copy.
func (s *Site) RecordName(guest string) string { return s.Name + "/" + guest }

// Record reads the document of a copy.
func (s *Site) Record(d docstore.Document) (r Record) {
	if json.Unmarshal(d.Body, &r) != nil || !r.Since.Equal(s.Since) {
		return Record{Since: s.Since}
	}
	return r
}
