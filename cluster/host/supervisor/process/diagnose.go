package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// Diagnose asks the process to describe its VM. On error it also returns the text received so far.
func (p *Process) Diagnose(ctx context.Context, guestData bool) (string, error) {
	switch {
	case !p.Ready():
		return "", errors.New("the guest's process has not connected to the daemon")
	case !p.Supports(ipc.CommandDiagnose):
		return "", errors.New("the guest's process runs an earlier version without diagnostics: upgrade it with `pollux guest renew`")
	}
	theirs, mine, err := socketPair()
	if err != nil {
		return "", err
	}
	defer mine.Close()
	defer context.AfterFunc(ctx, func() { mine.Close() })()
	command := ipc.Command{Kind: ipc.CommandDiagnose}
	if guestData {
		command.Kind = ipc.CommandDiagnoseGuestData
	}
	p.sendWithSocket(command, theirs)
	text, err := io.ReadAll(io.LimitReader(mine, ipc.MaxDiagnosticsBytes))
	if err != nil || len(text) == 0 {
		err = fmt.Errorf("the guest's process has not responded: %w", cmp.Or(ctx.Err(), err, io.EOF))
	}
	return string(text), err
}
