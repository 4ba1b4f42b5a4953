package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostcheck"
	"github.com/pollux-ha/pollux/tools/qualify/paircheck"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
	"github.com/pollux-ha/pollux/vmm"
	"github.com/pollux-ha/pollux/vmm/cpu/profile"
	"github.com/pollux-ha/pollux/vmm/guests/selftest"
)

// qualifyOptions holds the flags of `pollux qualify`.
type qualifyOptions struct {
	configPath string
	file       string   // path of the report
	accept     []string // ID=REASON
	profile    bool
	runFor     time.Duration
	pair       paircheck.Options // if With is set, the pair is qualified instead of this host
}

const (
	defaultRunFor = 4 * time.Minute
	// The rest of qualifyTimeout is for the other checks, and for the guests to start.
	maxRunFor      = 6 * time.Minute
	qualifyTimeout = 10 * time.Minute
)

func (p *app) qualifyCommand() *cobra.Command {
	var q qualifyOptions
	cmd := &cobra.Command{
		Use:   "qualify",
		Short: "Check that a host or a pair of hosts can run guests",
		Long: `Validates the kernel, KVM, CPU, memory, clock, disks, network, watchdog and fence devices, then runs test guests for a
few minutes. It takes at most ten minutes, needs no cluster, changes nothing and does not touch running guests. Run it
as root, like the daemon.

The report goes to standard output. --report also saves it as a printable page (.html) or as JSON (.json). Its SHA-256
is recorded in this host's event log. To waive a failed check, pass its ID and a reason to --accept.

--with HOST qualifies two hosts of a running cluster as a pair; run it on one of them. It checks each link and their
clocks, CPUs and disks. It then fails over a small test guest repeatedly, using each fault that cannot affect other
guests, while clients verify every reply. This takes a few minutes, and everything is cleaned up on exit.

--profile only prints the CPU and KVM capabilities, without serial numbers, names or addresses. Include it in a bug
report if guests do not start.

The exit code is 0 if the host is qualified, 12 if it is not, and 13 if an important check was inconclusive.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if q.profile {
				return writeProfile(cmd)
			}
			if err := q.check(); err != nil {
				return err
			}
			if p.remote != nil && q.pair.With != "" {
				return usagef("--with requires the local daemon, not --api: the test clients run on this host")
			}
			return p.qualify(cmd, q)
		},
	}
	configFlag(cmd, &q.configPath)
	f := cmd.Flags()
	f.StringVar(&q.file, "report", "", "also write the report to this file, .html or .json")
	f.StringArrayVar(&q.accept, "accept", nil, "waive a failed check: ID=REASON; repeatable")
	f.DurationVar(&q.runFor, "run-for", defaultRunFor, "total run time of the test guests, up to 6m; 0 skips them, so the host cannot qualify")
	f.BoolVar(&q.profile, "profile", false, "only print this host's CPU and KVM profile")
	f.StringVar(&q.pair.With, "with", "", "qualify the local host and this host as a pair")
	f.StringVar(&q.pair.Bridge, "bridge", "", "with --with: bridge for the test guest, by the name that guests use (default: one that both hosts have)")
	f.IntVar(&q.pair.Rounds, "rounds", paircheck.DefaultRounds, "with --with: number of failovers per fault type")
	must(cmd.MarkFlagFilename("report", "html", "json"))
	cmd.AddCommand(qualifyGuestCommand())
	return p.withOutput(cmd)
}

// qualifyGuestCommand runs a built-in test guest in its own process, which the guest may crash.
func qualifyGuestCommand() *cobra.Command {
	var o selftest.Options
	cmd := &cobra.Command{
		Use:    "guest",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := selftest.Run(cmd.Context(), o)
			if err != nil {
				return err
			}
			return json.NewEncoder(cmd.OutOrStdout()).Encode(r)
		},
	}
	cmd.Flags().IntVar(&o.CPUs, "cpus", 1, "number of vCPUs")
	cmd.Flags().DurationVar(&o.Duration, "for", time.Minute, "run time")
	return cmd
}

func (q *qualifyOptions) check() error {
	if q.runFor < 0 || q.runFor > maxRunFor {
		return usagef("--run-for %v: must be between 0 and %v", q.runFor, maxRunFor)
	}
	if q.pair.Rounds < 1 || q.pair.Rounds > paircheck.MaxRounds {
		return usagef("--rounds %d: must be between 1 and %d", q.pair.Rounds, paircheck.MaxRounds)
	}
	if ext := filepath.Ext(q.file); q.file != "" && ext != ".html" && ext != ".json" {
		return usagef("--report %s: the name must end in .html or .json", q.file)
	}
	if info, err := os.Stat(cmp.Or(filepath.Dir(q.file), ".")); q.file != "" && (err != nil || !info.IsDir()) {
		return usagef("--report %s: no such directory", q.file)
	}
	for _, a := range q.accept {
		if id, reason, _ := strings.Cut(a, "="); id == "" || strings.TrimSpace(reason) == "" {
			return usagef("--accept %s: expected a check ID and a reason, ID=REASON", a)
		}
	}
	return nil
}

func writeProfile(cmd *cobra.Command) error {
	found, err := vmm.Profile()
	if found == nil {
		return err
	}
	return errors.Join(profile.Write(cmd.OutOrStdout(), found), err)
}

func (p *app) qualify(cmd *cobra.Command, q qualifyOptions) error {
	r := qualify.New(binaryVersion(), operator(), time.Now())
	run := steps.New(r, onTerminal(cmd.ErrOrStderr()))
	cfg, about := q.config(cmd.Flags().Changed("config"))
	var err error
	if q.pair.With != "" {
		q.pair.Client, q.pair.Operator = p.client(), operator()
		err = paircheck.Qualify(cmd.Context(), q.pair, run, r) // each step has its own timeout
	} else {
		ctx, cancel := context.WithTimeout(cmd.Context(), qualifyTimeout)
		defer cancel()
		r.Add(about)
		err = hostcheck.Qualify(ctx, hostcheck.Options{Config: cfg, Witness: isWitness(cfg), Version: binaryVersion(), RunFor: q.runFor}, run, r)
	}
	if err != nil {
		return err
	}
	for _, a := range q.accept {
		if id, reason, _ := strings.Cut(a, "="); !r.Accept(id, reason) {
			fmt.Fprintf(cmd.ErrOrStderr(), "--accept %s: no such check, or it is mandatory for running guests\n", id)
		}
	}
	r.Finish(time.Now())
	return p.deliver(cmd, q, cfg, r)
}

// isWitness reports whether this member's certificate is that of a witness. Without a certificate it counts as a host.
func isWitness(cfg *config.Config) bool {
	if cfg == nil {
		return false
	}
	id, err := pki.Load(cfg.PKIDir())
	return err == nil && id.Role() == pki.RoleWitness
}

// config loads the configuration and returns the result as a check. A host can be qualified before it is configured.
func (q *qualifyOptions) config(named bool) (*config.Config, qualify.Check) {
	question := qualify.Question{ID: "config.file", Area: "Configuration", Title: "Configuration"}
	cfg, err := config.Load(q.configPath)
	switch {
	case err == nil:
		return cfg, question.Passed(fmt.Sprintf("%s, for host %s", q.configPath, cfg.Name))
	case errors.Is(err, fs.ErrNotExist) && !named:
		return nil, question.Skipped("not configured yet; using defaults")
	case errors.Is(err, fs.ErrPermission):
		return nil, question.NotDone("no permission to read "+q.configPath+"; using defaults", "Run pollux qualify as root.")
	}
	return nil, question.Failed(err.Error()+"; using defaults", "Correct it and validate it with `pollux daemon --check-config`.")
}
