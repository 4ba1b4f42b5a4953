package evidence

import (
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pollux-ha/pollux/audit"
)

// Most is how many records of one member a report is made of at most: the newest ones.
const Most = 5000

// Part is what one member's log has for the evidence of a guest.
type Part struct {
	Events []audit.Event `json:"events"`
	// Cut is the time of the newest record that was left out because there are too many; zero: none was.
	Cut     time.Time `json:"cut,omitzero"`
	Damaged int       `json:"damaged,omitempty"` // lines that do not match their hashes
}

// filters select the events that may matter for a guest, up to a time. Qualifications are about no guest, so there are two.
func filters(guest string, until time.Time) []audit.Filter {
	return []audit.Filter{{Kinds: []audit.Kind{audit.Qualification}, Until: until}, {Guest: guest, Kinds: kinds, Until: until}}
}

// Gather takes the records that matter out of a member's log. read yields the events of that log that a filter selects, oldest first.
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
				if kept = append(kept, e); len(kept) > Most {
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

// Add takes a member's part. A member speaks for itself only, whatever its lines say.
func (l *Logs) Add(member string, p Part) {
	l.Read = append(l.Read, member)
	for _, e := range p.Events {
		e.Host = member
		l.Events = append(l.Events, e)
	}
	if !p.Cut.IsZero() {
		l.Remarks = append(l.Remarks, fmt.Sprintf("%s has more than %d records. Those up to %s are omitted: --until shows them.", member, Most, When(p.Cut)))
	}
	if p.Damaged > 0 {
		l.Remarks = append(l.Remarks, fmt.Sprintf("The log of %s has modified lines, which are omitted: `pollux events verify` lists them.", member))
	}
}
