package eventformat

import (
	"fmt"
	"strconv"
	"strings"
)

// Enterprise is the number that is reserved for examples (RFC 5612): Pollux has none of its own.
const Enterprise = "32473"

// Facilities and severities of RFC 5424.
const (
	facilitySecurity = 10
	facilityAudit    = 13
	sevWarning       = 4
	sevNotice        = 5
)

// timeLayout has six fractional digits, the most that RFC 5424 allows.
const timeLayout = "2006-01-02T15:04:05.000000Z"

var escapeParameter = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `]`, `\]`)

// Parameter formats a structured data parameter, with a leading space.
func Parameter(name, value string) string {
	return " " + name + `="` + escapeParameter.Replace(value) + `"`
}

// header returns a message's header, up to its structured data. The timestamp is the event's, however late it is sent.
func (e *Event) header(facility int, id string) string {
	severity := sevNotice
	if e.outcome() != success {
		severity = sevWarning
	}
	return fmt.Sprintf("<%d>1 %s %s pollux - %s ", 8*facility+severity, e.Time.UTC().Format(timeLayout), token(e.Host, 255), token(id, 32))
}

// Syslog returns a message whose text is the event's log line, byte for byte, so that a collector can verify the hash
// chain. It has no BOM, because JSON parsers reject one.
func Syslog(e Event) []byte {
	m := e.header(facilityAudit, string(e.Kind)) + "[event@" + Enterprise
	for _, p := range [][2]string{{"cluster", name(e.Cluster)}, {"seq", strconv.FormatUint(e.Seq, 10)}, {"guest", name(e.Guest)}, {"actor", name(e.Actor)}, {"text", e.sentence()}} {
		if p[1] != "" {
			m += Parameter(p[0], p[1])
		}
	}
	return append([]byte(m+"] "), e.Line...)
}

// ATNA returns a DICOM audit message in syslog format, as IHE transaction ITI-20 requires.
func ATNA(e Event) []byte {
	return append([]byte(e.header(facilitySecurity, "IHE+RFC-3881")+"- \xef\xbb\xbf"), DICOM(e)...)
}
