package dataplane

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/dataplane/confine"
)

const confinedVariable = "POLLUX_TEST_CONFINED_STREAMS"

// A confined process can do all that it needs with its streams, and with link faults that an operator injects. Here a
// system call that is not on the list, or has arguments that are not, kills it.
func TestStreamsOfAConfinedProcess(t *testing.T) {
	if os.Getenv(confinedVariable) != "" {
		streamsConfined(t)
		return
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestStreamsOfAConfinedProcess$", "-test.v")
	cmd.Env = append(os.Environ(), confinedVariable+"=1")
	out, err := cmd.CombinedOutput()
	switch {
	case strings.Contains(string(out), "--- SKIP"):
		t.Skipf("needs a binary without cgo, and a kernel with seccomp filters:\n%s", out)
	case err != nil || !strings.Contains(string(out), "--- PASS"):
		t.Errorf("%v:\n%s", err, out)
	}
}

func streamsConfined(t *testing.T) {
	l := newLinkedPair(t)
	r, err := confine.Apply(confine.Options{Kill: true, Without: "the test has none", WithoutUser: "the test has none"})
	if err != nil {
		t.Fatal(err)
	}
	if gaps := r.Except([]string{ipc.OwnFiles, ipc.OwnUser}).Gaps(); gaps != "" {
		t.Skip(gaps)
	}
	l.call(0)
	for _, p := range []*process{l.near, l.far} {
		for _, f := range []ipc.LinkFault{{Link: 0, Kind: ipc.LinkCut, Seconds: 600}, {Link: ipc.AllLinks, Kind: ipc.LinkCut, Seconds: 1e-9}} {
			// Some kernels don't let a process without capabilities attach a filter.
			if err := p.links.inject(f); err != nil && !errors.Is(err, unix.EPERM) {
				t.Fatal(err)
			}
			l.call(1)
		}
		l.call(0)
	}
}
