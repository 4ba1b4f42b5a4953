package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

func (p *app) demoCommand() *cobra.Command {
	var o demo.Options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a failover demo on this machine",
		Long: `Sets up two hosts and a witness in separate namespaces, runs a Redis server with clients in a protected guest, and cuts
the power of the primary host. Everything is cleaned up on exit; logs are kept if the run found a problem.

With --fault the demo runs unattended. It injects the fault at a random time in each round and checks all replies. The
exit code is 0 only if nothing was lost, reset, stale, duplicated, reordered or left without a reply, protection
returned after each fault, and all event logs are intact. The faults are:

  kill     kill the guest's process
  power    power off the host
  hang     pause all processes of the host, and resume them later
  link     cut the replication network
  isolate  disconnect the host from all networks
  daemon   kill only the host daemon, which must not affect guests
  memory   corrupt a page of guest memory

Run it as root, or as a user who can use /dev/kvm, /dev/net/tun and user namespaces.

Without KVM the demo uses an emulated host, which needs QEMU 10 or later, a kernel in /boot, 2 GB of memory and, for
load, redis-benchmark, but not root. Missing packages are reported. The emulated clock counts instructions, so the
figures are those of one slow core and the run takes several times longer than reported.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.Fault == "" {
				o.Rounds, o.Load = 1, true
			}
			o.Mode = o.Mode.Stored()
			if err := errors.Join(raftstate.CheckOutputMode(o.Mode), o.Validate()); err != nil {
				return &exitError{code: exitUsage, err: err}
			}
			if !testbed.InSession() {
				if yes, why := emulate(cmd); yes {
					return runEmulated(cmd, o, why)
				}
				preflight := demo.PreflightStage
				if o.Load {
					preflight = demo.Preflight
				}
				if err := preflight(); err != nil {
					return err
				}
				code, err := testbed.Isolate(cmd.Context())
				if err == nil && code != 0 {
					return &exitError{code: code} // the child session has printed the error
				}
				return err
			}
			// Machine-readable output must have standard output to itself.
			progress := cmd.OutOrStdout()
			if p.output != formatTable {
				progress = cmd.ErrOrStderr()
			}
			result, err := demo.Run(cmd.Context(), o, progress)
			// An interrupted run has not been evaluated, so it has no result to print.
			if result != nil && cmd.Context().Err() == nil {
				if err := p.write(cmd.OutOrStdout(), result, func(w io.Writer) { result.WriteText(w) }); err != nil {
					return err
				}
			}
			switch {
			case cmd.Context().Err() != nil:
				return errors.New("interrupted; everything is cleaned up")
			case err != nil:
				return err
			case !result.Good():
				return errors.New("the run failed its checks; see the result")
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVar((*string)(&o.Fault), "fault", "", "run unattended with this fault: "+demo.FaultNames())
	f.IntVar(&o.Rounds, "rounds", 1, "with --fault: number of rounds")
	f.StringVar((*string)(&o.Mode), "mode", string(raftstate.Checkpoints), "replication mode: checkpoints, lockstep or always-lockstep")
	f.StringVar((*string)(&o.During), "during", string(demo.DuringNothing), "with --fault: operation in progress during the fault: none, resync or switchover")
	f.StringVar((*string)(&o.Victim), "victim", string(demo.VictimPrimary), "with --fault: target of the fault: primary, replica or witness")
	f.DurationVar(&o.Silence, "silence", 0, "failure detection timeout (default: the daemon's)")
	f.BoolVar(&o.Twice, "twice", false, "with --fault: inject the fault twice per round")
	f.BoolVar(&o.Load, "load", false, "with --fault: also run redis-benchmark throughout")
	f.BoolVar(&o.Short, "short", false, "without --fault: run a shorter demo that stops redis-benchmark after the failover (the default in an emulated host)")
	f.Uint64Var(&o.Seed, "seed", 0, "random seed (0: choose one)")
	f.StringVar(&o.Dir, "dir", "", "parent of the demo's working directory (default: the temporary directory)")
	f.BoolVar(&o.Keep, "keep", false, "keep configuration files and logs")
	f.BoolVarP(&o.Verbose, "verbose", "v", false, "enable debug logging in the daemons")
	f.Bool(emulatedFlag, false, "use an emulated host even if KVM is available")
	cmd.AddCommand(demoInitCommand(), agentCommand())
	return p.withOutput(cmd)
}

// demoInitCommand returns the command that the testbed starts as the init process of a simulated host.
func demoInitCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:    "keeper",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := testbed.RunInit(os.Stdin, os.Stdout); err != nil {
				return fmt.Errorf("init process: %w", err)
			}
			return nil
		},
	}
	testbed.InitCommand = []string{"demo", "keeper"}
	return cmd
}
