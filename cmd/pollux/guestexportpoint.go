package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/nbdexport"
)

// exportPoint serves a restore point, reading its images in this process. The daemon logs the export, and pins the
// point while the request is open.
func (p *app) exportPoint(cmd *cobra.Command, o nbdexport.Options, salvage bool, limit time.Duration) error {
	q := console.ExportPointRequest{Point: o.Point, Operator: operator(), DryRun: isDryRun(cmd)}
	pin, err := p.client().ExportPoint(cmd.Context(), o.Guest, q)
	if err != nil {
		return err
	}
	defer pin.Close()
	if q.DryRun {
		return p.wouldDo(cmd, &q, nil, "guest "+o.Guest+": export restore point "+o.Point)
	}
	var source exports.Source
	if err := json.NewDecoder(pin).Decode(&source); err != nil {
		return fmt.Errorf("the export did not start: %w", err)
	}
	if problem := source.Point.Problem(); problem != "" {
		warn(cmd, []string{problem})
	}
	e, err := p.prepareExport(cmd, &o, filepath.Join("points", filepath.Base(o.Point)))
	if err != nil {
		return err
	}
	defer e.Close()
	point, err := nbdexport.OpenPoint(source)
	if err != nil {
		return err
	}
	defer point.Close()
	if salvage {
		lost := point.Salvage()
		defer func() { showLost(o.Stderr, lost()) }()
	}
	ctx, end := context.WithCancelCause(cmd.Context())
	defer end(nil)
	defer time.AfterFunc(limit, func() { end(errors.New("it reached its time limit (--timeout)")) }).Stop()
	go func() {
		_, _ = io.Copy(io.Discard, pin)
		end(errors.New("the daemon has stopped"))
	}()
	return p.serveExport(cmd.Context(), e, o, point.Snapshot(ctx, end))
}
