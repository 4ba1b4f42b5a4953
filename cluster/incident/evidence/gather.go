package evidence

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pollux-ha/pollux/audit"
)

// MaxRecords limits the records of one member in a report. The newest are kept.
const MaxRecords = 5000

// Part is one member's share of the evidence for a guest.
type Part struct {
	Events []audit.Event `json:"events"`
	// Cut is the time of the newest record that was omitted because of MaxRecords, or zero if none was.
	Cut     time.Time `json:"cut,omitzero"`
	Damaged int       `json:"damaged,omitempty"` // lines that do not match their hashes
}

// filters selects the events that may be relevant to a guest, up to a time. Qualifications are not about a guest, so
// they need a filter of their own.
func filters(guest string, until time.Time) []audit.Filter {
	return []audit.Filter{{Kinds: []audit.Kind{audit.Qualification}, Until: until}, {Guest: guest, Kinds: kinds, Until: until}}
}

// Gather extracts the relevant records from a member's log. read yields the events of that log that a filter selects,
// oldest first.
func Gather(guest string, until time.Time, read func(audit.Filter) iter.Seq2[audit.Event, error]) (p Part, err error) {
	for _, f := range filters(guest, until) {
		var kept []audit.Event
		for e, err := range read(f) {
			switch {
			case errors.As(err, new(*audit.Broken)):
				p.Damaged++
			case err != nil:
				return p, err
			case Matters(guest, &e):
				if kept = append(kept, e); len(kept) > MaxRecords {
					if kept[0].Time.After(p.Cut) {
						p.Cut = kept[0].Time
					}
					kept = kept[1:]
				}
			}
		}
		p.Events = append(p.Events, kept...)
	}
	return p, nil
}

// Add adds a member's part. Its events are attributed to that member, whatever host they name.
func (l *Logs) Add(member string, p Part) {
	l.Read = append(l.Read, member)
	for _, e := range p.Events {
		e.Host = member
		l.Events = append(l.Events, e)
	}
	if !p.Cut.IsZero() {
		l.Remarks = append(l.Remarks, fmt.Sprintf("%s has more than %d records. Those up to %s are omitted: --until shows them.", member, MaxRecords, When(p.Cut)))
	}
	if p.Damaged > 0 {
		l.Remarks = append(l.Remarks, fmt.Sprintf("The log of %s has modified lines, which are omitted: `pollux events verify` lists them.", member))
	}
}
