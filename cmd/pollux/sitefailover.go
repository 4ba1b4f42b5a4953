package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

func (p *app) siteFailoverCommand() *cobra.Command {
	var r console.SiteTakeoverRequest
	var wait jobWaitFlags
	var before string
	var yes bool
	cmd := &cobra.Command{
		Use: "takeover NAME", Short: "Start the guests of a lost site here (site failover)",
		Long: `A site failover starts another site's guests from their standby disks, or else restores their newest site copies. They
start in start order, and those that an operator had stopped stay stopped. Run it on the host that stores the copies.

The command first shows each guest's data loss and prompts you to confirm that the site is powered off. Further copies
from that site are then rejected. Guests that already exist here are skipped, so you can run the command again to finish
the rest.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if before != "" {
				if r.Before, err = time.Parse(time.RFC3339, before); err != nil {
					return usagef("--before %s: expected a time such as 2026-12-24T18:00:00+01:00", before)
				}
			}
			c, name, preview := p.client(), args[0], r
			preview.DryRun, r.Operator = true, operator()
			plan, err := c.TakeOverSite(cmd.Context(), name, preview)
			if err != nil {
				return err
			}
			if r.DryRun {
				return p.write(cmd.OutOrStdout(), plan, func(w io.Writer) { showSiteFailover(w, plan) })
			}
			if err := writePage(cmd.ErrOrStderr(), plan, func(w io.Writer) { showSiteFailover(w, plan) }); err != nil {
				return err
			}
			for _, g := range plan.Guests {
				if g.Older { // the confirmation covers only the damage that was shown
					r.AcceptOlder = append(r.AcceptOlder, g.Guest)
				}
			}
			if slices.ContainsFunc(plan.Guests, site.Taken.Waits) { // otherwise the host rejects it, with the reason
				if r.Confirm, err = confirm(cmd, yes, "site", name, "data written after these times is lost, and "+name+" must be powered off and stay off"); err != nil {
					return err
				}
			}
			if plan, err = c.TakeOverSite(cmd.Context(), name, r); err == nil && !wait.noWait {
				plan.Guests, err = awaitSiteFailover(cmd.Context(), c, name, wait.wait)
			}
			if err != nil {
				return err
			}
			plan.Warnings = nil
			err = p.write(cmd.OutOrStdout(), plan, func(w io.Writer) { showSiteFailover(w, plan) })
			if err == nil && slices.ContainsFunc(plan.Guests, func(g site.Taken) bool { return g.Error != "" && !g.Deleted }) {
				err = errors.New("this command did not fail over all guests")
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringToStringVar(&r.Bridges, "bridge", nil, "map a guest bridge to a local bridge, e.g. lan=br0, or one VLAN, e.g. lan/20=br0/120, in addition to the site's settings")
	f.BoolVar(&r.Force, "force", false, "fail over although the site is still sending")
	f.StringSliceVar(&r.Guests, "guest", nil, "fail over only these guests (default: all that the site has not deleted)")
	f.StringVar(&before, "before", "", "ignore copies received since this time, e.g. 2026-12-24T18:00:00+01:00")
	f.BoolVar(&yes, "yes", false, "confirm that the site is powered off")
	wait.flags(cmd, &r.DryRun)
	return p.withOutput(cmd)
}

func showSiteFailover(w io.Writer, t *console.SiteTakeover) {
	rows := [][]string{{"GUEST", "LOST SINCE", "NOW"}}
	for _, g := range t.Guests {
		since := "-"
		if !g.Time.IsZero() {
			since = g.Time.Local().Format(time.DateTime + " MST")
		}
		rows = append(rows, []string{g.Guest, since, strings.Join(append([]string{g.Description()}, g.Warnings...), "; ")})
	}
	table(w, rows)
	for _, warning := range t.Warnings {
		fmt.Fprintln(w, "warning:", textfmt.Text(warning))
	}
}

// awaitSiteFailover waits until each guest is restored or has failed.
func awaitSiteFailover(ctx context.Context, c *console.Client, name string, limit time.Duration) ([]site.Taken, error) {
	for end := time.Now().Add(limit); time.Now().Before(end); {
		all, err := c.Sites(ctx)
		i := slices.IndexFunc(all, func(t console.Site) bool { return t.From != nil && (t.Name == name || t.ReturnOf == name) })
		if i < 0 || all[i].Takeover == nil {
			return nil, errors.Join(errors.New("the host no longer reports the site failover. If its daemon exited, run the command again"), err)
		}
		if !slices.ContainsFunc(all[i].Takeover, site.Taken.Waits) {
			return all[i].Takeover, nil
		}
		select {
		case <-ctx.Done():
		case <-time.After(backupPollInterval):
		}
	}
	return nil, &exitError{exitTimeout, errors.New("the site failover is still running: see `pollux site list`")}
}

func (p *app) siteMoveCommand() *cobra.Command {
	var r console.SiteMoveRequest
	var wait jobWaitFlags
	var yes, cancel bool
	cmd := &cobra.Command{
		Use: "move NAME", Short: "Move the guests to another site or back, without data loss",
		Long: `Run this where the guests run. It brings their standby disks at the other site up to date, shuts the guests down, sends
their last changes, and starts them there. They are then copied in the opposite direction.

After a site failover, this is the failback. Only the differences are sent, and what the first site had written but not
sent is kept there as a snapshot.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			c, name := p.client(), args[0]
			if r.Operator = operator(); cancel {
				all, err := c.CancelSiteMove(cmd.Context(), name, console.SiteOrder{Operator: r.Operator, DryRun: r.DryRun})
				if err != nil || r.DryRun {
					return p.wouldDo(cmd, all, err, "cancel the move to site "+name)
				}
				return p.write(cmd.OutOrStdout(), all, func(w io.Writer) { fmt.Fprintln(w, "the move is cancelled; guests that it has stopped start again") })
			}
			preview := r
			preview.DryRun = true
			plan, err := c.MoveToSite(cmd.Context(), name, preview)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("shut down %s, and start at %s (%s)", strings.Join(plan.Guests, ", "), name, plan.Address)
			if r.Prepare {
				what = fmt.Sprintf("send %s to %s (%s)", strings.Join(plan.Guests, ", "), name, plan.Address)
			}
			if r.DryRun {
				return p.wouldDo(cmd, plan, nil, what)
			}
			if !r.Prepare {
				if r.Confirm, err = confirm(cmd, yes, "site", name, "this will "+what); err != nil {
					return err
				}
			}
			done := "the guests are being sent to " + textfmt.Text(name) + ": see `pollux site list`"
			if plan, err = c.MoveToSite(cmd.Context(), name, r); err == nil && !r.Prepare && !wait.noWait {
				done, err = "the guests have moved to "+textfmt.Text(name), awaitSiteMove(cmd, c, plan.Link, wait.wait)
			}
			return p.respond(cmd, plan, err, func(w io.Writer) { fmt.Fprintln(w, done) })
		},
	}
	f := cmd.Flags()
	f.BoolVar(&r.Prepare, "prepare", false, "after a site failover, only begin to send the guests back; they keep running here")
	f.BoolVar(&cancel, "cancel", false, "give up the move in progress, and start the guests here again")
	f.BoolVar(&yes, "yes", false, "confirm that the guests are shut down")
	cmd.MarkFlagsMutuallyExclusive("prepare", "cancel")
	wait.flags(cmd, &r.DryRun)
	return p.withOutput(cmd)
}

// awaitSiteMove shows the phases of a move until it has ended.
func awaitSiteMove(cmd *cobra.Command, c *console.Client, link string, limit time.Duration) error {
	var shown site.Phase
	for end := time.Now().Add(limit); time.Now().Before(end); {
		t, err := findNamed(cmd.Context(), c.Sites, func(t console.Site) bool { return t.Name == link })
		switch {
		case t == nil || t.Move == nil:
			return errors.Join(errors.New("the move is no longer reported: see `pollux site list`"), err)
		case !t.Move.Active() && t.Move.Error != "":
			return errors.New(t.Move.Description())
		case !t.Move.Active():
			return nil
		case t.Move.Phase != shown:
			shown = t.Move.Phase
			fmt.Fprintln(cmd.ErrOrStderr(), textfmt.Text(t.Move.Description()))
		}
		if !throttle.Sleep(cmd.Context(), backupPollInterval) {
			return cmd.Context().Err()
		}
	}
	return &exitError{exitTimeout, errors.New("the move is still in progress: see `pollux site list`")}
}
