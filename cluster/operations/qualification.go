package operations

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/operations/origin"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/durable"
)

// Qualification is what the event log keeps of a report on whether hosts are fit.
type Qualification struct {
	Verdict, Summary string
	Machines         []string
	Version          string // of the program that made it
	// File is the report's, where one was wanted, and SHA256 the digest of its bytes; else that of the document that was printed.
	File, SHA256 string
}

// Limits of a qualification: the bytes of each text, and how many machines take part.
const (
	qualifiedText     = 1000
	qualifiedMachines = 16
)

func (q Qualification) event(operator string) (audit.Event, error) {
	if b, err := hex.DecodeString(q.SHA256); err != nil || len(b) != 32 {
		return audit.Event{}, fmt.Errorf("%w: the report's digest must be a SHA-256 in hexadecimal digits", errdefs.ErrRefused)
	}
	if len(q.Machines) > qualifiedMachines {
		return audit.Event{}, fmt.Errorf("%w: a qualification covers at most %d machines", errdefs.ErrRefused, qualifiedMachines)
	}
	for _, text := range append([]string{q.Verdict, q.Summary, q.Version, q.File}, q.Machines...) {
		if len(text) > qualifiedText || textfmt.Text(text) != text {
			return audit.Event{}, fmt.Errorf("%w: each text of a qualification must be one line of at most %d printable bytes", errdefs.ErrRefused, qualifiedText)
		}
	}
	detail := map[string]any{"verdict": q.Verdict, "summary": q.Summary, "machines": q.Machines, "version": q.Version, "sha256": q.SHA256}
	if q.File != "" {
		detail["file"] = q.File
	}
	return audit.Event{Kind: audit.Qualification, Actor: Name(operator), Detail: detail}, nil
}

// Check says why it can't be recorded.
func (q Qualification) Check() error {
	_, err := q.event("")
	return err
}

// Qualified writes into this host's event log that somebody has qualified hosts.
func (l *Log) Qualified(ctx context.Context, q Qualification, operator string) error {
	e, err := q.event(operator)
	if err != nil {
		return err
	}
	origin.Of(ctx).Tell(e.Detail)
	return l.events.Append(ctx, e)
}

// QualifiedOffline does the same while no daemon runs: a machine is qualified before it is taken into a cluster.
func QualifiedOffline(ctx context.Context, cfg *config.Config, q Qualification, operator string) (err error) {
	e, err := q.event(operator)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(cfg.StateDir, 0o700); err != nil {
		return err
	}
	log, err := audit.Open(cfg.EventLog(), cfg.Name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	return log.Append(ctx, e)
}
