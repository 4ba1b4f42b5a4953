package main

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) backupPolicyCommand() *cobra.Command {
	return commandGroup("policy", "Manage backup plans for all guests or for a tag", "", p.backupPolicySetCommand(), p.backupPolicyListCommand(), p.backupPolicyRemoveCommand())
}

func (p *app) backupPolicySetCommand() *cobra.Command {
	var r console.SetBackupPolicyRequest
	var all bool
	cmd := &cobra.Command{
		Use:   "set POLICY --to DIRECTORY --when SCHEDULE",
		Short: "Create or change a backup policy",
		Long: `Gives all guests (--all), or those with a --tag, the same backup plan, including guests created or tagged later.
A guest's own plan takes precedence, then policies for a tag, then policies for all guests. Among equals the highest
--priority wins, then the first name. When a guest changes policy, its earlier backups are kept.
For an existing policy, omitted settings stay.`,
		Args: cobra.ExactArgs(1),
	}
	f := cmd.Flags()
	complete := planFlags(f, &r.Plan, &r.AllowDeletion)
	f.BoolVar(&all, "all", false, "select all guests with a writable disk")
	f.StringVar(&r.Tag, "tag", "", "select the guests with this tag")
	f.StringVar(&r.ExceptTag, "except-tag", "", `leave out the guests with this tag; "" for none`)
	f.IntVar(&r.Priority, "priority", 0, "0 to 1000; the highest wins if several policies select a guest")
	dryRunFlag(f, &r.DryRun)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		old, err := findNamed(cmd.Context(), p.client().BackupPolicies, func(o console.BackupPolicyStatus) bool { return o.Name == args[0] })
		if err != nil {
			return err
		}
		tagged, kept := r.Tag != "", false
		if old != nil {
			kept = keepOmitted(cmd, &r.BackupPolicy, &old.Policy)
			r.Revision, r.Reset = basedOn(old.Revision)
		}
		if all == tagged && (!kept || f.Changed("all") || f.Changed("tag")) {
			return usagef("specify either --all or --tag TAG")
		}
		if all {
			r.Tag = ""
		}
		if err := complete(kept); err != nil {
			return err
		}
		r.Name, r.Operator = args[0], operator()
		if _, err := r.Complete(); err != nil {
			return usagef("%w", err)
		}
		c, err := p.client().SetBackupPolicy(cmd.Context(), r)
		return p.respond(cmd, c, err, func(w io.Writer) {
			markDryRun(w, r.DryRun)
			fmt.Fprintf(w, "policy %s backs up %s to %s %s\nguests: %s\n", r.Name, r.Scope(), textfmt.Text(r.Plan.Directory), textfmt.Text(planText(&r.Plan)), cmp.Or(textfmt.Some(c.Guests, 8), "none yet"))
			showCost(cmd, w, c.Cost)
			showRetentionEffect(cmd, w, c.RetentionEffect)
		})
	}
	return p.withOutput(cmd)
}

func (p *app) backupPolicyListCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use: "list", Short: "List backup policies in order of precedence", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := p.client().BackupPolicies(cmd.Context())
			return p.respond(cmd, &all, err, func(w io.Writer) {
				rows := [][]string{{"POLICY", "SELECTS", "PRIORITY", "PLAN", "DIRECTORY", "GUESTS"}}
				for _, o := range all {
					rows = append(rows, []string{o.Name, o.Scope(), fmt.Sprint(o.Priority), planText(&o.Plan), o.Plan.Directory, textfmt.Some(o.Guests, 8)})
				}
				table(w, rows)
			})
		},
	})
}

func (p *app) backupPolicyRemoveCommand() *cobra.Command {
	return p.withOutput(withDryRun(&cobra.Command{
		Use: "remove POLICY", Short: "Remove a backup policy; existing backups are kept", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := p.client().RemoveBackupPolicy(cmd.Context(), args[0], console.BackupOrder{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, c, err, func(w io.Writer) {
				markDryRun(w, isDryRun(cmd))
				fmt.Fprintf(w, "backup policy %s removed\n", textfmt.Text(args[0]))
				showRetentionEffect(cmd, w, c.RetentionEffect)
			})
		},
	}))
}

func (p *app) backupPlanAdoptCommand() *cobra.Command {
	return p.withOutput(withDryRun(&cobra.Command{
		Use: "adopt NAME", Short: "Release a guest's held backups to its current plan", Args: cobra.ExactArgs(1), ValidArgsFunction: p.completeGuests,
		Long: `When a guest changes backup policy, its earlier backups are held. This command lets the current plan delete those in its
directory that it does not keep, after the next backup. --dry-run lists them.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			e, err := p.client().AdoptBackups(cmd.Context(), args[0], console.BackupOrder{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, e, err, func(w io.Writer) {
				markDryRun(w, isDryRun(cmd))
				fmt.Fprintf(w, "guest %s: retention applies to the backups of earlier plans\n", textfmt.Text(args[0]))
				showRetentionEffect(cmd, w, *e)
			})
		},
	}))
}

func showRetentionEffect(cmd *cobra.Command, w io.Writer, e console.RetentionEffect) {
	if warn(cmd, e.Warnings); len(e.Expiring) > 0 {
		fmt.Fprintln(w, "\nno longer kept:")
		showRestorePoints(w, e.Expiring)
	}
}
