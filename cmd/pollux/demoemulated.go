package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/emulated"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/tools/emulated/hostinit"
	"github.com/pollux-ha/pollux/vmm/kvm"
)

// emulatedFlag selects whether the demo runs in an emulated host. By default it does if KVM is unavailable.
const emulatedFlag = "emulated"

// emulate reports whether the demo runs in an emulated host. If the flag is not set, why is the result of the KVM
// check.
func emulate(cmd *cobra.Command) (yes bool, why error) {
	if f := cmd.Flags().Lookup(emulatedFlag); f.Changed {
		return f.Value.String() == "true", nil
	}
	why = kvm.Check()
	// A user who only lacks permission to use KVM is better off getting it.
	return why != nil && !errors.Is(why, fs.ErrPermission), why
}

// runEmulated runs the demo with this binary in an emulated host.
func runEmulated(cmd *cobra.Command, o demo.Options, why error) error {
	binaries := map[string]string{}
	if o.Load {
		binaries["redis-benchmark"] = "redis-tools"
	}
	parts, err := emulated.Find(cmd.Context(), binaries)
	if err != nil {
		if why != nil {
			err = fmt.Errorf("%w.\nThe demo also runs without KVM, but %w", why, err)
		}
		return err
	}
	if why != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "%v.\n", why)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "The demo runs in an emulated host whose clock counts instructions: it takes several times longer than reported.")
	args := append(slices.Clone(os.Args[1:]), "--"+emulatedFlag+"=false")
	if !cmd.Flags().Changed("short") {
		args = append(args, "--short")
	}
	err = emulated.Demo{
		HostFiles: parts, Args: args, Dir: o.Dir, Keep: o.Keep,
		Out: cmd.OutOrStdout(), Errors: cmd.ErrOrStderr(),
	}.Run(cmd.Context())
	var exit *emulator.ExitError
	switch {
	case errors.As(err, &exit):
		return &exitError{code: exit.Code} // the demo has printed the error
	case cmd.Context().Err() != nil:
		return errors.New("interrupted; everything is cleaned up")
	}
	return err
}

// agentCommand returns the command that runs as an emulated host's init process.
func agentCommand() *cobra.Command {
	emulated.AgentCommand = []string{"demo", "agent"}
	return &cobra.Command{
		Use:    "agent",
		Hidden: true,
		Args:   cobra.NoArgs,
		Run:    func(*cobra.Command, []string) { hostinit.Main() },
	}
}
