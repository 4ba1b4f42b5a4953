package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/setup"
)

// checkDaemonConfig validates a configuration against this host, before the daemon starts and for --check-config. It
// warns about settings that have no effect. daemon is the name of the command that runs the daemon.
func checkDaemonConfig(cmd *cobra.Command, path, daemon string, cfg *config.Config, check bool) error {
	role := pki.Role(daemon)
	if !role.Valid() {
		role = "" // the certificate determines the role
	}
	v := setup.Check(cfg, role, setup.GatherFacts(cmd.Context(), cfg))
	for _, w := range v.Warnings {
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s\n", path, textfmt.Lines(w))
	}
	var errs []error
	for _, e := range v.Errors {
		errs = append(errs, errors.New(e))
	}
	if !check {
		return errors.Join(errs...) // a bad web console certificate only raises an alarm
	}
	if err := errors.Join(append(errs, checkConsoleCertificate(cfg))...); err != nil {
		return fmt.Errorf("%w: %s: %w", config.ErrInvalid, path, err)
	}
	good, on := "is valid", ""
	if len(v.Lacks) > 0 {
		on = " for a machine with " + strings.Join(v.Lacks, " and ") + ", which this one lacks"
	}
	if len(v.Warnings) > 0 {
		good, on = "can be used"+on, ", but check the warnings above"
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s %s%s\n", path, good, on)
	return nil
}

// checkExistingConfig validates an existing configuration before this host creates or joins a cluster with it.
func (s *setupWizard) checkExistingConfig(ctx context.Context, cfg *config.Config) error {
	f := setup.GatherFacts(ctx, cfg)
	f.Joined = true // the configuration is meant for this host
	v := setup.Check(cfg, "", f)
	for _, w := range v.Warnings {
		s.prompt.printf("%s: %s\n", s.config, textfmt.Lines(w))
	}
	if len(v.Errors) > 0 {
		return fmt.Errorf("%w: %s: %s", config.ErrInvalid, s.config, strings.Join(v.Errors, "\n"))
	}
	return nil
}
