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

// Qualification is the event log's record of a host qualification report.
type Qualification struct {
	Verdict, Summary string
	Machines         []string
	Version          string // of the binary that made it
	// File is the report's file, if one was requested. SHA256 is the digest of that file, or else of the printed
	// document.
	File, SHA256 string
}

// Limits of a qualification: the bytes of each text, and the number of machines.
const (
	maxQualificationText     = 1000
	maxQualificationMachines = 16
)

func (q Qualification) event(operator string) (audit.Event, error) {
	if b, err := hex.DecodeString(q.SHA256); err != nil || len(b) != 32 {
		return audit.Event{}, fmt.Errorf("%w: the report's digest must be a SHA-256 in hexadecimal digits", errdefs.ErrRefused)
	}
	if len(q.Machines) > maxQualificationMachines {
		return audit.Event{}, fmt.Errorf("%w: a qualification covers at most %d machines", errdefs.ErrRefused, maxQualificationMachines)
	}
	for _, text := range append([]string{q.Verdict, q.Summary, q.Version, q.File}, q.Machines...) {
		if len(text) > maxQualificationText || textfmt.Text(text) != text {
			return audit.Event{}, fmt.Errorf("%w: each text of a qualification must be one line of at most %d printable bytes", errdefs.ErrRefused, maxQualificationText)
		}
	}
	detail := map[string]any{"verdict": q.Verdict, "summary": q.Summary, "machines": q.Machines, "version": q.Version, "sha256": q.SHA256}
	if q.File != "" {
		detail["file"] = q.File
	}
	return audit.Event{Kind: audit.Qualification, Actor: Name(operator), Detail: detail}, nil
}

// Check returns an error if it can't be recorded.
func (q Qualification) Check() error {
	_, err := q.event("")
	return err
}

// RecordQualification writes a qualification to this host's event log.
func (l *Log) RecordQualification(ctx context.Context, q Qualification, operator string) error {
	e, err := q.event(operator)
	if err != nil {
		return err
	}
	origin.Of(ctx).AddTo(e.Detail)
	return l.events.Append(ctx, e)
}

// RecordQualificationOffline does the same while no daemon runs, because a machine is qualified before it joins a
// cluster.
func RecordQualificationOffline(ctx context.Context, cfg *config.Config, q Qualification, operator string) (err error) {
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
