package lab

import (
	"context"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// step is a command of the tutorial, on one of its machines. Without a command somebody pulls the machine's plug.
type step struct{ machine, command string }

var (
	onMachine = regexp.MustCompile(`^On machine \*([a-z])\*:$`)
	pullPlug  = regexp.MustCompile(`Pull the plug of \*([a-z])\*`)
)

// tutorial reads the steps, in their order. A command is for the machine that was named last.
func tutorial(t *testing.T) (steps []step) {
	t.Helper()
	page, err := os.ReadFile("../../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	machine := ""
	for line := range strings.Lines(string(page)) {
		line = strings.TrimRight(line, "\n")
		if m := onMachine.FindStringSubmatch(line); m != nil {
			machine = m[1]
		}
		if m := pullPlug.FindStringSubmatch(line); m != nil {
			steps = append(steps, step{machine: m[1]})
		}
		if command, ok := strings.CutPrefix(line, "    "); ok {
			steps = append(steps, step{machine, command})
		}
	}
	return steps
}

// The tutorial works as it stands, word for word, on three bare machines. The test does what the reader's machines do by themselves: it starts the
// daemon where systemd would, and it pastes each token where the reader does.
func TestTutorial(t *testing.T) {
	steps := tutorial(t)
	if len(steps) < 12 || !slices.Contains(steps, step{machine: "a"}) {
		t.Fatalf("the tutorial lacks steps, or its power cut: %v", steps)
	}
	l := New(t, Options{Hosts: []HostOptions{{Name: "a"}, {Name: "b"}, {Name: "w", MemoryMiB: 512}}})
	ctx, cancel := context.WithTimeout(t.Context(), l.Long(20*time.Minute))
	defer cancel()
	for _, h := range l.Hosts() { // one after the other: three that start at once are too much for a busy machine
		if err := h.PowerOn(ctx); err != nil {
			t.Fatal(err)
		}
		// The root is in memory, which has no room for guests' disks, and the emulated disk is too slow for anything else.
		if _, err := h.Exec(ctx, "sh", "-c", "mkdir -p /data/guests /var/lib/pollux/guests && mount --bind /data/guests /var/lib/pollux/guests"); err != nil {
			t.Fatal(err)
		}
	}
	tokens := map[string]string{}
	o := newOperator(t, l)
	for _, s := range steps {
		if s.command == "" {
			if err := l.Host(s.machine).PowerCut(); err != nil {
				t.Fatal(err)
			}
			continue
		}
		out := o.types(ctx, s.machine, s.command, tokens[s.machine])
		if strings.HasPrefix(s.command, "pollux setup ") {
			maps.Copy(tokens, tokensIn(out))
			o.serve(ctx, s.machine)
		}
	}
}

// tokensIn are those that `pollux setup` has printed, by their machine.
func tokensIn(out string) map[string]string {
	tokens := make(map[string]string)
	for _, m := range regexp.MustCompile(`Next, on ([a-z]),.*\n\n(pollux1\S+)`).FindAllStringSubmatch(out, -1) {
		tokens[m[1]] = m[2]
	}
	return tokens
}
