package e2e

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// binaryVariable passes to the test in its session which binary the machines run.
const binaryVariable = "POLLUX_E2E_PROGRAM"

// sessionTime ends a session that hangs. It is twice what the longest one takes on an emulated host.
const sessionTime = 12 * time.Minute

// session runs the test again in a lab session of its own, where clusters can be set up, and takes over
// its verdict. It returns true in that second run, which does the work.
func session(t *testing.T) bool {
	t.Helper()
	if !testbed.InSession() {
		polluxBinary(t) // or skip
	}
	return sessionOfMachines(t)
}

// sessionOfMachines is session for a test without guests, which needs no KVM.
func sessionOfMachines(t *testing.T) bool {
	t.Helper()
	if testbed.InSession() {
		testbed.Binary, testbed.InitCommand = os.Getenv(binaryVariable), []string{"demo", "keeper"}
		return true
	}
	needRoot(t, "namespaces, bridges and taps")
	t.Setenv(binaryVariable, publicCopy(t))
	ctx, cancel := context.WithTimeout(t.Context(), sessionTime+time.Minute)
	defer cancel()
	var out bytes.Buffer
	args := []string{"-test.run=^" + t.Name() + "$", "-test.v", "-test.timeout=" + sessionTime.String(), fmt.Sprintf("-test.short=%t", testing.Short())}
	code, err := testbed.IsolateArgs(ctx, args, &out)
	t.Logf("\n%s", &out)
	if err != nil || code != 0 {
		t.Fatalf("the session ended with %d: %v", code, err)
	}
	adoptVerdicts(t, out.String())
	return false
}

// newStage sets up a cluster with a guest, for the time of the test.
func newStage(t *testing.T) *demo.Stage {
	t.Helper()
	return newStageWith(t, demo.Options{})
}

func newStageWith(t *testing.T, o demo.Options) *demo.Stage {
	t.Helper()
	stage, err := demo.NewStageWith(t.Context(), o, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			stage.LogDiagnostics(context.Background(), waitTimeout, t.Logf) // the emulated machine on which it ran is gone soon
		}
		if err := stage.Close(t.Failed()); err != nil {
			t.Log(err)
		}
	})
	return stage
}

// connect opens a client's connection to the guest, for as long as the test takes.
func connect(t *testing.T, stage *demo.Stage) *lincheck.Conn {
	t.Helper()
	raw, err := stage.Dial(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { raw.Close() })
	return lincheck.NewConn(boundedConn{raw})
}

// waitLimit ends a wait that may span a failover or a resync, early enough for the test to report the cluster's state.
const waitLimit = 5 * time.Minute

// boundedConn gives each request and its reply a deadline.
type boundedConn struct{ net.Conn }

func (c boundedConn) Write(b []byte) (int, error) {
	if err := c.SetDeadline(time.Now().Add(waitLimit)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
