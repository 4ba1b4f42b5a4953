package observer

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/events/history"
)

// maxEvents limits the events of a guest that are read from one member. The newest are kept.
const maxEvents = 1000

func guestKinds() []audit.Kind {
	kinds := make([]audit.Kind, len(availability.Kinds))
	for i, k := range availability.Kinds {
		kinds[i] = audit.Kind(k)
	}
	return kinds
}

func collect(events iter.Seq2[audit.Event, error]) ([]availability.Event, error) {
	all := []availability.Event{}
	for e, err := range events {
		if damaged := (*audit.Broken)(nil); errors.As(err, &damaged) {
			continue // this has its own alarm
		}
		if err != nil {
			return all, err
		}
		all = append(all, availability.Event{At: e.Time, Host: e.Host, Kind: string(e.Kind), Term: e.Term, Actor: e.Actor, Detail: e.Detail})
	}
	return all, nil
}

// EventsOf returns a guest's newest events from the logs of all members, up to limit from each. Events that cannot be
// read in time are omitted.
func (c *Availability) EventsOf(ctx context.Context, guest string, since time.Time, limit int) []availability.Event {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	members, wanted := c.Logs.Members(), history.Selection{Guest: guest, Since: since, Kinds: guestKinds()}
	found := make([][]availability.Event, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			q := history.Query{Selection: wanted, Member: member, Newest: max(1, min(limit, maxEvents)), Timeout: queryTimeout - time.Second}
			if logs, err := c.Logs.Open(ctx, q); err == nil {
				found[i], _ = collect(logs.Events(ctx))
			}
		})
	}
	wg.Wait()
	return slices.Concat(found...)
}
