package stonith

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"time"
)

// systemd is the service manager of this machine.
type systemd struct {
	booted  string // a directory that exists if systemd runs the machine (sd_booted(3))
	command string
}

// systemdTimeout is generous: a host that is shutting down is busy, and without the answer its guests are not moved.
const systemdTimeout = 30 * time.Second

// ShutsDown reports whether the whole machine is shutting down, or only this daemon is being stopped. It returns an
// error if that is unknown.
func ShutsDown(ctx context.Context) (bool, error) {
	return systemd{"/run/systemd/system", "systemctl"}.stops(ctx)
}

func (s systemd) stops(ctx context.Context) (bool, error) {
	if _, err := os.Stat(s.booted); err != nil {
		return false, nil // other init systems announce a shutdown by a command of their own
	}
	ctx, cancel := context.WithTimeout(ctx, systemdTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.command, "is-system-running")
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	state := strings.TrimSpace(string(out))
	var exit *exec.ExitError // systemctl fails for every state except "running"
	if state == "" || err != nil && !errors.As(err, &exit) {
		return false, errors.Join(errors.New("can't query systemd whether the host is shutting down"), err)
	}
	return state == "stopping", nil
}
