package campaign

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// Real daemons, without a guest and so without KVM: whatever happens to a machine happens, and its repair makes the cluster
// whole again, whichever machine it is.
func TestStrokesOnMachines(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: namespaces")
	}
	binary, err := filepath.Abs("../../bin/pollux")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(binary); err != nil {
		t.Skip("needs bin/pollux: make build")
	}
	if !testbed.InSession() {
		var out bytes.Buffer
		code, err := testbed.IsolateArgs(t.Context(), []string{"-test.run=^" + t.Name() + "$", "-test.v", "-test.timeout=10m"}, &out)
		t.Logf("\n%s", &out)
		if err != nil || code != 0 {
			t.Errorf("the session ended with %d: %v", code, err)
		}
		return
	}
	testbed.Binary, testbed.InitCommand = binary, []string{"demo", "keeper"}
	stage, err := demo.NewStageWith(t.Context(), demo.Options{NoGuest: true, SpareLink: true, MinTimeout: 5 * time.Minute}, t.Logf)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := stage.Close(t.Failed()); err != nil {
			t.Log(err)
		}
	})
	r := &run{stage: stage, random: rand.New(rand.NewPCG(1, 1)), options: Options{WaitTimeout: 5 * time.Minute}}
	for _, incidents := range [][]Incident{
		{{Daemon, Primary}}, {{DaemonHang, Witness}}, {{DaemonEnd, Replica}}, {{Power, Primary}}, {{Hang, Witness}}, {{Isolate, Replica}},
		{{Link, Primary}, {Power, Witness}}, {{Deaf, Replica}, {DaemonEnd, Primary}}, {{Cable, Replica}}, {{Narrow, Primary}}, {{Loss, Primary}}, {{Slow, Replica}, {Hang, Witness}},
	} {
		strokes := r.strokes(incidents, &console.Guest{Name: "none", Primary: "a", Replica: "b"})
		err := r.strike(t.Context(), strokes)
		if errors.Is(err, testbed.ErrNoImpairment) {
			t.Logf("%v: %v", incidents, err)
			err = nil
		}
		if err != nil {
			t.Errorf("%v: %v", incidents, err)
		}
		if err := r.repair(strokes); err != nil && !errors.Is(err, testbed.ErrNoImpairment) {
			t.Errorf("%v: repair: %v", incidents, err)
		}
		if err := stage.AwaitVoters(t.Context()); err != nil {
			t.Fatalf("after %v: %v", incidents, err)
		}
		t.Logf("%v", incidents)
	}
}
