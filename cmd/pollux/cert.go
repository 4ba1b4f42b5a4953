package main

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
)

func (p *app) certCommand() *cobra.Command {
	cmd := commandGroup("cert", "Manage the cluster's TLS certificates", "")
	list := &cobra.Command{
		Use:   "list",
		Short: "List certificates and their expiry dates",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			c, err := p.client().Certificates(ctx)
			return p.respond(cmd, c, err, func(w io.Writer) {
				rows := [][]string{{"NAME", "UNTIL", "SERIAL", "ISSUER"}, {"(CA)", c.CA.NotAfter.Format(time.DateOnly), c.CA.Serial, ""}}
				for _, m := range c.Members {
					rows = append(rows, []string{m.Name, m.NotAfter.Format(time.DateOnly), m.Serial, map[bool]string{true: "yes"}[m.Issuer]})
				}
				table(w, rows)
			})
		}),
	}
	cmd.AddCommand(p.withOutput(list), p.certRenewCommand(), p.certConfirmCommand())
	return cmd
}

func (p *app) certConfirmCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "confirm FILE",
		Short: "Confirm that the CA key has been backed up",
		Long: `Reads a copy of the CA key from FILE, or from standard input (-), and checks that it belongs to this cluster. The key is
not transmitted. The original is pki/ca.key in the state_dir of the host that created the cluster. An alarm stays active
until a copy is confirmed.

Without the key, no member can join and no certificate can be renewed. Anyone who has it can add members, so store the
copy outside the cluster, where only you have access.

Exit code 9 means that FILE is the original key or belongs to another cluster.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := readInput(cmd, args[0], "the copy")
			if err != nil {
				return err
			}
			path := ""
			if args[0] != "-" {
				if path, err = filepath.Abs(args[0]); err != nil {
					return fmt.Errorf("read the copy: %w", err)
				}
			}
			proof, err := pki.ProveCopy(text, time.Now())
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			c, err := p.client().ConfirmCopy(ctx, console.ConfirmCopyRequest{Proof: proof, Path: path, Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, c, err, func(w io.Writer) {
				fmt.Fprintf(w, "this is a valid copy of the key of CA %s\n", c.CAFingerprint)
				if isDryRun(cmd) {
					fmt.Fprintln(w, "dry run: record that the CA key is backed up")
				}
			})
		},
	}
	return p.withOutput(withDryRun(cmd))
}

func (p *app) certRenewCommand() *cobra.Command {
	var revokeOld, dryRun bool
	cmd := &cobra.Command{
		Use:   "renew",
		Short: "Renew this member's key and certificate",
		Long: `No restart is required, but the host with the CA key must be reachable. Daemons renew automatically when a third of a
certificate's lifetime remains.

Open connections keep using the old certificate, which stays valid until the member is removed. If the key may be
compromised, use --revoke-old. Connections are then closed and reopened, and guests are unprotected in the meantime.`,
		Args: cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			m, err := p.client().RenewCertificate(ctx, console.RenewRequest{RevokeOld: revokeOld, Operator: operator(), DryRun: dryRun})
			return p.respond(cmd, m, err, func(w io.Writer) {
				if dryRun {
					fmt.Fprintf(w, "dry run: renew certificate %s of %s\n", m.Serial, m.Name)
					return
				}
				fmt.Fprintf(w, "certificate of %s renewed; the new certificate %s is valid until %s\n", m.Name, m.Serial, m.NotAfter.Format(time.DateOnly))
			})
		}),
	}
	cmd.Flags().BoolVar(&revokeOld, "revoke-old", false, "revoke the old certificate immediately")
	dryRunFlag(cmd.Flags(), &dryRun)
	return p.withOutput(cmd)
}
