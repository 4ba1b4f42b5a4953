package observer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/availability"
	"github.com/pollux-ha/pollux/cluster/events/history"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// EventsCall is the name of the question for what a member's event log has of a guest. Only version 0.3.0 and earlier ask it.
const EventsCall = "guest-events"

// eventsMax is how many events of a guest a member tells at most, the newest.
const eventsMax = 1000

// eventsQuestion asks for the newest events of a guest.
type eventsQuestion struct {
	Guest string    `json:"guest"`
	Since time.Time `json:"since"`
	Limit int       `json:"limit"`
}

// AnswerEvents tells another member what this one's event log has of a guest.
func (c *Availability) AnswerEvents(ctx context.Context, _ pki.Peer, body []byte) (any, error) {
	var q eventsQuestion
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("invalid query: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	wanted := audit.Query{Filter: audit.Filter{Guest: q.Guest, Since: q.Since, Kinds: guestKinds()}, Newest: max(1, min(q.Limit, eventsMax))}
	return collect(c.Events.Events(ctx, wanted))
}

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
			continue // that is an alarm of its own
		}
		if err != nil {
			return all, err
		}
		all = append(all, availability.Event{At: e.Time, Host: e.Host, Kind: string(e.Kind), Term: e.Term, Actor: e.Actor, Detail: e.Detail})
	}
	return all, nil
}

// EventsOf are the newest events of a guest from the logs of all members: from each so many at most. What can't be read in time is left out.
func (c *Availability) EventsOf(ctx context.Context, guest string, since time.Time, limit int) []availability.Event {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	members, wanted := c.Logs.Members(), history.Selection{Guest: guest, Since: since, Kinds: guestKinds()}
	found := make([][]availability.Event, len(members))
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			q := history.Query{Selection: wanted, Member: member, Newest: max(1, min(limit, eventsMax)), Patience: askTime - time.Second}
			if logs, err := c.Logs.Open(ctx, q); err == nil {
				found[i], _ = collect(logs.Events(ctx))
			}
		})
	}
	wg.Wait()
	return slices.Concat(found...)
}
