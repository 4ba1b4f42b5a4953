package qga

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// ErrNoCopyOnly means that the agent is too old for copy-only freezes.
var ErrNoCopyOnly = errors.New("the guest agent ignores VssOption")

// SetupTimeout limits SetCopyOnly.
const SetupTimeout = 30 * time.Second

const execPoll = 50 * time.Millisecond

// SetCopyOnly makes the next freeze of a Windows guest a copy-only backup for VSS. By default the agent reports a full
// backup, which replaces SQL Server's differential base. The agent reads the value at each freeze, and its installer
// may reset it.
func SetCopyOnly(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, SetupTimeout)
	defer cancel()
	call := func(execute string, args map[string]any, into any) error {
		answer, err := command{execute: execute, args: args}.dial(ctx, path)
		if err != nil {
			return err
		}
		return json.Unmarshal(answer, into)
	}
	var info struct{ Version string }
	if err := call("guest-info", nil, &info); err != nil {
		return err
	}
	if !knowsVSSOption(info.Version) {
		return ErrNoCopyOnly
	}
	var started struct{ PID int64 }
	args := []string{"add", ipc.VSSKey, "/v", ipc.VSSOption, "/t", "REG_DWORD", "/d", fmt.Sprint(ipc.VSSCopyOnly), "/f"}
	if err := call("guest-exec", map[string]any{"path": "reg.exe", "arg": args}, &started); err != nil {
		return err
	}
	for {
		var status struct {
			Exited   bool
			ExitCode *int // absent after an exception
		}
		switch err := call("guest-exec-status", map[string]any{"pid": started.PID}, &status); {
		case err != nil:
			return err
		case status.Exited && (status.ExitCode == nil || *status.ExitCode != 0):
			return errors.New("reg.exe has failed in the guest")
		case status.Exited:
			return nil
		case !throttle.Sleep(ctx, execPoll):
			return ctx.Err()
		}
	}
}

// knowsVSSOption accepts the agent of QEMU 8.0 and later. virtio-win numbers its builds from 100 on, and 108 is the
// first that is known to qualify.
func knowsVSSOption(version string) bool {
	var major int
	_, _ = fmt.Sscanf(version, "%d", &major) // 0 if it is not a number
	return major >= 8 && major < 100 || major >= 108
}
