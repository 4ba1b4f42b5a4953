// Package parts helps the tests that run Pollux beside real servers. README.md describes how to run them.
package parts

import (
	"os"
	"os/exec"
	"testing"
)

// Variable is set by `make parts`. Without it the tests skip themselves: they take long, and start servers.
const Variable = "POLLUX_PARTS_TEST"

// Need skips the test unless it was asked for, and fails it where one of the commands that it starts is missing.
func Need(t testing.TB, commands ...string) {
	t.Helper()
	if os.Getenv(Variable) != "1" {
		t.Skipf("runs with %s=1: make parts", Variable)
	}
	for _, c := range commands {
		if _, err := exec.LookPath(c); err != nil {
			t.Fatalf("%v: run tests/setup.sh parts as root", err)
		}
	}
}
