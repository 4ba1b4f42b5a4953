package setup

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

// Unit is the service that runs the daemon of a host or a witness.
const Unit = "pollux.service"

// systemctlTimeout limits one systemctl command. Starting the daemon takes a second or two.
const systemctlTimeout = time.Minute

// HasUnit reports whether systemd is running and has the service.
func HasUnit(ctx context.Context) bool {
	if _, err := os.Stat("/run/systemd/system"); err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	return exec.CommandContext(ctx, "systemctl", "cat", Unit).Run() == nil
}

// StartUnit starts the daemon and enables it at boot.
func StartUnit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", "enable", "--now", Unit).CombinedOutput()
	if err != nil {
		return fmt.Errorf("start the daemon (systemctl enable --now pollux): %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}
