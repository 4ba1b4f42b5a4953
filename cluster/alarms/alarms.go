// Package alarms defines alarms: conditions that need an operator's attention, each with an ID, a severity and a
// remedy. It is pure.
//
// The code that detects a cause creates its Alarm with New. The ID derives from what the alarm is about, never from its
// text, so it is the same on all members, and an acknowledgement survives a changed number in the text.
package alarms

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// Severity is how urgently an alarm needs attention.
type Severity string

const (
	// Critical needs attention now: guests are down, or the next failure would take some down.
	Critical Severity = "act"
	// Warning can wait until the morning.
	Warning Severity = "careful"
)

// IsWorse reports whether the severity has risen from Warning to Critical.
func (s Severity) IsWorse(before Severity) bool { return s == Critical && before == Warning }

// Alarm is one condition that needs attention.
type Alarm struct {
	ID       string   `json:"id"`   // the same on every member for as long as the cause lasts
	Code     string   `json:"code"` // machine-readable and stable
	Severity Severity `json:"severity"`
	// Guest and Host are what it is about. Both may be empty.
	Guest string `json:"guest,omitempty"`
	Host  string `json:"host,omitempty"`
	// Subject distinguishes alarms of the same code, such as by disk, network or user.
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text"` // one sentence
	// Detail is the output of an external program.
	Detail string `json:"detail,omitempty" see:"operator"`
	Remedy string `json:"remedy,omitempty"`
	// Since is when the alarm began. Its creator sets it if the cause has a timestamp, so that all members agree.
	// Otherwise see WithFirstSeen.
	Since time.Time `json:"since,omitzero"`
	// Because is the ID of the alarm that caused this one. It ends with that one.
	Because string `json:"because,omitempty"`
	// Manual is the page and anchor in docs/ with more information.
	Manual       string           `json:"manual"`
	Acknowledged *Acknowledgement `json:"acknowledged,omitempty"`

	// line is the one-line form that /api/v1/status returns, with DetailPlaceholder in place of Detail.
	line string
	// firstSeen is when a member first observed the cause. If it is zero, Tracker supplies the time.
	firstSeen time.Time
}

// Incident is the code of an incident in messages to receivers. It is never among the cluster's alarms.
const Incident = "incident"

// Acknowledgement records that an operator is dealing with an alarm.
type Acknowledgement struct {
	By   string    `json:"by"`
	At   time.Time `json:"at"`
	Note string    `json:"note,omitempty"`
}

// DetailPlaceholder stands for Detail in an alarm's line, because not every role may read an external program's output.
const DetailPlaceholder = "\x00"

// New sets an alarm's ID and manual page, and its code's default severity if it has none.
func New(a Alarm) Alarm {
	sum := sha256.Sum256([]byte(strings.Join([]string{a.Code, a.Guest, a.Host, a.Subject}, "\x00")))
	k, known := kinds[a.Code]
	if !known { // a code from a newer version
		k = kinds[HostOther]
	}
	a.ID, a.Manual = hex.EncodeToString(sum[:6]), manualPage+k.manual
	if a.Severity == "" {
		a.Severity = k.severity
	}
	return a
}

// WithFirstSeen sets when some member first observed the cause. Others may have observed it earlier.
func (a Alarm) WithFirstSeen(since time.Time) Alarm {
	a.firstSeen = since
	return a
}

// WithLine sets a custom line, for alarms whose text and remedy do not read well when joined.
func (a Alarm) WithLine(line string) Alarm {
	a.line = line
	return a
}

// WithSeparator sets a line that joins the text and remedy with by instead of a colon.
func (a Alarm) WithSeparator(by string) Alarm { return a.WithLine(a.Text + by + a.Remedy) }

// Line returns the alarm and its remedy in one line.
func (a Alarm) Line() string {
	switch {
	case a.line != "":
		return strings.Replace(a.line, DetailPlaceholder, a.Detail, 1)
	case a.Remedy != "":
		return a.Text + ": " + a.Remedy
	}
	return a.Text
}
