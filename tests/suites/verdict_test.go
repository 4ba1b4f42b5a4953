package main

import (
	"testing"
	"testing/fstest"
)

func TestOnlyTimeoutsAreRetried(t *testing.T) {
	root := fstest.MapFS{
		"a/a_test.go": {Data: []byte("t.Logf(x)\nm.must(err)\nif !session(t) {\nt.Log(x)")},
		"b/a_test.go": {Data: []byte("\n\n\nt.Errorf(x)")},
	}
	const wait, wrong = "    a_test.go:2: gave up waiting until protected\n", "    a_test.go:2: got 3, want 4\n"
	for name, c := range map[string]struct {
		output string
		want   verdict
	}{
		"a wait":                      {"    a_test.go:1: started\n" + wait + "--- FAIL: TestA\n", timedOut},
		"a wait in a session":         {"    a_test.go:3: \n    " + wait + "    a_test.go:3: the session ended with 1\n", timedOut},
		"a wait after lab steps":      {"    a_test.go:2:    3.5 s  it is started\n" + wait, timedOut},
		"a wait after a skipped test": {"skipped: vmm TestDeadGuests/panic: needs /dev/kvm\n" + wait, timedOut},
		"a panic, then a wait":        {"panic: nil map\n" + wait, failed},
		"go test -timeout":            {"panic: test timed out after 1m0s\n", timedOut},
		"a wait of the campaign":      {"3: power: FAILED: after the repair: context deadline exceeded\n", timedOut},
		"a wait of the demo":          {"  acknowledged writes lost   0\n  STOPPED EARLY: gave up waiting\n", timedOut},
		"an assertion":                {wrong, failed},
		"an assertion, then a wait":   {wrong + wait, failed},
		"a wait, then an assertion":   {wait + wrong, failed},
		"an assertion, then a hang":   {wrong + "panic: test timed out after 1m0s\n", failed},
		"a timeout that is logged":    {"    a_test.go:1: i/o timeout\n--- FAIL: TestA\n", failed},
		"two files with one name":     {"    a_test.go:4: got 3\n" + wait, failed},
		"a wait for a write":          {"    a_test.go:2: timed out waiting for all acknowledged writes\n", failed},
		"a race":                      {"WARNING: DATA RACE\n" + wait, failed},
		"a panic in a daemon's log":   {wait + "    a_test.go:1: last lines:\n        panic: nil map\n", failed},
		"a write lost by the demo":    {"  acknowledged writes lost   2\n  STOPPED EARLY: gave up waiting\n", failed},
		"a write lost in a campaign":  {"poll: i/o timeout\nFAILED: lost by the end: k1\n", failed},
		"an error in an unknown form": {"a.go:3:1: undefined: x\n", failed},
	} {
		if got := classify(root, c.output, false); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
	if got := classify(root, wrong, true); got != failed {
		t.Errorf("an assertion in a job that hangs: %s", got)
	}
}
