package member

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A daemon that is reopened in the same process (run) is the only one that talks to the guests' processes: nothing of
// the previous daemon is left to take over its connections.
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
	for range 50 { // each answer is from a later point in time
		g := a.sees("protected", protectedBy("a", "b"))
		if gotDetail := detail(g, "a"); gotDetail != "" && !strings.HasSuffix(gotDetail, " 2 daemons") {
			t.Fatalf("the guest's process has seen more than the old daemon and the new one: %s", gotDetail)
		}
	}
}
