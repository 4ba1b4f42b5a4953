package member

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// What is typed at any member reaches the guest where it runs, and so does what it answers come back, also after it has moved.
// The same holds for its screen.
func TestTypingOnAConsole(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	a, b, w := trio(t, func(m *machine) { m.cfg.Firmware = config.Firmware{Code: os.Args[0], Vars: os.Args[0]} }) // any file, for a stand-in
	s := spec()
	s.Kernel, s.Firmware, s.Screen = "", raftstate.FirmwareUEFI, true
	if _, err := a.client.Create(ctx, console.CreateRequest{Name: "g", Spec: s, Start: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("it is protected", protectedBy("a", "b"))
	at, err := w.client.GuestConsole(ctx, "g", 0)
	if err != nil || at.Next == "" {
		t.Fatal(at, err)
	}
	shown := ""
	types := func(text, want string) {
		t.Helper()
		if err := w.client.TypeOnConsole(ctx, "g", console.TypeRequest{Text: text, Operator: "jane"}); err != nil {
			t.Fatal(err)
		}
		for end := time.Now().Add(limit); !strings.HasSuffix(shown, want); {
			more, err := w.client.FollowConsole(ctx, "g", at, time.Second)
			if err != nil || time.Now().After(end) {
				t.Fatalf("%q, wanted %q: %v", shown, want, err)
			}
			shown, at = shown+more.Text, more
		}
	}
	types("ls\r", "ls\r\na$ ")
	types("é\x03", "a$ é\x03")
	usesScreen(t, a, b, w, func() {
		if _, err := a.client.Switchover(ctx, "g", console.SwitchoverRequest{}); err != nil {
			t.Fatal(err)
		}
		w.sees("it has moved", protectedBy("b", "a"))
	})
	types("id\r", "a$ é\x03id\r\nb$ ") // and nothing is missing or there twice
	if at.Host != "b" {
		t.Errorf("the text lies on %s", at.Host)
	}

	for _, m := range []*machine{a, b, w} {
		events, err := m.client.Events(ctx, 1000, "g")
		if err != nil {
			t.Fatal(err)
		}
		n := 0
		for _, e := range events {
			if e.Kind == string(audit.Operator) && e.Detail["what"] == "type on the console" {
				n++
			}
		}
		if n != 1 { // w where it was typed, a and b where it has arrived
			t.Errorf("the event log of %s has it %d times", m.cfg.Name, n)
		}
	}
	if err := w.client.TypeOnConsole(ctx, "g", console.TypeRequest{Text: strings.Repeat("x", 5000)}); !isCode(err, console.CodeRefused) {
		t.Errorf("too much at once: %v", err)
	}
	if _, err := a.client.Stop(ctx, "g", console.StopRequest{Force: true}); err != nil {
		t.Fatal(err)
	}
	a.sees("it has stopped", func(g *console.Guest) bool { return g.State == "stopped" })
	if err := w.client.TypeOnConsole(ctx, "g", console.TypeRequest{Text: "x"}); !isCode(err, console.CodeRefused) {
		t.Errorf("a guest that does not run: %v", err)
	}
	lacksScreen(t, a)
}
