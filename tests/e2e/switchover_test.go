package e2e

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/console"
)

// A daemon that stands still can't let its guest's copy take over: the guest is not handed to it, and is as soon as it goes on.
func TestSwitchoverToDaemonThatHangs(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStage(t)
	guest, err := stage.AwaitProtected(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	replica := stage.Node(guest.Replica)
	if err := replica.SignalDaemon(unix.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	_, refusal := stage.Node(guest.Primary).Client().Switchover(t.Context(), guest.Name, console.SwitchoverRequest{Operator: "test"})
	if err := replica.SignalDaemon(unix.SIGCONT); err != nil {
		t.Fatal(err)
	}
	var e *console.Error
	if !errors.As(refusal, &e) || e.Code != console.CodeUnavailable || !strings.Contains(e.Message, guest.Replica+" is not responding") {
		t.Errorf("the switchover: %v", refusal)
	}
	if err := stage.Switchover(t.Context()); err != nil {
		t.Fatal(err)
	}
	proveSwitchover(t, stage, guest)
}
