package loads

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// clients run at the clients' place, in a directory of theirs.
type clients struct {
	lab *testbed.Lab
	dir string
}

// run runs a command to completion and returns its output. env is added to its environment.
func (c clients) run(ctx context.Context, env []string, argv ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), env...)
	var captured bytes.Buffer
	cmd.Stdout, cmd.Stderr = &captured, &captured
	err := c.lab.StartClient(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", filepath.Base(argv[0]), err, bytes.TrimSpace(captured.Bytes()))
	}
	return captured.Bytes(), nil
}

// emptyDir makes a directory of theirs anew.
func (c clients) emptyDir(name string) (string, error) {
	dir := filepath.Join(c.dir, name)
	return dir, errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o755))
}
