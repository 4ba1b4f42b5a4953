// Package alarms is what somebody should do something about: an alarm has an identity, a severity, and a remedy. It is pure.
//
// Whoever finds a cause makes an Alarm of it with New. The identity comes from what the alarm is about and never from its words, so
// that all members mean the same one, and an acknowledgement outlives a number in the text.
package alarms

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"
)

// Severity says how soon somebody has to come.
type Severity string

const (
	// Act wants somebody now: guests are down, or the next loss takes some down.
	Act Severity = "act"
	// Careful can wait until the morning.
	Careful Severity = "careful"
)

// IsWorse says that an alarm wants somebody now who was told before that it can wait.
func (s Severity) IsWorse(before Severity) bool { return s == Act && before == Careful }

// Alarm is one thing that somebody should do something about.
type Alarm struct {
	ID       string   `json:"id"`   // the same on every member for as long as the cause lasts
	Code     string   `json:"code"` // for programs; stable
	Severity Severity `json:"severity"`
	// Guest and Host are what it is about. Both may be empty.
	Guest string `json:"guest,omitempty"`
	Host  string `json:"host,omitempty"`
	// Subject says which one of several it is, as a disk, a network or a user.
	Subject string `json:"subject,omitempty"`
	Text    string `json:"text"` // one sentence
	// Detail is what another program has said of it.
	Detail string `json:"detail,omitempty" see:"operator"`
	Remedy string `json:"remedy,omitempty"`
	// Since is when it began. Whoever makes an alarm gives it where the cause has its time: all members see the same then. Else see Seen.
	Since time.Time `json:"since,omitzero"`
	// Because is the identity of the alarm that this one follows from. It ends with that one.
	Because string `json:"because,omitempty"`
	// Manual is the page and the anchor in docs/ that tell more.
	Manual       string           `json:"manual"`
	Acknowledged *Acknowledgement `json:"acknowledged,omitempty"`

	// line is the alarm in one line of words, as /api/v1/status has it. DetailHere stands for Detail.
	line string
	// seen is since when somebody has known of the cause; zero: see Book.
	seen time.Time
}

// Incident is the code of an incident in the messages to receivers. It is never among the cluster's alarms.
const Incident = "incident"

// Acknowledgement says that somebody sees to an alarm.
type Acknowledgement struct {
	By   string    `json:"by"`
	At   time.Time `json:"at"`
	Note string    `json:"note,omitempty"`
}

// DetailHere stands for Detail in the line of an alarm: not everybody may read what another program has said.
const DetailHere = "\x00"

// New completes an alarm: its identity, its page of the manual and, where it has none yet, the severity that is usual for its code.
func New(a Alarm) Alarm {
	sum := sha256.Sum256([]byte(strings.Join([]string{a.Code, a.Guest, a.Host, a.Subject}, "\x00")))
	k, known := kinds[a.Code]
	if !known { // a later version's
		k = kinds[HostTroubled]
	}
	a.ID, a.Manual = hex.EncodeToString(sum[:6]), page+k.manual
	if a.Severity == "" {
		a.Severity = k.severity
	}
	return a
}

// Seen tells since when some member has known of the cause. Others may have known of it for longer.
func (a Alarm) Seen(since time.Time) Alarm {
	a.seen = since
	return a
}

// Worded gives the alarm a line of its own, where text and remedy in a row would not do.
func (a Alarm) Worded(line string) Alarm {
	a.line = line
	return a
}

// Joined gives the alarm a line with other signs between text and remedy than a colon.
func (a Alarm) Joined(by string) Alarm { return a.Worded(a.Text + by + a.Remedy) }

// Line is the alarm in one line of words, with what to do about it.
func (a Alarm) Line() string {
	switch {
	case a.line != "":
		return strings.Replace(a.line, DetailHere, a.Detail, 1)
	case a.Remedy != "":
		return a.Text + ": " + a.Remedy
	}
	return a.Text
}
