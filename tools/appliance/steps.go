package appliance

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/appliance/installplan"
)

// Do executes a step.
func (Server) Do(ctx context.Context, s installplan.Step) error {
	if s.File != nil {
		return write(installplan.Root, *s.File)
	}
	_, err := command(ctx, s.Input, s.Command...)
	if err != nil && s.Else != nil {
		_, err = command(ctx, s.Input, s.Else...)
	}
	return err
}

// Release unmounts and closes the target's devices after a failed step.
func (Server) Release(ctx context.Context) {
	_, _ = command(ctx, "", "umount", "--recursive", installplan.Root) // it may not be mounted yet
	_, _ = command(ctx, "", "cryptsetup", "close", installplan.Volume)
	_, _ = command(ctx, "", installplan.Settle...) // udev may have the array open
	_, _ = command(ctx, "", "mdadm", "--stop", installplan.Array)
}

func write(root string, f installplan.File) error {
	path, dirMode, mode := filepath.Join(root, f.Path), os.FileMode(0o755), os.FileMode(0o644)
	if f.Secret {
		dirMode, mode = 0o700, 0o600
	}
	if err := os.MkdirAll(filepath.Dir(path), dirMode); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(f.Text), mode)
}

// command runs a command and returns its standard output.
func command(ctx context.Context, input string, argv ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		const maxStderr = 800 // bytes, so that the message and the next question fit on the screen
		return nil, fmt.Errorf("%s: %w: %s", textfmt.Shell(argv...), err, textfmt.Short(strings.TrimSpace(stderr.String()), maxStderr))
	}
	return out, nil
}
