package history

import (
	"context"
	"iter"
	"slices"

	"github.com/pollux-ha/pollux/audit"
)

// Members returns the names of all present and former members whose logs are known here, sorted.
func (h *History) Members() []string {
	names := []string{h.p.Self}
	for _, m := range h.p.Others() {
		names = append(names, m.Name)
	}
	for _, c := range h.p.Copies() {
		names = append(names, c.Member)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Caveats explains why this member may lack the logs of former machines.
func (h *History) Caveats() []string {
	if h.p.Caveats == nil {
		return nil
	}
	return h.p.Caveats()
}

// Events is Each with decoded events. A changed line is an *audit.Broken; any other error ends the sequence.
func (r *Reader) Events(ctx context.Context) iter.Seq2[audit.Event, error] {
	return func(yield func(audit.Event, error) bool) {
		wanted := true
		pass := func(e audit.Event, err error) bool {
			wanted = yield(e, err)
			return wanted
		}
		whole := r.Each(ctx,
			func(line []byte) bool { return pass(audit.ParseLine(line)) },
			func(what string) bool { return pass(audit.Event{}, &audit.Broken{Reason: what}) })
		if !whole && wanted {
			yield(audit.Event{}, ctx.Err())
		}
	}
}
