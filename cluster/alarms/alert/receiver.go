// Package alert defines the receivers of alarms, whether people or other systems, and validates their settings.
//
// server/notify/alertpolicy decides what is sent to whom and when, server/notify/deliver sends it, and server/notify
// connects the two on a member.
package alert

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Kind is the transport by which a receiver is reached.
type Kind string

// The kinds of receivers.
const (
	Email     Kind = "email"
	Webhook   Kind = "webhook"
	Syslog    Kind = "syslog"
	SNMP      Kind = "snmp"
	Heartbeat Kind = "heartbeat" // gets only periodic proof that monitoring is alive
	Collector Kind = "collector" // gets the events of every member, and no alarms
)

// Kinds lists all kinds.
var Kinds = []Kind{Email, Webhook, Syslog, SNMP, Heartbeat, Collector}

// Values of Settings.Security.
const (
	TLS      = "tls"
	StartTLS = "starttls"
	Plain    = "none"
	TCP      = "tcp"
	UDP      = "udp"
)

// Receiver is a recipient of alarms, configured by an administrator.
type Receiver struct {
	Settings
	Secrets
}

// Secrets are write-only: they are never shown.
type Secrets struct {
	// Secret is the mail server password, the SNMPv3 authentication passphrase, or a webhook's Authorization header.
	Secret string `json:"secret,omitempty"`
	// Privacy is the SNMPv3 encryption passphrase.
	Privacy string `json:"privacy,omitempty"`
	// URL is the address of a webhook or heartbeat. It is secret because it grants write access.
	URL string `json:"url,omitempty"`
	// ClientSecret obtains the tokens of a mail receiver with a ClientID. It is separate from Secret, which versions
	// without token support would send to the mail server as a password. Those versions skip a receiver that has a user
	// and no Secret.
	ClientSecret string `json:"client_secret,omitempty"`
	// Key is the private key of Certificate, in PEM.
	Key string `json:"key,omitempty"`
}

// Settings are the parts of a receiver that are not secret. Which ones apply depends on its kind.
type Settings struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"`

	// Server is HOST:PORT of a mail server, a syslog server or an SNMP manager.
	Server string `json:"server,omitempty"`
	// Security is "starttls", "tls" or "none" for email, "tls", "tcp" or "udp" for syslog.
	Security string `json:"security,omitempty"`
	// CA holds the PEM certificates that verify the server, instead of the sending member's system roots.
	CA string `json:"ca,omitempty"`
	// Certificate is the TLS client certificate, in PEM.
	Certificate string `json:"certificate,omitempty"`
	// User is the mail server login or the SNMPv3 user.
	User string `json:"user,omitempty"`
	// TokenURL is the endpoint from which ClientID obtains a token with Scope, which replaces the mail password (OAuth
	// 2.0 client credentials).
	TokenURL string `json:"token_url,omitempty"`
	ClientID string `json:"client_id,omitempty"`
	Scope    string `json:"scope,omitempty"`

	// To and From are mail addresses.
	To   []string `json:"to,omitempty"`
	From string   `json:"from,omitempty"`

	// Site is the redacted URL, such as "https://chat.example/…". It is derived from URL.
	Site string `json:"site,omitempty"`
	// Format is what a webhook gets: "json", "slack", "teams", "discord", "text" or "template". Template is a text/template.
	// A collector gets "json" or "atna" at its Server, or "fhir" at its URL.
	Format   string `json:"format,omitempty"`
	Template string `json:"template,omitempty"`

	// Authentication is "sha", "sha256" or "sha512", and Encryption "aes" or "none". Unconfirmed sends traps instead of
	// informs, so delivery is not confirmed.
	Authentication string `json:"authentication,omitempty"`
	Encryption     string `json:"encryption,omitempty"`
	Unconfirmed    bool   `json:"unconfirmed,omitempty"`

	// Since is the time of the oldest events that a collector gets. If it is zero, it gets all.
	Since time.Time `json:"since,omitzero"`

	// EverySeconds is how often a heartbeat is sent.
	EverySeconds int `json:"every_seconds,omitempty"`

	// Heads makes each member send the heads of the sealed logs once a day, by mail or syslog.
	Heads bool `json:"heads,omitempty"`

	// Severities and Guests filter the alarms; empty means all. An alarm that is not about a guest passes the Guests
	// filter.
	Severities []alarms.Severity `json:"severities,omitempty"`
	Guests     []string          `json:"guests,omitempty"`
	// AfterSeconds makes this an escalation receiver, which gets only alarms that have been unacknowledged for that
	// long.
	AfterSeconds int `json:"after_seconds,omitempty"`
	// RemindSeconds is the interval of reminders about unacknowledged alarms. 0 means the default for the kind, and a
	// negative value never.
	RemindSeconds int `json:"remind_seconds,omitempty"`
	// Hours are when the receiver may be notified, each like "mon-fri 08:00-18:00"; empty means always. Zone is their
	// time zone, like "Europe/Berlin"; empty means UTC.
	Hours []string `json:"hours,omitempty"`
	Zone  string   `json:"zone,omitempty"`
}

const (
	defaultReminder  = time.Hour
	defaultHeartbeat = time.Minute
)

// Reminder returns the interval of reminders about unacknowledged alarms, or 0 for none. By default only people are
// reminded.
func (r *Settings) Reminder() time.Duration {
	switch {
	case r.RemindSeconds > 0:
		return time.Duration(r.RemindSeconds) * time.Second
	case r.RemindSeconds == 0 && r.ForPeople():
		return defaultReminder
	}
	return 0
}

// Every returns the heartbeat interval.
func (r *Settings) Every() time.Duration {
	if r.EverySeconds == 0 {
		return defaultHeartbeat
	}
	return time.Duration(r.EverySeconds) * time.Second
}

// ForPeople reports whether a person reads the messages. People get few, batched messages. Software gets one per alarm,
// immediately.
func (r *Settings) ForPeople() bool {
	return r.Kind == Email || r.Kind == Webhook && r.Format != JSON
}

// TakesAlarms reports whether the receiver gets alarms.
func (r *Settings) TakesAlarms() bool { return r.Kind != Heartbeat && r.Kind != Collector }

// HasURL reports whether the receiver is reached by HTTP.
func (r *Settings) HasURL() bool {
	return r.Kind == Webhook || r.Kind == Heartbeat || r.Kind == Collector && r.Format == FHIR
}

// Wants reports whether an alarm passes the receiver's filters.
func (r *Settings) Wants(a *alarms.Alarm) bool {
	return r.TakesAlarms() &&
		(len(r.Severities) == 0 || slices.Contains(r.Severities, a.Severity)) &&
		(len(r.Guests) == 0 || a.Guest == "" || slices.Contains(r.Guests, a.Guest))
}
