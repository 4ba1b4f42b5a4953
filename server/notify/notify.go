package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

const (
	pollInterval = 5 * time.Second
	// A record is shared at most once per shareInterval, which is less than the time after which another member sends
	// the same message.
	shareInterval = time.Minute
	shareTimeout  = 10 * time.Second
)

// Run polls the alarms and notifies receivers until ctx is done. getAlarms returns all active alarms.
func (d *Notifier) Run(ctx context.Context, getAlarms func(context.Context) ([]alarms.Alarm, error)) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for throttle.Sleep(ctx, pollInterval) {
		var receivers, collectors []Entry
		for _, e := range d.Receivers() {
			if e.Kind == alert.Collector {
				collectors = append(collectors, e)
			} else if d.onDuty(e) {
				receivers = append(receivers, e)
			}
		}
		d.forward(ctx, collectors, &wg)
		if len(receivers) == 0 {
			d.watch, d.senders = alertpolicy.Watch{}, map[string]*sender{}
			continue
		}
		all, err := getAlarms(ctx)
		if err != nil {
			d.Log.Debug("inspect the alarms", zap.Error(err))
			continue
		}
		now := time.Now()
		d.watch.Observe(now, all)
		if d.Incidents != nil {
			d.watch.ObserveIncidents(now, d.Incidents(ctx))
		}
		senders := map[string]*sender{}
		for _, e := range receivers {
			c := d.senders[e.Name]
			if c == nil || c.version != e.version {
				c = &sender{notifier: d, receiver: e.Receiver, version: e.version}
			}
			senders[e.Name] = c
			c.step(ctx, now, &wg)
		}
		d.senders = senders
	}
}

// candidates returns the members that take turns sending to a receiver.
func (d *Notifier) candidates(r alertpolicy.Record) []string {
	if d.Overseers == nil {
		return d.Alive()
	}
	return alertpolicy.Candidates(d.Alive(), d.Overseers(), r)
}

// onDuty reports whether this member is a candidate for the receiver. Only candidates evaluate the alarms, because that
// queries all members.
func (d *Notifier) onDuty(e Entry) bool {
	if c := d.senders[e.Name]; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.sending || c.changed { // it has results that are not shared yet
			return true
		}
	}
	return slices.Contains(d.candidates(readRecord(d.DocumentStore.Document(recordKind, e.Name), e.version)), d.Member)
}

// sender handles one receiver on this member.
type sender struct {
	notifier *Notifier
	receiver alert.Receiver
	version  uint64

	mu sync.Mutex // guards the fields below
	// known is the record in the document store, and mine is known plus this member's later changes.
	known, mine   alertpolicy.Record
	posted        alertpolicy.Record // the record shared last
	seen          uint64             // version of the document that known is from
	changed       bool               // mine has unshared changes
	sending       bool
	sharing       bool
	shared        time.Time            // the last attempt to share
	due           map[string]time.Time // when each pending item became due
	lastHeartbeat time.Time
}

func (c *sender) step(ctx context.Context, now time.Time, wg *sync.WaitGroup) {
	c.mu.Lock()
	defer c.mu.Unlock()
	doc := c.notifier.DocumentStore.Document(recordKind, c.receiver.Name)
	c.mergeShared(doc)
	if !c.sending {
		c.sendDue(ctx, now, wg)
	}
	if c.changed && !c.sharing && now.Sub(c.shared) >= shareInterval {
		c.share(ctx, now, doc, wg)
	}
}

