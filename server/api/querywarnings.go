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

// An event query that names something nonexistent has an empty result, which could be mistaken for good news. A name
// that can't exist is therefore an error. Others get only a warning: a guest may have been deleted years ago, and its
// events trimmed from the log.

// damagedKind is the kind of the placeholder events for altered lines.
const damagedKind = "damaged"

// queryWarnings returns warnings about unknown names in a query. Follow-up queries, with After, get none: the first one
// had them.
func (s *Server) queryWarnings(ctx context.Context, q *console.EventQuery) (warnings []string, err error) {
	if q.After > 0 {
		return nil, nil
	}
	return checkEventQuery(q, func(guest string) bool { _, exists := s.d.Node().Guest(guest); return exists }, func(f audit.Filter) (bool, error) {
		for _, err := range s.d.Events().Lines(ctx, audit.Query{Filter: f, Newest: 1}) {
			if !errors.As(err, new(*audit.Broken)) {
				return err == nil, err
			}
		}
		return false, nil
	})
}

// checkEventQuery implements queryWarnings. has reports whether any event matches a filter.
func checkEventQuery(q *console.EventQuery, exists func(guest string) bool, has func(audit.Filter) (bool, error)) (warnings []string, err error) {
	var impossible []string
	if q.Guest != "" && !exists(q.Guest) {
		switch found, err := has(audit.Filter{Guest: q.Guest}); {
		case err != nil:
			return nil, err
		case found:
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
		found, err := has(audit.Filter{Kinds: []audit.Kind{audit.Kind(kind)}}) // an older version may have logged it
		if err != nil {
			return nil, err
		}
		if !found {
			impossible = append(impossible, fmt.Sprintf("%q", kind))
		}
	}
	if len(impossible) > 0 {
		text := fmt.Sprintf("there are no events of kind %s. The kinds are %s", strings.Join(impossible, " and "), kindNames())
		if len(impossible) == len(q.Kinds) {
			return nil, console.Errorf(console.CodeInvalid, "%s", text)
		}
		warnings = append(warnings, text) // the other kinds are still valid
	}
	if q.Actor != "" {
		found, err := has(audit.Filter{Actor: q.Actor})
		if err != nil {
			return nil, err
		}
		if !found {
			warnings = append(warnings, fmt.Sprintf("this member's log has no event by %q", q.Actor))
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

// withWarnings wraps a response that has no field for warnings. They go into the header.
type withWarnings struct {
	answer   any
	warnings []string
}

// setHeader adds the warnings as Warning headers (RFC 7234, 5.5).
func (c withWarnings) setHeader(h http.Header) {
	for _, w := range c.warnings {
		h.Add("Warning", fmt.Sprintf("299 pollux %+q", w))
	}
}
