package released

import (
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/tools/testbed"
)

const (
	polluxBinary = "../../bin/pollux"
	// emulatedVariable is set in the emulated host, where the tests run in emulatedDir.
	emulatedVariable, emulatedDir = "POLLUX_RELEASED_EMULATED", "/pollux/tests/released"
)

func rerunArgs(t *testing.T) []string {
	return []string{"-test.v", "-write-fixtures=" + *writeFixtures, "-test.run=^" + strings.ReplaceAll(t.Name(), "/", "$/^") + "$", "-test.timeout=" + flag.Lookup("test.timeout").Value.String()}
}

// inNamespaces reruns the test in its own mount, network and PID namespaces. It returns true in that second run.
func inNamespaces(t *testing.T) bool {
	if testbed.InSession() {
		return true
	}
	if _, err := os.Stat(polluxBinary); err != nil {
		t.Skip("needs bin/pollux: make build")
	}
	if os.Geteuid() != 0 {
		t.Skip("needs root: namespaces and bridges")
	}
	code, err := testbed.IsolateArgs(t.Context(), rerunArgs(t), t.Output())
	if err != nil || code != 0 {
		t.Fatalf("exit code %d: %v", code, err)
	}
	return false
}

func isEmulated() bool { return os.Getenv(emulatedVariable) != "" }

// rerunEmulated reruns the test in an emulated host that has copies of the inputs, and then calls done. The host's CPU model and TSC rate
// are the same on every machine, so a guest that was suspended in one resumes in another.
func rerunEmulated(t *testing.T, inputs []string, done func(*emulator.Machine) error) {
	t.Setenv("POLLUX_LAB_HOST", "amd")
	self, err := os.Executable()
	noError(t, err)
	files := map[string]string{emulatedDir + "/test": self}
	for _, here := range append(inputs, polluxBinary) {
		there := here
		if !filepath.IsAbs(here) {
			there = filepath.Join(emulatedDir, here)
		}
		files[there] = here
	}
	noError(t, lab.LoneCounted(t.Context(), files, t.Logf, func(m *emulator.Machine) error {
		err := m.Run(t.Context(), emulator.Command{
			Argv: append([]string{emulatedDir + "/test"}, rerunArgs(t)...), Dir: emulatedDir,
			Env: []string{emulatedVariable + "=1"}, Stdout: t.Output(), Stderr: t.Output(),
		})
		if err != nil || done == nil {
			return err
		}
		return done(m)
	}))
}
