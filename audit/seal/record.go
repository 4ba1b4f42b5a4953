package seal

import (
	"bytes"
	"fmt"
)

// What members write about seals into their event logs, as "what" in the detail of a log-seal event. Verifiers rely on the first one.
const (
	NamesKey    = "key"          // another member has shown its key: member, key
	BegunAnew   = "begun-anew"   // this member's files do not continue its sealed log, and it has begun the next one: log, reason, head
	Rewritten   = "rewritten"    // another member has not kept to what it had signed: member, reason, and heads as proof
	Withheld    = "withheld"     // another member is there, and shows no head: member, reason
	Accepted    = "accepted"     // an operator has explained what another member has done: name, reason
	CopyDamaged = "copy-damaged" // a copy on this member is not what was signed, and is fetched again: log, reason
	SentOut     = "sent-out"     // heads have left the cluster: to; or they can't: error
)

// Exported is "what" of the log-used event with which a member confirms an archive: archive, for, and the heads that it holds.
const Exported = "archive"

// A record of the kind Reports is a line of a member's record of guests, with the month of its file.
const (
	reportHead   = `{"month":"`
	reportMiddle = `","entry":`
)

// Report is the record of a line. month has the form 2006-01.
func Report(month string, line []byte) []byte {
	return fmt.Appendf(nil, "%s%s%s%s}", reportHead, month, reportMiddle, line)
}

// ParseReport takes such a record apart.
func ParseReport(record []byte) (month string, line []byte, is bool) {
	rest, begins := bytes.CutPrefix(record, []byte(reportHead))
	rest, ends := bytes.CutSuffix(rest, []byte("}"))
	name, line, has := bytes.Cut(rest, []byte(reportMiddle))
	return string(name), line, begins && ends && has
}
