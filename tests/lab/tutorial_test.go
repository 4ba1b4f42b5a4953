package lab

import (
	"cmp"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// step is a command of the tutorial, on one of its hosts. Without a command, the host's power is cut.
type step struct{ machine, command, prints string }

var (
	onMachine = regexp.MustCompile(`^On machine \*([a-z])\*:$`)
	pullPlug  = regexp.MustCompile(`Pull the plug of \*([a-z])\*`)
	// redisCLI matches a command for the client host, and the output that the page documents for it.
	redisCLI = regexp.MustCompile("`(redis-cli [^`]+)`(?: prints `([^`]+)`)?")
)

// tutorial reads the steps, in their order. A command is for the machine that was named last.
func tutorial(t *testing.T) (steps []step) {
	t.Helper()
	page, err := os.ReadFile("../../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	machine := ""
	for line := range strings.Lines(strings.ReplaceAll(string(page), "10.0.0.50", guestAddress())) {
		line = strings.TrimRight(line, "\n")
		if m := onMachine.FindStringSubmatch(line); m != nil {
			machine = m[1]
		}
		if m := pullPlug.FindStringSubmatch(line); m != nil {
			steps = append(steps, step{machine: m[1]})
		}
		if command, ok := strings.CutPrefix(line, "    "); ok {
			steps = append(steps, step{machine: machine, command: command})
		}
		if m := redisCLI.FindStringSubmatch(line); m != nil {
			steps = append(steps, step{"client", m[1], m[2]})
		}
	}
	return steps
}

// The tutorial works as it stands, word for word, on three bare machines. The test does what the reader's machines do by themselves: it starts the
// daemon where systemd would, and it pastes each token where the reader does.
func TestTutorial(t *testing.T) {
	steps := tutorial(t)
	cut := slices.Index(steps, step{machine: "a"})
	if len(steps) < 12 || cut < 0 || !slices.ContainsFunc(steps[cut:], func(s step) bool { return s.prints != "" }) {
		t.Fatalf("the tutorial lacks steps, its power cut, or a read after it: %v", steps)
	}
	Need(t)
	ctx := stepTimeout(t)
	o, tokens := newOperator(ctx, t, simulated(t, "v1.2.0")), map[string]string{}
	for _, s := range steps {
		if s.command == "" {
			o.must("the plug is pulled", o.machines[s.machine].powerCut())
			continue
		}
		if s.machine == "client" {
			var out []byte
			o.until(ctx, s.command, time.Second, func() (done bool, err error) { // this test's failover takes longer than ARP waits
				out, err = o.l.Client("client").Command(ctx, strings.Fields(s.command)...).Output()
				return err == nil, err
			})
			if want := cmp.Or(s.prints, "OK"); string(out) != want+"\n" {
				t.Fatalf("%s prints %q, want %q", s.command, out, want)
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
