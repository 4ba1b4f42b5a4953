package ipc

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A confined process can't write to the host's event log, because a holder of that file could truncate it. A small
// helper process, the event writer, logs on the guest's behalf. The process starts the first one before it confines
// itself. If that one dies (Status.EventWriterGone), the daemon starts another and sends its socket with a
// CommandEventWriter.

// EventWriterSubcommand is the hidden subcommand that runs an event writer. It must not be "dataplane", by which the
// daemon finds data-plane processes.
const EventWriterSubcommand = "dataplane-events"

// StartEventWriter starts an event writer for the process that cfg describes, and returns a socket connected to it.
// argv is the start of the command line. The writer's stdout and stderr go to output, or are discarded if that is nil.
func StartEventWriter(argv []string, cfg ProcessConfig, output *os.File) (*exec.Cmd, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create the event socket: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "events"), os.NewFile(uintptr(fds[1]), "events")
	defer theirs.Close()
	cmd := exec.Command(argv[0], append(argv[1:len(argv):len(argv)],
		EventWriterSubcommand, "--log", cfg.EventLog, "--host", cfg.ProcessID.Host, "--guest", cfg.Guest)...)
	cmd.Args[0] = os.Args[0]
	if root := cfg.Confine.Root; root != "" {
		// It needs its own mount namespace: the process is about to change the root of everything in the current one.
		cmd.Args = append(cmd.Args, "--root", root)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	}
	if cfg.Confine.Strict {
		cmd.Args = append(cmd.Args, "--strict")
	}
	if output != nil {
		cmd.Stdout, cmd.Stderr = output, output
	}
	cmd.ExtraFiles = []*os.File{theirs}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, nil, fmt.Errorf("start the process that writes the event log: %w", err)
	}
	return cmd, ours, nil
}
