package notify

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// lagKind is the kind of the documents by which a member reports that a collector lacks its events. Each is named
// "MEMBER RECEIVER" and exists only during the lag, so nothing is posted in normal operation.
const lagKind = "alert-lag"

// Lag records that a collector has lacked a member's events for longer than Deps.LagTimeout.
type Lag struct {
	Member string    `json:"member"`
	Since  time.Time `json:"since"`
	Error  string    `json:"error"`
}

// forwarders holds this member's forwarders.
type forwarders struct {
	mu      sync.Mutex
	all     map[string]*forwarder // by the collector's name
	lagging map[string]bool       // as last written to the event log
	sharing bool
}

// forward sends this member's events to the collectors, and shares any lag with the other members.
func (d *Notifier) forward(ctx context.Context, collectors []Entry, wg *sync.WaitGroup) {
	cs := &d.forwarders
	cs.mu.Lock()
	defer cs.mu.Unlock()
	maps.DeleteFunc(cs.all, func(name string, c *forwarder) bool {
		gone := !slices.ContainsFunc(collectors, func(e Entry) bool { return e.Name == name })
		if gone {
			c.cancel()
			delete(cs.lagging, name)
		}
		return gone
	})
	wanted := map[string]*Lag{} // by the document's name; nil: there should be none
	for _, doc := range d.DocumentStore.Documents(lagKind) {
		if strings.HasPrefix(doc.Name, d.Member+" ") {
			wanted[doc.Name] = nil
		}
	}
	for _, e := range collectors {
		c := cs.all[e.Name]
		if c == nil {
			c = &forwarder{notifier: d, name: e.Name}
			cs.all[e.Name] = c
		}
		p, doc := c.snapshot(), d.Member+" "+e.Name
		lag := d.lagOf(p)
		switch _, shared := wanted[doc]; {
		case lag != nil && !shared:
			wanted[doc] = lag
		case lag != nil, p.Tried.IsZero(): // the document is correct, or no attempt has finished yet
			delete(wanted, doc)
		}
		if (lag != nil) != cs.lagging[e.Name] {
			cs.lagging[e.Name] = lag != nil
			detail := map[string]any{"receiver": e.Name, "kind": string(e.Kind)}
			if lag != nil {
				detail["error"] = lag.Error
			}
			d.Note(detail)
		}
		c.step(ctx, e, wg)
	}
	if len(wanted) > 0 && !cs.sharing {
		cs.sharing = true
		wg.Go(func() { d.shareLags(ctx, wanted) })
	}
}

func (d *Notifier) lagOf(p Progress) *Lag {
	if p.Since.IsZero() || time.Since(p.Since) < d.LagTimeout {
		return nil
	}
	return &Lag{d.Member, p.Since.UTC(), textfmt.Short(cmp.Or(p.Error, "it accepts them too slowly"), 1000)}
}

func (d *Notifier) shareLags(ctx context.Context, wanted map[string]*Lag) {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	for name, lag := range wanted {
		var body any
		if lag != nil {
			body = lag
		}
		if err := d.DocumentStore.Post(ctx, d.DocumentStore.Document(lagKind, name), body, ""); err != nil {
			d.Log.Info("share whether a collector lags", zap.String("document", name), zap.Error(err))
		}
	}
	d.forwarders.mu.Lock()
	defer d.forwarders.mu.Unlock()
	d.forwarders.sharing = false
}

// Progress returns this member's progress with each collector.
func (d *Notifier) Progress() map[string]Progress {
	d.forwarders.mu.Lock()
	defer d.forwarders.mu.Unlock()
	all := map[string]Progress{}
	for name, c := range d.forwarders.all {
		all[name] = c.snapshot()
	}
	return all
}

// Lags returns a collector's lags, longest first. It omits absent members, which have their own alarm.
func (d *Notifier) Lags(collector string) (all []Lag) {
	own := d.Progress()[collector]
	for _, member := range d.Alive() {
		var l Lag
		if lag := d.lagOf(own); member == d.Member && lag != nil {
			all = append(all, *lag)
		} else if (member != d.Member || own.Tried.IsZero()) && json.Unmarshal(d.DocumentStore.Document(lagKind, member+" "+collector).Body, &l) == nil {
			all = append(all, l)
		}
	}
	slices.SortFunc(all, func(a, b Lag) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Member, b.Member)) })
	return all
}

// lagAlarm returns an alarm if a collector lacks events.
func (d *Notifier) lagAlarm(collector string) []alarms.Alarm {
	lags := d.Lags(collector)
	if len(lags) == 0 {
		return nil
	}
	var members []string
	for _, l := range lags {
		members = append(members, l.Member)
	}
	slices.Sort(members)
	return []alarms.Alarm{alarms.New(alarms.Alarm{
		Code: alarms.CollectorLags, Subject: collector, Since: lags[0].Since, Detail: lags[0].Member + ": " + lags[0].Error,
		Text:   fmt.Sprintf("the collector %s is missing events of %s, which are kept until it accepts them", collector, strings.Join(members, ", ")),
		Remedy: fmt.Sprintf("`pollux alert test %s` on %s shows the cause", textfmt.Shell(collector), lags[0].Member),
	})}
}
