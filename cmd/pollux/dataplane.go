package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/dataplane"
	"github.com/pollux-ha/pollux/internal/logging"
)

// newDataplaneCommand returns the command that the daemon starts for each copy of a guest. It exits the process itself,
// with one of the exit codes in package ipc.
func newDataplaneCommand() *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:    "dataplane --config FILE",
		Short:  "Run a guest's primary or replica (started by the host daemon)",
		Hidden: true,
		Args:   cobra.NoArgs,
		Run: func(*cobra.Command, []string) {
			code, err := dataplane.Main(path)
			if err != nil {
				fmt.Fprintln(logging.Stderr(), ipc.ExitMessagePrefix+err.Error())
				_ = logging.Stderr().Sync()
			}
			os.Exit(code)
		},
	}
	cmd.Flags().StringVar(&path, "config", "", "configuration of the process, written by the daemon")
	must(cmd.MarkFlagRequired("config"))
	return cmd
}

// newForkCommand returns the command that the daemon starts for a drill.
func newForkCommand() *cobra.Command {
	return &cobra.Command{
		Use:    ipc.ForkSubcommand,
		Short:  "Run a fork of a guest's replica (started by the host daemon)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return dataplane.Fork(cmd.InOrStdin(), cmd.OutOrStdout())
		},
	}
}

// newEventWriterCommand returns the command that a data plane starts to write its events.
func newEventWriterCommand() *cobra.Command {
	var s dataplane.RunEventWriter
	cmd := &cobra.Command{
		Use:    ipc.EventWriterSubcommand + " --log FILE --host NAME --guest NAME",
		Short:  "Write a guest's events (started by its data-plane process)",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(*cobra.Command, []string) error { return s.Run() },
	}
	f := cmd.Flags()
	f.StringVar(&s.Log, "log", "", "the event log")
	f.StringVar(&s.Host, "host", "", "this host's name")
	f.StringVar(&s.Guest, "guest", "", "the guest")
	f.StringVar(&s.Root, "root", "", "an empty directory to mount on")
	f.BoolVar(&s.Strict, "strict", false, "exit on any unexpected system call")
	for _, name := range []string{"log", "host", "guest"} {
		must(cmd.MarkFlagRequired(name))
	}
	return cmd
}

// newTPMLauncherCommand returns the command that a data plane starts if its guest has a TPM.
func newTPMLauncherCommand() *cobra.Command {
	return &cobra.Command{
		Use:    dataplane.TPMLauncherCommand + " GUEST CONFIGURATION",
		Short:  "Start swtpm for a guest (started by its data-plane process)",
		Hidden: true,
		Args:   cobra.ExactArgs(2),
		RunE:   func(_ *cobra.Command, args []string) error { return dataplane.RunTPMLauncher(args[1]) },
	}
}
