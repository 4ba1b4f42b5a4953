package seal

import (
	"bytes"
	"fmt"
)

// Values of "what" in the detail of a log-seal event. Verifiers rely on the first one.
const (
	KeyPresented = "key"          // another member has presented its key: member, key
	Restarted    = "begun-anew"   // this member's files do not continue its sealed log, so it has started the next one: log, reason, head
	Rewritten    = "rewritten"    // another member has contradicted what it signed: member, reason, and heads as proof
	Withheld     = "withheld"     // another member is alive but presents no head: member, reason
	Accepted     = "accepted"     // an operator has accepted what another member has done: name, reason
	CopyDamaged  = "copy-damaged" // a local copy differs from what was signed, and is fetched again: log, reason
	SentOut      = "sent-out"     // heads were sent out of the cluster: to; or could not be: error
)

// Exported is the "what" of the log-used event with which a member confirms an archive: archive, for, and the heads
// that it holds.
const Exported = "archive"

// A record of kind Reports is a line of a member's availability history, with the month of its file.
const (
	reportHead   = `{"month":"`
	reportMiddle = `","entry":`
)

// Report returns the record for a line. month has the form 2006-01.
func Report(month string, line []byte) []byte {
	return fmt.Appendf(nil, "%s%s%s%s}", reportHead, month, reportMiddle, line)
}

// ParseReport is the inverse of Report.
func ParseReport(record []byte) (month string, line []byte, is bool) {
	rest, begins := bytes.CutPrefix(record, []byte(reportHead))
	rest, ends := bytes.CutSuffix(rest, []byte("}"))
	name, line, has := bytes.Cut(rest, []byte(reportMiddle))
	return string(name), line, begins && ends && has
}
