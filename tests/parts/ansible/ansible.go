// Package ansible runs Debian's Ansible with the collection in contrib/ansible, and has playbooks that try it.
package ansible

import (
	"embed"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts"
)

//go:embed *.yml
var playbooks embed.FS

// Controller is a machine that runs playbooks.
type Controller struct {
	t       *testing.T
	dir     string
	env     []string
	secrets []string
}

// Install installs the collection of the repository at root as the manual describes. env is added to Ansible's
// environment. No output may contain any of the secrets.
func Install(t *testing.T, root string, env []string, secrets ...string) *Controller {
	t.Helper()
	parts.Need(t, "ansible-galaxy", "ansible-playbook")
	c := &Controller{t: t, dir: t.TempDir(), secrets: secrets}
	c.env = append(env, "HOME="+c.dir, "ANSIBLE_HOME="+c.dir, "PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8", "ANSIBLE_PIPELINING=1", "ANSIBLE_NO_TARGET_SYSLOG=1",
		"ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED=1")
	collection, err := filepath.Abs(filepath.Join(root, "contrib/ansible"))
	if err == nil {
		err = os.CopyFS(c.dir, playbooks)
	}
	if err != nil {
		t.Fatal(err)
	}
	c.Run("ansible-galaxy", "collection", "install", "--offline", collection)
	return c
}

// Write makes a file beside the playbooks.
func (c *Controller) Write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// Run runs one of Ansible's commands, which must succeed, and returns all its output.
func (c *Controller) Run(command string, args ...string) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), command, args...)
	cmd.Dir, cmd.Env = c.dir, c.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s %v: %v\n%s", command, args, err, out[max(0, len(out)-4000):])
	}
	for _, secret := range c.secrets {
		if at := strings.Index(string(out), secret); at >= 0 {
			c.t.Errorf("%s %v shows a secret behind: %s", command, args, out[max(0, at-200):at])
		}
	}
	return string(out)
}

var recap = regexp.MustCompile(`(?m)^localhost +: ok=\d+ +changed=(\d+) `)

// Play runs a playbook at Ansible's highest verbosity, and expects the given number of tasks to change something.
func (c *Controller) Play(changes int, args ...string) string {
	c.t.Helper()
	out := c.Run("ansible-playbook", append([]string{"-vvvv", "--diff"}, args...)...)
	if m := recap.FindStringSubmatch(out); m == nil || m[1] != strconv.Itoa(changes) {
		c.t.Errorf("%v is to change %d things: %q", args, changes, m)
	}
	return out
}
