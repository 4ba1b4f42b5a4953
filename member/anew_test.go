package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A daemon that is opened anew in the same program (run) talks to the guests' processes alone: nothing of the one before it is left to
// take the conversation away from it.
func TestADaemonThatIsOpenedAnewIsAlone(t *testing.T) {
	t.Parallel()
	a, _, _ := trio(t)
	if _, err := a.client.Create(t.Context(), console.CreateRequest{Name: "g", Spec: spec(), Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("protected", protectedBy("a", "b"))
	a.stop()
	a.start()
	a.catchesUp()
	for range 50 { // each answer is a moment later
		g := a.sees("protected", protectedBy("a", "b"))
		if said := detail(g, "a"); said != "" && !strings.HasSuffix(said, " 2 daemons") {
			t.Fatalf("the guest's process has seen more than the old daemon and the new one: %s", said)
		}
	}
}
