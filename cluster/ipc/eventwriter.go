package ipc

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// A confined process can't write to the host's event log: who holds that file can cut it off. A small process beside it,
// the event writer, does it in the guest's name. The process starts the first one before it shuts itself in; after that event writer's
// death (Status.ScribeGone) the daemon starts the next, and sends its socket along with an OrderEventWriter.

// EventWriterCommand is the hidden command of an event writer; not "dataplane": the daemon looks for that.
const EventWriterCommand = "dataplane-events"

// StartEventWriter starts an event writer for the process that cfg describes, and returns the socket that leads to it. program is the
// beginning of the command line. What the event writer says for people goes to words; nil: nowhere.
func StartEventWriter(program []string, cfg ProcessConfig, words *os.File) (*exec.Cmd, *os.File, error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, nil, fmt.Errorf("create the event socket: %w", err)
	}
	ours, theirs := os.NewFile(uintptr(fds[0]), "events"), os.NewFile(uintptr(fds[1]), "events")
	defer theirs.Close()
	cmd := exec.Command(program[0], append(program[1:len(program):len(program)],
		EventWriterCommand, "--log", cfg.EventLog, "--host", cfg.ProcessID.Host, "--guest", cfg.Guest)...)
	cmd.Args[0] = os.Args[0]
	if root := cfg.Confine.Root; root != "" {
		// Mounts of its own: the process is about to change the root of all that share its own.
		cmd.Args = append(cmd.Args, "--root", root)
		cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS}
	}
	if cfg.Confine.Strict {
		cmd.Args = append(cmd.Args, "--strict")
	}
	if words != nil {
		cmd.Stdout, cmd.Stderr = words, words
	}
	cmd.ExtraFiles = []*os.File{theirs}
	if err := cmd.Start(); err != nil {
		ours.Close()
		return nil, nil, fmt.Errorf("start the process that writes the event log: %w", err)
	}
	return cmd, ours, nil
}