// mergeShared merges the changes of other members into mine. The caller holds mu.
func (c *sender) mergeShared(doc docstore.Document) {
	if doc.Version == c.seen && c.mine.For == c.version {
		return
	}
	theirs := readRecord(doc, c.version)
	switch b, err := json.Marshal(c.posted); {
	case c.mine.For != c.version:
		c.mine = theirs
	case err == nil && bytes.Equal(b, doc.Body):
		theirs = c.posted // has detail that did not fit in the document
		b, err = json.Marshal(c.mine)
		c.changed = err != nil || !bytes.Equal(b, doc.Body)
	case c.changed:
		c.mine = alertpolicy.Merge(theirs, c.known, c.mine)
	default:
		c.mine = theirs
	}
	c.known, c.seen = theirs, doc.Version
	// Another member is serving the receiver, so restart the wait for this member's turn. Incidents are exempt: a
	// record from before level 5 has none.
	maps.DeleteFunc(c.due, func(what string, _ time.Time) bool { return !strings.HasPrefix(what, alarms.Incident+" ") })
}

// sendDue sends the pending message if it is this member's turn. The caller holds mu.
func (c *sender) sendDue(ctx context.Context, now time.Time, wg *sync.WaitGroup) {
	d, next, to := c.notifier, c.mine, c.receiver
	var message alertpolicy.Message
	var again []int // addresses to retry; nil: the message is for all
	if c.receiver.Kind == alert.Heartbeat {
		if now.Sub(c.lastHeartbeat) < c.receiver.Every() {
			return
		}
	} else {
		if message, next = d.watch.Decide(now, c.subscription(now), c.mine); message.Empty() {
			if again, message = d.watch.Retry(now, c.subscription(now), c.mine); again != nil {
				to.To = addresses(c.receiver.To, again)
			}
		}
		if message.Empty() {
			c.due = nil
			return
		}
	}
	wait := alertpolicy.SendDelay(d.Member, d.candidates(c.mine), d.Leader(), c.mine, now)
	if wait == alertpolicy.Never {
		c.due = nil // all members are backing off; turns restart afterwards
		return
	}
	if c.pendingFor(now, message) < wait || wait > 0 && c.receiver.Kind == alert.Heartbeat { // other members' heartbeats are not visible
		return
	}
	c.sending = true
	seen, before := c.seen, c.mine
	wg.Go(func() {
		letter := d.letter(message, false)
		err := d.Send(ctx, to, letter)
		if ctx.Err() != nil {
			return // shutting down; if it arrived, another member sends a duplicate
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sending, c.due = false, nil
		if again != nil {
			next = before.Retried(again, message, letter.At.Unix(), misses(err, again))
		} else if c.receiver.Kind == alert.Email {
			next = next.Missed(message, letter.At.Unix(), misses(err, indexes(c.receiver.To)))
		}
		if c.seen != seen { // another member has sent something meanwhile
			next = alertpolicy.Merge(c.mine, before, next)
		}
		c.recordResult(letter, next, err, again != nil)
	})
}

// indexes returns all indexes of a list.
func indexes(all []string) []int {
	numbers := make([]int, len(all))
	for i := range all {
		numbers[i] = i
	}
	return numbers
}

// addresses returns the elements of all at the given indexes.
func addresses(all []string, indexes []int) (some []string) {
	for _, i := range indexes {
		if i < len(all) {
			some = append(some, all[i])
		}
	}
	return some
}

// misses returns the addresses that a letter did not reach, by their index in the receiver's list. indexes are those
// that it was sent to.
func misses(err error, indexes []int) (all []alertpolicy.Miss) {
	some, reached := deliver.Missed(err)
	for _, m := range some {
		// If the server accepted other addresses, the untried ones are retried next. Otherwise all of them back off.
		all = append(all, alertpolicy.Miss{Address: indexes[m.Index], Tried: m.Tried || !reached, Refused: m.Refused, Text: m.Text})
	}
	if len(some) == 0 && !reached {
		for _, i := range indexes {
			all = append(all, alertpolicy.Miss{Address: i, Tried: true, Text: err.Error()})
		}
	}
	return all
}

// pendingFor returns the longest time that an item of m has been due. m no longer includes what other members have
// sent. The caller holds mu.
func (c *sender) pendingFor(now time.Time, m alertpolicy.Message) (longest time.Duration) {
	due := map[string]time.Time{}
	since := func(what string) {
		at, known := c.due[what]
		if !known {
			at = now
		}
		due[what], longest = at, max(longest, now.Sub(at))
	}
	for _, a := range m.New {
		since(a.Code + " new " + a.ID)
	}
	for _, a := range m.Over {
		since(a.Code + " over " + a.ID)
	}
	if m.OverToo > 0 || m.Reminder() {
		since("others")
	}
	c.due = due
	return longest
}

func (c *sender) subscription(now time.Time) alertpolicy.Subscription {
	hours, err := c.receiver.Schedule()
	return alertpolicy.Subscription{
		Wants: func(a *alarms.Alarm) bool {
			return c.receiver.Wants(a) && (a.Code != alarms.ReceiverLost || a.Subject != c.receiver.Name)
		},
		Open: err != nil || hours.Open(now), After: time.Duration(c.receiver.AfterSeconds) * time.Second, Remind: c.receiver.Reminder(),
		AtOnce: !c.receiver.ForPeople(), Created: time.Unix(c.notifier.DocumentStore.Document(ReceiverKind, c.receiver.Name).AtUnix, 0),
		Incident: func(i incident.Incident) (alarms.Alarm, bool) {
			concerned := true
			if len(c.receiver.Guests) > 0 {
				i, concerned = i.Only(c.receiver.Guests)
			}
			a := i.Alarm(hours.Show)
			return a, concerned && c.receiver.Wants(&a)
		},
	}
}

// recordResult records the outcome of a delivery. again is true for a retry to addresses that missed an earlier
// message. The caller holds mu.
func (c *sender) recordResult(l deliver.Letter, next alertpolicy.Record, err error, again bool) {
	d, at := c.notifier, l.At.Unix()
	detail := map[string]any{"receiver": c.receiver.Name, "kind": string(c.receiver.Kind)}
	_, wasFailing := c.mine.Failures[d.Member]
	_, arrived := deliver.Missed(err)
	if arrived && c.receiver.Kind == alert.Heartbeat {
		c.lastHeartbeat = l.At
		if c.mine.By == d.Member && !wasFailing {
			return // unchanged; individual heartbeats are not recorded
		}
	}
	if err != nil {
		detail["error"] = err.Error()
		d.Log.Warn("an alert can't be delivered", zap.String("receiver", c.receiver.Name), zap.Error(err))
	}
	c.changed = true
	switch {
	case again: // a retry does not change the time of the last delivery
		if c.mine = next; !arrived {
			return // already logged at the address's first miss
		}
	case !arrived:
		c.mine = c.mine.Failed(d.Member, at, err.Error())
		if !wasFailing {
			d.Note(detail)
		}
		return
	default:
		c.mine = next.Delivered(d.Member, at)
	}
	for what, list := range map[string][]alarms.Alarm{"new": l.New, "over": l.Over, "still": l.Still} {
		if len(list) > 0 {
			detail[what] = ids(list)
		}
	}
	d.Note(detail)
}

// maxLoggedIDs is how many alarm IDs of each list an event names.
const maxLoggedIDs = 20

func ids(all []alarms.Alarm) []string {
	var out []string
	for _, a := range all[:min(len(all), maxLoggedIDs)] {
		out = append(out, a.ID)
	}
	return out
}

// share posts this member's record to the document store. The caller holds mu.
func (c *sender) share(ctx context.Context, now time.Time, doc docstore.Document, wg *sync.WaitGroup) {
	c.sharing, c.shared = true, now
	mine := c.mine
	c.posted = mine
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, shareTimeout)
		defer cancel()
		err := c.notifier.DocumentStore.Post(ctx, doc, mine, "")
		c.mu.Lock()
		defer c.mu.Unlock()
		c.sharing = false
		if err != nil {
			c.notifier.Log.Info("share a receiver's delivery state", zap.String("receiver", c.receiver.Name), zap.Error(err))
		}
	})
}
