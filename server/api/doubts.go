package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// A question about events that names what does not exist has an empty answer, which looks like good news. So whoever asks is told. What can't exist
// is an error. Of the rest nobody can be certain: a guest may have been deleted years ago, and its events with the oldest part of the log.

// damagedKind is of the events that stand for lines that were changed.
const damagedKind = "damaged"

// doubts says what in the question nobody knows. Whoever asks for what comes after events that he has was told before.
func (s *Server) doubts(ctx context.Context, q *console.EventQuery) (warnings []string, err error) {
	if q.After > 0 {
		return nil, nil
	}
	return doubtsOf(q, func(guest string) bool { _, exists := s.d.Node().Guest(guest); return exists }, func(f audit.Filter) (bool, error) {
		for _, err := range s.d.Events().Lines(ctx, audit.Query{Filter: f, Newest: 1}) {
			if !errors.As(err, new(*audit.Broken)) {
				return err == nil, err
			}
		}
		return false, nil
	})
}

// doubtsOf is the same by whether a guest exists, and whether the log has any event that a filter selects.
func doubtsOf(q *console.EventQuery, exists func(guest string) bool, has func(audit.Filter) (bool, error)) (warnings []string, err error) {
	var impossible []string
	if q.Guest != "" && !exists(q.Guest) {
		switch there, err := has(audit.Filter{Guest: q.Guest}); {
		case err != nil:
			return nil, err
		case there:
		case !raftstate.ValidGuestName(q.Guest):
			return nil, console.Errorf(console.CodeInvalid, "guest %q: no guest can have this name", q.Guest)
		default:
			warnings = append(warnings, fmt.Sprintf("there is no guest %q, and no event of one in this member's log", q.Guest))
		}
	}
	for _, kind := range q.Kinds {
		if kind == damagedKind || slices.Contains(audit.Kinds(), audit.Kind(kind)) {
			continue
		}
		there, err := has(audit.Filter{Kinds: []audit.Kind{audit.Kind(kind)}}) // a version before this one may have had it
		if err != nil {
			return nil, err
		}
		if !there {
			impossible = append(impossible, fmt.Sprintf("%q", kind))
		}
	}
	if len(impossible) > 0 {
		text := fmt.Sprintf("there are no events of kind %s. The kinds are %s", strings.Join(impossible, " and "), kindNames())
		if len(impossible) == len(q.Kinds) {
			return nil, console.Errorf(console.CodeInvalid, "%s", text)
		}
		warnings = append(warnings, text) // the others are what was wanted until now
	}
	if q.Actor != "" {
		there, err := has(audit.Filter{Actor: q.Actor})
		if err != nil {
			return nil, err
		}
		if !there {
			warnings = append(warnings, fmt.Sprintf("this member's log has no event by %q. API users appear there as, for example, user:jane", q.Actor))
		}
	}
	return warnings, nil
}

func kindNames() string {
	var all []string
	for _, k := range audit.Kinds() {
		all = append(all, string(k))
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

// cautious is an answer without room for warnings: they go into the header.
type cautious struct {
	answer   any
	warnings []string
}

// tell adds the warnings as RFC 7234, 5.5 has them.
func (c cautious) tell(h http.Header) {
	for _, w := range c.warnings {
		h.Add("Warning", fmt.Sprintf("299 pollux %+q", w))
	}
}
