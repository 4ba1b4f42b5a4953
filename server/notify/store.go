// Package notify has a member tell receivers of alarms. It keeps the receivers in the document store, looks at the alarms again and again, and sends what
// server/notify/alertpolicy has decided.
//
// Invariants. Every member looks, and one sends; the others do so after it. What was sent is in the document store, at most once a minute for each
// receiver, so that another member can go on. Without a majority a member goes on by itself, and tells the others later.
//
// Collectors are different: each member sends its own event log, at least once and in order (courier.go).
package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
	"github.com/pollux-ha/pollux/server/notify/deliver"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

// Kinds of replicated documents.
const (
	ReceiverKind = "alert-receiver"
	recordKind   = "alert-record"
)

// receiversMax bounds the receivers of a cluster.
const receiversMax = 50

// DocumentStore is where members share documents, as consensus.Node has it.
type DocumentStore interface {
	Document(kind, name string) docstore.Document
	Documents(kind string) []docstore.Document
	Post(ctx context.Context, old docstore.Document, body any, by string) error
}

// Deps are what a notifier works with.
type Deps struct {
	Member        string // this one
	Cluster       string // its id
	DocumentStore DocumentStore
	// Alive are the members that this one sees, itself included, and Leader the one that leads; empty: none is known.
	Alive  func() []string
	Leader func() string
	// Overseers are the members that tell receivers as long as one of them can. It is nil, or returns nil, where all do.
	Overseers func() []string
	// Pages are the addresses of members' pages, that of this one first.
	Pages func() []string
	// Now is one sentence about the whole cluster as it is now. It may be left out.
	Now func() string
	// Incidents returns all incidents, newest first. It may be left out.
	Incidents func(context.Context) []incident.Incident
	// Order writes an operator's order into the event log before it is carried out, and Note what the notifier itself has done.
	Order func(ctx context.Context, operator, what string, detail map[string]any) error
	Note  func(detail map[string]any)
	Log   *zap.Logger
	// Send is deliver.Send where it is left out.
	Send func(context.Context, alert.Receiver, deliver.Letter) error

	// Events is this member's event log, and Dir where it keeps how far each collector has got in it.
	Events *audit.History
	Dir    string
	// Patience is how long an event may wait for a collector before that is an alarm.
	Patience time.Duration
	// SendEvents is deliver.Events where it is left out.
	SendEvents func(context.Context, alert.Receiver, []eventformat.Event) (arrived int, err error)
}

// Notifier tells receivers of alarms.
type Notifier struct {
	Deps
	watch  alertpolicy.Watch
	clerks map[string]*sender

	forwarders forwarders
}

// New makes a notifier. Nothing is sent until Run.
func New(p Deps) *Notifier {
	if p.Send == nil {
		p.Send = deliver.Send
	}
	if p.SendEvents == nil {
		p.SendEvents = deliver.Events
	}
	return &Notifier{Deps: p, clerks: map[string]*sender{}, forwarders: forwarders{all: map[string]*forwarder{}, lagging: map[string]bool{}}}
}

// Entry is a receiver with what it was told.
type Entry struct {
	alert.Receiver
	Record  alertpolicy.Record
	version uint64
}

// Receivers lists them, by name, secrets included.
func (d *Notifier) Receivers() []Entry {
	var all []Entry
	for _, doc := range d.DocumentStore.Documents(ReceiverKind) {
		if e, err := entry(doc, d.DocumentStore.Document(recordKind, doc.Name)); err == nil {
			all = append(all, e)
		} else {
			d.Log.Debug("a receiver that this version does not know", zap.String("receiver", doc.Name), zap.Error(err))
		}
	}
	return all
}

func entry(receiver, record docstore.Document) (Entry, error) {
	e := Entry{version: receiver.Version}
	err := json.Unmarshal(receiver.Body, &e.Receiver)
	if err == nil {
		err = e.Check()
	}
	e.Record = readRecord(record, receiver.Version)
	return e, err
}

// readRecord is the record of a receiver as it is in the document store. That of a former receiver of the same name does not count.
func readRecord(doc docstore.Document, receiver uint64) alertpolicy.Record {
	var r alertpolicy.Record
	if len(doc.Body) == 0 || json.Unmarshal(doc.Body, &r) != nil || r.For != receiver {
		return alertpolicy.Record{For: receiver}
	}
	return r
}

// Find returns a receiver.
func (d *Notifier) Find(name string) (Entry, error) {
	doc := d.DocumentStore.Document(ReceiverKind, name)
	if doc.Version == 0 {
		return Entry{}, fmt.Errorf("%w: there is no receiver %q; `pollux alert list` shows all", errdefs.ErrRefused, textfmt.Text(name))
	}
	return entry(doc, d.DocumentStore.Document(recordKind, name))
}

