// Package eventformat formats log events for collectors: as syslog (RFC 5424), as a DICOM audit message (PS3.15 A.5,
// which IHE ATNA uses), and as a FHIR R4 AuditEvent, following an IHE BALP pattern where one applies.
//
// Each format includes the member and the event's number and hash, so that a collector can detect gaps and duplicates.
// Event content can't escape its field. No output claims a profile that it does not meet.
package eventformat

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Event is an event with the context that the formats need.
type Event struct {
	audit.Event
	Line    []byte // as it is in the log, without its newline
	Cluster string // its ID
}

const (
	nameBytes     = 200
	sentenceBytes = 1000
)

// name normalizes text for use as a value. The formats forbid empty values and leading or trailing spaces.
func name(s string) string { return strings.Join(strings.Fields(textfmt.Short(s, nameBytes)), " ") }

func (e *Event) text(key string) string {
	s, _ := e.Detail[key].(string)
	return name(s)
}

func (e *Event) sentence() string { return textfmt.Short(eventtext.Sentence(e.Event), sentenceBytes) }

func (e *Event) member() string { return cmp.Or(name(e.Host), "unknown") }

// log returns the URN of the event's log.
func (e *Event) log() string {
	return "urn:pollux:" + token(e.Cluster, nameBytes) + ":" + token(e.Host, nameBytes)
}

// idHashDigits is how much of the line's hash an identifier has.
const idHashDigits = 16

// id returns the event's URN. It includes the hash, because a restored or reinstalled member reuses sequence numbers.
func (e *Event) id() string {
	return "urn:pollux:" + token(e.Cluster, nameBytes) + ":" + token(e.Hash, idHashDigits) + ":" + token(e.Host, nameBytes) + ":" + strconv.FormatUint(e.Seq, 10)
}

// isSeal reports whether it is one of these log-seal events.
func (e *Event) isSeal(whats ...string) bool {
	return e.Kind == audit.LogSeal && slices.Contains(whats, e.text("what"))
}

// person returns the user who caused the event, or "" if Pollux acted by itself.
func (e *Event) person() string {
	if e.Actor == "daemon" || e.Actor == "dataplane" {
		return ""
	}
	return name(strings.TrimPrefix(e.Actor, "user:"))
}

// Address type codes, in DICOM and FHIR alike.
const (
	machineName = "1"
	ipAddress   = "2"
)

// from returns the user's address and its type code, or "" if unknown.
func (e *Event) from() (address, kind string) {
	address = e.text("address")
	if address == "" && (e.Kind == audit.Access || e.text("what") == "log in") {
		address = e.text("from") // in other events "from" is a host or a file
	}
	if at, err := netip.ParseAddrPort(address); err == nil {
		address = at.Addr().String()
	}
	switch _, err := netip.ParseAddr(address); {
	case address == "":
		return "", ""
	case err == nil:
		return address, ipAddress
	case address == "socket":
		return cmp.Or(e.text("member"), e.member()), machineName
	}
	return address, machineName
}

// Outcomes, in DICOM and FHIR alike.
const (
	success        = "0" // also if unknown
	minorFailure   = "4"
	seriousFailure = "8"
)

func (e *Event) outcome() string {
	switch outcome := e.text("outcome"); {
	case e.Kind == audit.LogBreak, e.isSeal(seal.Rewritten, seal.Restarted):
		return seriousFailure
	case e.Kind == audit.Access, e.Kind == audit.Fault, e.text("error") != "", outcome == "refused", outcome == "failed", e.isSeal(seal.Withheld, seal.CopyDamaged):
		return minorFailure
	}
	return success
}

// code is one of DICOM's (PS3.16), or else one of Pollux's own.
type code struct {
	value, meaning string
	own            bool
}

func dcm(value, meaning string) code { return code{value: value, meaning: meaning} }

var (
	applicationActivity = dcm("110100", "Application Activity")
	auditLogUsed        = dcm("110101", "Audit Log Used")
	securityAlert       = dcm("110113", "Security Alert")
	userAuthentication  = dcm("110114", "User Authentication")
	applicationStart    = dcm("110120", "Application Start")
	applicationStop     = dcm("110121", "Application Stop")
	login               = dcm("110122", "Login")
	logout              = dcm("110123", "Logout")
	nodeAuthentication  = dcm("110126", "Node Authentication")
	securityConfig      = dcm("110129", "Security Configuration")
	restrictedFunction  = dcm("110132", "Use of Restricted Function")
	recordingStopped    = dcm("110133", "Audit Recording Stopped")
	userChanged         = dcm("110137", "User security Attributes Changed")

	application = dcm("110150", "Application")
	launcher    = dcm("110151", "Application Launcher")
	destination = dcm("110152", "Destination Role ID")
	source      = dcm("110153", "Source Role ID")
)

// classify returns the event's type, as a DICOM code if one fits, and its subtypes. The last subtype is always the
// event's own kind.
func (e *Event) classify() (is code, subtypes []code) {
	kind := token(string(e.Kind), nameBytes)
	own, what := code{kind, kind, true}, e.text("what")
	isOperation := e.Kind == audit.Operator || e.Kind == audit.OrderOutcome
	switch {
	case e.Kind == audit.DaemonStart, e.Kind == audit.GuestStart:
		return applicationActivity, []code{applicationStart, own}
	case e.Kind == audit.DaemonStop, e.Kind == audit.GuestStop:
		return applicationActivity, []code{applicationStop, own}
	case e.Kind == audit.LogUsed:
		return auditLogUsed, []code{own}
	case isOperation && what == "log in", e.Kind == audit.Access && (what == "log in" || what == "POST /login" || what == "POST /api/v1/session"):
		return userAuthentication, []code{login, own}
	case isOperation && what == "log out":
		return userAuthentication, []code{logout, own}
	case e.Kind == audit.Access && what == "join":
		return securityAlert, []code{nodeAuthentication, own}
	case isOperation && opinfo.Of(what).Is(opinfo.Users):
		return securityAlert, []code{userChanged, own}
	case isOperation, e.Kind == audit.Access, e.Kind == audit.GuestViewed, e.Kind == audit.GuestDump:
		return securityAlert, []code{restrictedFunction, own}
	case e.Kind == audit.LogBreak, e.isSeal(seal.Rewritten, seal.Restarted, seal.Withheld):
		return securityAlert, []code{recordingStopped, own}
	case e.Kind == audit.LogTrim, e.isSeal(seal.Accepted):
		return securityAlert, []code{securityConfig, own}
	}
	return own, []code{own}
}

// token converts s to at most limit bytes of printable ASCII without spaces, for syslog headers and URIs.
func token(s string, limit int) string {
	s = strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '_'
		}
		return r
	}, s)
	return cmp.Or(s[:min(len(s), limit)], "-")
}
