package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) guestHostsCommand() *cobra.Command {
	var o mutationFlags
	var yes bool
	cmd := p.mutation("hosts", "Change a guest's hosts and move its replica's disks", `List the hosts in order of preference. The guest keeps running. You cannot remove the host that runs it or has its only
current disk copy. A guest in the pool leaves the pool.

To relocate the replica, the disks are copied to the new host while the old replica still protects the guest. The
command waits for this, and "pollux status" shows the progress. The move continues if you interrupt the command; setting
another host list cancels it. The guest is then briefly solo, and mirrored until its memory is copied; use "pollux guest protect"
to wait for that. The old disk copy is kept, and "pollux guest status" shows its directory.

A guest with only one host is unprotected and raises an alarm. On a terminal this requires confirmation; scripts are not
prompted.`, &o, true,
		func(ctx context.Context, cmd *cobra.Command, name string) (*console.Guest, error) {
			hosts := strings.Split(cmd.Flags().Arg(1), ",")
			if err := p.confirmHosts(ctx, cmd, name, hosts, yes || o.dryRun); err != nil {
				return nil, err
			}
			return p.client().SetHosts(ctx, name, console.SetHostsRequest{Hosts: hosts, Operator: operator(), DryRun: o.dryRun, Wait: o.waitOption()})
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	cmd.Use, cmd.Args = "hosts NAME HOST[,HOST…]", cobra.ExactArgs(2)
	return cmd
}

// confirmHosts prompts on a terminal before a change of hosts that ends the guest's protection, or affects its backup
// plan or a running operation.
func (p *app) confirmHosts(ctx context.Context, cmd *cobra.Command, name string, hosts []string, yes bool) error {
	if yes || !canPrompt(cmd) {
		return nil
	}
	if len(hosts) == 1 {
		if err := p.confirmSingleHost(ctx, cmd, name, hosts[0]); err != nil {
			return err
		}
	}
	g, err := p.client().SetHosts(ctx, name, console.SetHostsRequest{Hosts: hosts, Operator: operator(), DryRun: true})
	if err != nil || len(g.Warnings) == 0 {
		return err
	}
	_, err = confirm(cmd, false, "guest", name, "With these hosts "+strings.Join(g.Warnings, "; "))
	return err
}

// confirmSingleHost prompts before a guest loses its protection. A guest that already has only one host has none to
// lose.
func (p *app) confirmSingleHost(ctx context.Context, cmd *cobra.Command, name, host string) error {
	g, err := p.client().Guest(ctx, name)
	if err != nil || readiness.IsAlone(&g.Assignment) {
		return err
	}
	_, err = confirm(cmd, false, "guest", name, fmt.Sprintf("This removes the guest's protection: with %s as its only host, it goes down if %s fails", host, host))
	return err
}

func (p *app) memberReplaceCommand() *cobra.Command {
	var yes, dryRun bool
	cmd := &cobra.Command{
		Use:   "replace OLD NEW",
		Short: "Replace a host with another for all its guests",
		Long: `NEW replaces OLD in the host list of every guest, while the guests run. Guests running on OLD are switched over.
Replicas are moved one at a time, which can take hours. Finally OLD is removed from the cluster. NEW must already be a
member: see "pollux token" and "pollux join".

Exit code 9 means that some steps remain. Fix the reported problems and run the command again.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			q := console.ReplaceMemberRequest{By: args[1], Operator: operator(), DryRun: true}
			plan, err := p.client().ReplaceMember(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			warn(cmd, plan.Warnings)
			if dryRun {
				return p.write(cmd.OutOrStdout(), plan, func(w io.Writer) {
					fmt.Fprintln(w, "dry run:")
					showMoves(w, plan.Guests)
					showLosses(w, plan.LostWithIt)
				})
			}
			if !yes {
				if err := writePage(cmd.ErrOrStderr(), plan, func(w io.Writer) { showMoves(w, plan.Guests) }); err != nil {
					return err
				}
			}
			showLosses(cmd.ErrOrStderr(), plan.LostWithIt)
			if q.Confirm, err = confirm(cmd, yes, "member", args[0], fmt.Sprintf("This permanently removes %s from the cluster once no guest needs it", args[0])); err != nil {
				return err
			}
			q.DryRun = false
			r, err := p.client().ReplaceMember(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			err = p.write(cmd.OutOrStdout(), r, func(w io.Writer) {
				showMoves(w, r.Guests)
				if r.Removed {
					fmt.Fprintf(w, "%s is no longer a member\n", r.Old)
				}
			})
			if err == nil && !r.Removed {
				err = console.Errorf(console.CodeRefused, "%s is still a member: %s", r.Old, r.Problem)
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	dryRunFlag(cmd.Flags(), &dryRun)
	return p.withOutput(cmd)
}

func showMoves(w io.Writer, all []console.GuestMove) {
	for _, m := range all {
		fmt.Fprintf(w, "guest %s %s", m.Guest, m.Step)
		if m.Problem != "" {
			fmt.Fprintf(w, " (%s)", m.Problem)
		}
		fmt.Fprintln(w)
	}
}