// CheckAdd says why a receiver can't be added, or can't replace the one of its name.
func (d *Notifier) CheckAdd(r alert.Receiver, replace bool) error {
	if err := errors.Join(r.CheckNew(), errdefs.At("template", deliver.CheckTemplate(r))); err != nil {
		return err
	}
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	there := d.DocumentStore.Document(ReceiverKind, r.Name).Version != 0
	switch {
	case len(body) > docstore.BodyMax:
		return fmt.Errorf("%w: the settings of this receiver have %d bytes, and the limit is %d; shorten its certificates, template or list of guests",
			errdefs.ErrRefused, len(body), docstore.BodyMax)
	case there && !replace:
		return errdefs.At("name", fmt.Errorf("%w: receiver %q already exists; --replace changes it", errdefs.ErrRefused, r.Name))
	case !there && len(d.DocumentStore.Documents(ReceiverKind)) >= receiversMax:
		return fmt.Errorf("%w: the cluster has reached the limit of %d receivers", errdefs.ErrRefused, receiversMax)
	}
	return nil
}

// Add makes a receiver, or changes it.
func (d *Notifier) Add(ctx context.Context, r alert.Receiver, replace bool, operator string) error {
	if err := d.CheckAdd(r, replace); err != nil {
		return err
	}
	doc := d.DocumentStore.Document(ReceiverKind, r.Name)
	if err := d.Order(ctx, operator, "add a receiver of alerts", map[string]any{"name": r.Name, "kind": string(r.Kind), "replaces": doc.Version != 0}); err != nil {
		return err
	}
	return d.DocumentStore.Post(ctx, doc, r, operator)
}

// Remove ends a receiver.
func (d *Notifier) Remove(ctx context.Context, name, operator string) error {
	doc := d.DocumentStore.Document(ReceiverKind, name)
	if err := d.Order(ctx, operator, "remove a receiver of alerts", map[string]any{"name": name}); err != nil {
		return err
	}
	if err := d.DocumentStore.Post(ctx, doc, nil, operator); err != nil {
		return err
	}
	if record := d.DocumentStore.Document(recordKind, name); record.Version != 0 {
		if err := d.DocumentStore.Post(ctx, record, nil, operator); err != nil {
			d.Log.Info("the record of a removed receiver remains, without effect", zap.String("receiver", name), zap.Error(err))
		}
	}
	return nil
}

// Test sends a test from this member, and says what went wrong.
func (d *Notifier) Test(ctx context.Context, e Entry) error {
	err := d.Send(ctx, e.Receiver, d.letter(alertpolicy.Message{}, true))
	since, _ := e.Record.Failing()
	if (err == nil || deliver.IsPartly(err)) && (since != 0 || len(e.Record.Late) > 0) {
		// The others try again at once, and the alarm ends.
		if err := d.DocumentStore.Post(ctx, d.DocumentStore.Document(recordKind, e.Name), e.Record.Mended(time.Now().Unix()), ""); err != nil {
			d.Log.Info("share that a receiver can be reached", zap.String("receiver", e.Name), zap.Error(err))
		}
	}
	return err
}

func (d *Notifier) letter(m alertpolicy.Message, test bool) deliver.Letter {
	l := deliver.Letter{Message: m, Test: test, At: time.Now(), From: d.Member, Cluster: d.Cluster, Pages: d.Pages()}
	if d.Now != nil {
		l.Now = d.Now()
	}
	return l
}

// Alarms are receivers that can't be reached, or not at all of their addresses.
func (d *Notifier) Alarms() (all []alarms.Alarm) {
	for _, e := range d.Receivers() {
		if e.Kind == alert.Collector {
			all = append(all, d.lagAlarm(e.Name)...)
			continue
		}
		lost := alarms.Alarm{
			Code: alarms.ReceiverLost, Subject: e.Name, Text: "alerts can't be delivered to the receiver " + e.Name,
			Remedy: fmt.Sprintf("`pollux alert test %s` shows the cause", textfmt.Shell(e.Name)),
		}
		since, why := e.Record.Failing()
		if since == 0 {
			// The other addresses hear of this one: that is why the subject is not just the receiver's name.
			for i, l := range e.Record.Unreached() {
				if i < len(e.To) && (since == 0 || l.Since < since) {
					since, why = l.Since, e.To[i]+": "+l.Text
				}
			}
			lost.Subject, lost.Text = e.Name+", in part", fmt.Sprintf("alerts can't be delivered to %d of the %d addresses of the receiver %s", len(e.Record.Unreached()), len(e.To), e.Name)
			lost.Remedy = "`pollux alert list` shows which, and why"
		}
		if since == 0 {
			continue
		}
		lost.Since, lost.Detail = time.Unix(since, 0).UTC(), why
		all = append(all, alarms.New(lost))
	}
	return all
}
