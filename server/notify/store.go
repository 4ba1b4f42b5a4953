// Package notify sends alerts to receivers. It keeps the receivers in the document store, polls the alarms, and sends
// what package alertpolicy decides.
//
// One member sends, and the others step in after a delay. What was sent is posted to the document store, at most once a
// minute per receiver, so that another member can continue. Without a quorum a member continues alone and shares its
// record later.
//
// Collectors are different: each member sends its own event log, in order and at least once (forwarder.go).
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

// maxReceivers limits the receivers of a cluster.
const maxReceivers = 50

// DocumentStore is the replicated document store, as consensus.Node implements it.
type DocumentStore interface {
	Document(kind, name string) docstore.Document
	Documents(kind string) []docstore.Document
	Post(ctx context.Context, old docstore.Document, body any, by string) error
}

// Deps are a Notifier's dependencies.
type Deps struct {
	Member        string // this member's name
	Cluster       string // the cluster's ID
	DocumentStore DocumentStore
	// Alive returns the members that this one sees, including itself. Leader returns the Raft leader, or "" if none is
	// known.
	Alive  func() []string
	Leader func() string
	// Overseers returns the members that send alerts as long as one of them can. If it is nil or returns nil, all
	// members do.
	Overseers func() []string
	// Pages returns the URLs of the members' web consoles, this member's first.
	Pages func() []string
	// Now returns a one-sentence summary of the cluster. It may be nil.
	Now func() string
	// Incidents returns all incidents, newest first. It may be nil.
	Incidents func(context.Context) []incident.Incident
	// LogOperation writes an operator's operation to the event log before it is carried out. Note logs the notifier's
	// own actions.
	LogOperation func(ctx context.Context, operator, what string, detail map[string]any) error
	Note         func(detail map[string]any)
	Log          *zap.Logger
	// Send defaults to deliver.Send.
	Send func(context.Context, alert.Receiver, deliver.Letter) error

	// Events is this member's event log, and Dir the directory for each collector's position in it.
	Events *audit.History
	Dir    string
	// LagTimeout is how long an event may wait for a collector before an alarm is raised.
	LagTimeout time.Duration
	// SendEvents defaults to deliver.Events.
	SendEvents func(context.Context, alert.Receiver, []eventformat.Event) (arrived int, err error)
}

// Notifier sends alerts to receivers.
type Notifier struct {
	Deps
	watch   alertpolicy.Watch
	senders map[string]*sender

	forwarders forwarders
}

// New returns a Notifier. Nothing is sent until Run is called.
func New(p Deps) *Notifier {
	if p.Send == nil {
		p.Send = deliver.Send
	}
	if p.SendEvents == nil {
		p.SendEvents = deliver.Events
	}
	return &Notifier{Deps: p, senders: map[string]*sender{}, forwarders: forwarders{all: map[string]*forwarder{}, lagging: map[string]bool{}}}
}

// Entry is a receiver with its delivery record.
type Entry struct {
	alert.Receiver
	Record  alertpolicy.Record
	version uint64
}

// Receivers lists the receivers, sorted by name, including their secrets.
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

// readRecord decodes a receiver's record. It ignores the record of an earlier receiver with the same name.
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

// CheckAdd returns an error if a receiver can't be added, or can't replace the one with its name.
func (d *Notifier) CheckAdd(r alert.Receiver, replace bool) error {
	if err := errors.Join(r.CheckNew(), errdefs.At("template", deliver.CheckTemplate(r))); err != nil {
		return err
	}
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	exists := d.DocumentStore.Document(ReceiverKind, r.Name).Version != 0
	switch {
	case len(body) > docstore.MaxBodyBytes:
		return fmt.Errorf("%w: the settings of this receiver have %d bytes, and the limit is %d; shorten its certificates, template or list of guests",
			errdefs.ErrRefused, len(body), docstore.MaxBodyBytes)
	case exists && !replace:
		return errdefs.At("name", fmt.Errorf("%w: receiver %q already exists; --replace changes it", errdefs.ErrRefused, r.Name))
	case !exists && len(d.DocumentStore.Documents(ReceiverKind)) >= maxReceivers:
		return fmt.Errorf("%w: the cluster has reached the limit of %d receivers", errdefs.ErrRefused, maxReceivers)
	}
	return nil
}

// Add creates or replaces a receiver.
func (d *Notifier) Add(ctx context.Context, r alert.Receiver, replace bool, operator string) error {
	if err := d.CheckAdd(r, replace); err != nil {
		return err
	}
	doc := d.DocumentStore.Document(ReceiverKind, r.Name)
	if err := d.LogOperation(ctx, operator, "add a receiver of alerts", map[string]any{"name": r.Name, "kind": string(r.Kind), "replaces": doc.Version != 0}); err != nil {
		return err
	}
	return d.DocumentStore.Post(ctx, doc, r, operator)
}

// Remove deletes a receiver.
func (d *Notifier) Remove(ctx context.Context, name, operator string) error {
	doc := d.DocumentStore.Document(ReceiverKind, name)
	if err := d.LogOperation(ctx, operator, "remove a receiver of alerts", map[string]any{"name": name}); err != nil {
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

// Test sends a test message from this member. Its result raises or clears the alarm about the receiver.
func (d *Notifier) Test(ctx context.Context, e Entry) error {
	err := d.Send(ctx, e.Receiver, d.letter(alertpolicy.Message{}, true))
	since, _ := e.Record.Failing()
	if (err == nil || deliver.IsPartly(err)) && (since != 0 || len(e.Record.Late) > 0) {
		// Make the other members retry at once, and clear the alarm.
		if err := d.DocumentStore.Post(ctx, d.DocumentStore.Document(recordKind, e.Name), e.Record.Recovered(time.Now().Unix()), ""); err != nil {
			d.Log.Info("share that a receiver can be reached", zap.String("receiver", e.Name), zap.Error(err))
		}
	}
	if err != nil && !deliver.IsPartly(err) && ctx.Err() == nil && e.Kind != alert.Collector { // a collector's own deliveries show its state
		doc := d.DocumentStore.Document(recordKind, e.Name)
		r := readRecord(doc, e.version)
		if err := d.DocumentStore.Post(ctx, doc, r.Failed(d.Member, max(time.Now().Unix(), r.At+1), err.Error()), ""); err != nil {
			d.Log.Info("share that a receiver can't be reached", zap.String("receiver", e.Name), zap.Error(err))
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

// Alarms returns alarms for receivers that are wholly or partly unreachable, and for lagging collectors.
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
			// The remaining addresses must receive this alarm, so its subject differs from the receiver's name.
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
