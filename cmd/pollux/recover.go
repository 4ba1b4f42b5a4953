package main

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/member"
)

func (p *app) recoverCommand() *cobra.Command {
	var path string
	var o member.RecoverOrder
	var yes bool
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover from a permanent loss of quorum",
		Long: `Rebuilds the cluster from this member when a majority of the voters is destroyed or stolen. If they can be brought back,
do that instead: cluster decisions that only they stored are lost.

Stop this member's daemon first; its guests keep running. List every unreachable member with --lost, which attests that
it is powered off. Then start the daemon. Reachable members follow automatically, and new members join with a token.

Exit code 9 means that the daemon is running, the cluster has quorum, a reachable member has a leader, an unreachable
member was not listed, or this machine is no longer a valid member.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if len(o.Lost) == 0 || strings.TrimSpace(o.Loss) == "" {
				return usagef("--lost and --accept-loss are required: list the lost members and describe the data loss you accept")
			}
			cfg, err := config.Load(path)
			if err != nil {
				return err
			}
			o.Operator = operator()
			check := o
			check.DryRun = true
			r, err := member.Recover(cmd.Context(), cfg, check)
			if errors.Is(err, errdefs.ErrRefused) {
				return &exitError{code: exitRefused, err: err}
			}
			if err != nil {
				return err
			}
			if !o.DryRun {
				if !yes {
					if err := writePage(cmd.ErrOrStderr(), r, func(w io.Writer) { recoveryText(w, r) }); err != nil {
						return err
					}
				}
				for _, name := range o.Lost {
					if _, err := confirm(cmd, yes, "lost member", name, fmt.Sprintf("This permanently removes %s, and you attest that it is powered off", name)); err != nil {
						return err
					}
				}
				if r, err = member.Recover(cmd.Context(), cfg, o); err != nil {
					return err
				}
			}
			return p.write(cmd.OutOrStdout(), r, func(w io.Writer) {
				markDryRun(w, o.DryRun)
				recoveryText(w, r)
			})
		},
	}
	configFlag(cmd, &path)
	cmd.Flags().StringArrayVar(&o.Lost, "lost", nil, "member that is permanently lost and powered off; repeatable")
	cmd.Flags().StringVar(&o.Loss, "accept-loss", "", "description of the accepted data loss, for the event log")
	cmd.Flags().BoolVar(&yes, "yes", false, "do not prompt for confirmation")
	dryRunFlag(cmd.Flags(), &o.DryRun)
	return p.withOutput(cmd)
}

func recoveryText(w io.Writer, r *member.RecoverResult) {
	fmt.Fprintf(w, "cluster recovered from %s at log entry %d, without %s\n", r.Member, r.Entry, strings.Join(r.GivenUp, ", "))
	for _, name := range r.Powered {
		fmt.Fprintf(w, "WARNING: the machine at the address of %s is powered on: it refuses connections. If it is %s, its guests may still be running: power it off\n", name, name)
	}
	for _, g := range r.Guests {
		fmt.Fprintf(w, "guest %s (%s): possible loss: %s; %s\n", g.Name, g.Mode, g.Loss, g.Next)
	}
}
