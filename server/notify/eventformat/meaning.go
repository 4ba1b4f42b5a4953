// Package eventformat writes an event of the log as collectors want it: for syslog (RFC 5424), as a DICOM audit message (PS3.15 A.5, which IHE ATNA uses), and as
// a FHIR R4 AuditEvent, by the patterns of IHE BALP where one fits.
//
// Invariants. Each form names the member, the number and the hash of the event's line, so that a collector can see gaps and repetitions. Whatever an
// event holds stays a value. No form claims a profile that it does not meet.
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

// Event is an event with what the forms need beside it.
type Event struct {
	audit.Event
	Line    []byte // as it is in the log, without its newline
	Cluster string // its ID
}

const (
	nameBytes     = 200
	sentenceBytes = 1000
)

// name is a text of the event as a value of a form, none of which may be empty, or begin or end with a space.
func name(s string) string { return strings.Join(strings.Fields(textfmt.Short(s, nameBytes)), " ") }

func (e *Event) text(key string) string {
	s, _ := e.Detail[key].(string)
	return name(s)
}

func (e *Event) sentence() string { return textfmt.Short(eventtext.Sentence(e.Event), sentenceBytes) }

func (e *Event) member() string { return cmp.Or(name(e.Host), "unknown") }

// log names the log that has the event.
func (e *Event) log() string {
	return "urn:pollux:" + token(e.Cluster, nameBytes) + ":" + token(e.Host, nameBytes)
}

// idHashDigits is how much of the line's hash an identifier has.
const idHashDigits = 16

// id names the event. It includes the hash, because a restored or reinstalled member uses its numbers again.
func (e *Event) id() string {
	return "urn:pollux:" + token(e.Cluster, nameBytes) + ":" + token(e.Hash, idHashDigits) + ":" + token(e.Host, nameBytes) + ":" + strconv.FormatUint(e.Seq, 10)
}

// isSeal reports whether it is one of these log-seal events.
func (e *Event) isSeal(whats ...string) bool {
	return e.Kind == audit.LogSeal && slices.Contains(whats, e.text("what"))
}

// person is who has asked for what the event tells; "": Pollux did it by itself.
func (e *Event) person() string {
	if e.Actor == "daemon" || e.Actor == "dataplane" {
		return ""
	}
	return name(strings.TrimPrefix(e.Actor, "user:"))
}

// How DICOM and FHIR say what kind of address one is.
const (
	machineName = "1"
	ipAddress   = "2"
)

// from is where the person has asked from, and what kind of address that is; "": it is not known.
func (e *Event) from() (address, kind string) {
	address = e.text("address")
	if address == "" && (e.Kind == audit.Access || e.text("what") == "log in") {
		address = e.text("from") // which is a host or a file in other events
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
	success        = "0" // also where it is not known
	minorFailure   = "4"
	seriousFailure = "8"
)

func (e *Event) outcome() string {
	switch outcome := e.text("outcome"); {
	case e.Kind == audit.LogBreak, e.isSeal(seal.Rewritten, seal.BegunAnew):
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

// meaning says what the event is, by DICOM's codes where one fits, and what it is in particular. The last of those is always its own kind.
func (e *Event) meaning() (is code, particular []code) {
	kind := token(string(e.Kind), nameBytes)
	own, what := code{kind, kind, true}, e.text("what")
	ordered := e.Kind == audit.Operator || e.Kind == audit.OrderOutcome
	switch {
	case e.Kind == audit.DaemonStart, e.Kind == audit.GuestStart:
		return applicationActivity, []code{applicationStart, own}
	case e.Kind == audit.DaemonStop, e.Kind == audit.GuestStop:
		return applicationActivity, []code{applicationStop, own}
	case e.Kind == audit.LogUsed:
		return auditLogUsed, []code{own}
	case ordered && what == "log in", e.Kind == audit.Access && (what == "log in" || what == "POST /login" || what == "POST /api/v1/session"):
		return userAuthentication, []code{login, own}
	case ordered && what == "log out":
		return userAuthentication, []code{logout, own}
	case e.Kind == audit.Access && what == "join":
		return securityAlert, []code{nodeAuthentication, own}
	case ordered && opinfo.Of(what).Is(opinfo.Users):
		return securityAlert, []code{userChanged, own}
	case ordered, e.Kind == audit.Access, e.Kind == audit.GuestViewed, e.Kind == audit.GuestDump:
		return securityAlert, []code{restrictedFunction, own}
	case e.Kind == audit.LogBreak, e.isSeal(seal.Rewritten, seal.BegunAnew, seal.Withheld):
		return securityAlert, []code{recordingStopped, own}
	case e.Kind == audit.LogTrim, e.isSeal(seal.Accepted):
		return securityAlert, []code{securityConfig, own}
	}
	return own, []code{own}
}

// token is a word of printable ASCII, as the header of syslog and a URI want it.
func token(s string, most int) string {
	s = strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return '_'
		}
		return r
	}, s)
	return cmp.Or(s[:min(len(s), most)], "-")
}
