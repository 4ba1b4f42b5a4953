// Package alert is about telling people and other systems of alarms: what a receiver is, and which ones an administrator may make.
//
// server/notify/alertpolicy decides what is told to whom and when, server/notify/deliver brings it there, and server/notify joins both on a member.
package alert

import (
	"slices"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

// Kind is the way on which a receiver is reached.
type Kind string

// The kinds of receivers.
const (
	Email     Kind = "email"
	Webhook   Kind = "webhook"
	Syslog    Kind = "syslog"
	SNMP      Kind = "snmp"
	Heartbeat Kind = "heartbeat" // is told again and again that somebody watches, and nothing else
	Collector Kind = "collector" // gets the events of every member, and no alarms
)

// Kinds are all of them.
var Kinds = []Kind{Email, Webhook, Syslog, SNMP, Heartbeat, Collector}

// How a connection to a receiver is protected, or what it is.
const (
	TLS      = "tls"
	StartTLS = "starttls"
	Plain    = "none"
	TCP      = "tcp"
	UDP      = "udp"
)

// Receiver is somebody who is told of alarms, as an administrator has ordered it.
type Receiver struct {
	Settings
	Secrets
}

// Secrets are given once, and shown to nobody.
type Secrets struct {
	// Secret is the password of the user of a mail server, or the authentication passphrase of an SNMPv3 user. Of a webhook it becomes the header
	// Authorization.
	Secret string `json:"secret,omitempty"`
	// Privacy is the passphrase by which messages to an SNMPv3 manager are encrypted.
	Privacy string `json:"privacy,omitempty"`
	// URL is that of a webhook or a heartbeat: whoever has it can write there.
	URL string `json:"url,omitempty"`
	// ClientSecret is what a mail receiver with a ClientID gets its tokens for. It is not in Secret, which versions that know no tokens would give to
	// the mail server as a password. They leave out a receiver that has a user and no Secret.
	ClientSecret string `json:"client_secret,omitempty"`
	// Key belongs to Certificate, in PEM.
	Key string `json:"key,omitempty"`
}

// Settings are what may be known of a receiver. Which of them count depends on its kind.
type Settings struct {
	Name string `json:"name"`
	Kind Kind   `json:"kind"`

	// Server is HOST:PORT of a mail server, a syslog server or an SNMP manager.
	Server string `json:"server,omitempty"`
	// Security is "starttls", "tls" or "none" for email, "tls", "tcp" or "udp" for syslog.
	Security string `json:"security,omitempty"`
	// CA has certificates in PEM that the server's may be signed by, in place of those that the sending member's system trusts.
	CA string `json:"ca,omitempty"`
	// Certificate is what the sending member shows a server that wants to know who comes, in PEM.
	Certificate string `json:"certificate,omitempty"`
	// User is that of a mail server, or an SNMPv3 user.
	User string `json:"user,omitempty"`
	// TokenURL is where a mail server's user gets a token that it takes in place of a password, as ClientID and with the rights of Scope (OAuth 2.0,
	// client credentials).
	TokenURL string `json:"token_url,omitempty"`
	ClientID string `json:"client_id,omitempty"`
	Scope    string `json:"scope,omitempty"`

	// To and From are mail addresses.
	To   []string `json:"to,omitempty"`
	From string   `json:"from,omitempty"`

	// Site is as much of the URL as may be known, as "https://chat.example/…". It is filled in from there.
	Site string `json:"site,omitempty"`
	// Format is what a webhook gets: "json", "slack", "teams", "discord", "text" or "template". Template is a text/template.
	// A collector gets "json" or "atna" at its Server, or "fhir" at its URL.
	Format   string `json:"format,omitempty"`
	Template string `json:"template,omitempty"`

	// Authentication is "sha", "sha256" or "sha512", Encryption "aes" or "none". Unconfirmed sends traps in place of informs, and nobody knows then
	// whether they arrive.
	Authentication string `json:"authentication,omitempty"`
	Encryption     string `json:"encryption,omitempty"`
	Unconfirmed    bool   `json:"unconfirmed,omitempty"`

	// Since is the time of the oldest events that a collector gets; zero: it gets all.
	Since time.Time `json:"since,omitzero"`

	// EverySeconds is how often a heartbeat is sent.
	EverySeconds int `json:"every_seconds,omitempty"`

	// Heads has each member send the heads of the sealed logs once a day, by mail or syslog.
	Heads bool `json:"heads,omitempty"`

	// Severities and Guests are what the receiver wants to hear of; none: everything. An alarm that is about no guest in particular is for
	// everybody.
	Severities []alarms.Severity `json:"severities,omitempty"`
	Guests     []string          `json:"guests,omitempty"`
	// AfterSeconds makes the receiver one of those who are told only of what nobody has acknowledged for so long.
	AfterSeconds int `json:"after_seconds,omitempty"`
	// RemindSeconds is how often the receiver is reminded of what nobody has acknowledged. 0: as usual for its kind; below 0: never.
	RemindSeconds int `json:"remind_seconds,omitempty"`
	// Hours are when the receiver may be disturbed, each as "mon-fri 08:00-18:00"; none: always. Zone is the time zone that they are meant in, as
	// "Europe/Berlin"; empty: UTC.
	Hours []string `json:"hours,omitempty"`
	Zone  string   `json:"zone,omitempty"`
}

const (
	usualReminder  = time.Hour
	usualHeartbeat = time.Minute
)

// Reminder is how often the receiver is reminded of alarms that nobody has acknowledged; 0: never. A program forgets nothing.
func (r *Settings) Reminder() time.Duration {
	switch {
	case r.RemindSeconds > 0:
		return time.Duration(r.RemindSeconds) * time.Second
	case r.RemindSeconds == 0 && r.ForPeople():
		return usualReminder
	}
	return 0
}

// Every is how often a heartbeat is sent.
func (r *Settings) Every() time.Duration {
	if r.EverySeconds == 0 {
		return usualHeartbeat
	}
	return time.Duration(r.EverySeconds) * time.Second
}

// ForPeople reports that somebody reads the messages. He gets few, each with all that has happened; a program gets one for each alarm, at
// once.
func (r *Settings) ForPeople() bool {
	return r.Kind == Email || r.Kind == Webhook && r.Format != JSON
}

// TakesAlarms reports that the receiver is one of alarms.
func (r *Settings) TakesAlarms() bool { return r.Kind != Heartbeat && r.Kind != Collector }

// HasURL reports that the receiver is reached by HTTP.
func (r *Settings) HasURL() bool {
	return r.Kind == Webhook || r.Kind == Heartbeat || r.Kind == Collector && r.Format == FHIR
}

// Wants reports that the receiver has asked to hear of such an alarm.
func (r *Settings) Wants(a *alarms.Alarm) bool {
	return r.TakesAlarms() &&
		(len(r.Severities) == 0 || slices.Contains(r.Severities, a.Severity)) &&
		(len(r.Guests) == 0 || a.Guest == "" || slices.Contains(r.Guests, a.Guest))
}
