package e2e

import (
	"cmp"
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/docs"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// manualStep is a command of the manual.
type manualStep struct {
	command string
	// hosts come from a comment such as "# on a and b".
	hosts []string
	// output has the lines that the manual shows after the command.
	output []string
}

var (
	commandLine = regexp.MustCompile(`^ {4,}((?:pollux|systemctl|dd|rm|touch) .*?)(?: +# on (.+))?$`)
	// prompts matches the commands that ask for confirmation at a terminal.
	prompts = regexp.MustCompile(`^pollux (guest (stop|delete)|storage purge|encryption enable)`)
	// queries matches the commands whose output may lag behind the previous step.
	queries = regexp.MustCompile(`^pollux (guest (status|restore-points)|backup list|encryption status|storage( --|$))`)
	// figure matches what differs between runs: numbers, sizes and IDs.
	figure = regexp.MustCompile(`\b([0-9a-f]{12,}|[0-9]+(\.[0-9]+)?)\b( ([KMGT]i)?B\b)?`)
)

// manualSteps returns the commands between a heading of the manual and the next one.
func manualSteps(t *testing.T, page, heading string) (steps []manualStep) {
	t.Helper()
	text, err := fs.ReadFile(docs.Pages, page)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	fenced, afterCommand := false, false
	for line := range strings.SplitSeq(strings.ReplaceAll(section, "\\\n", ""), "\n") {
		switch m := commandLine.FindStringSubmatch(line); {
		case strings.HasPrefix(strings.TrimSpace(line), "```"):
			fenced = !fenced
		case fenced && afterCommand:
			last := &steps[len(steps)-1]
			last.output = append(last.output, line)
		case m != nil:
			steps, afterCommand = append(steps, manualStep{command: m[1], hosts: strings.Fields(strings.ReplaceAll(m[2], " and ", " "))}), true
		case line != "":
			afterCommand = false
		}
	}
	if len(steps) == 0 {
		t.Fatalf("%s has no commands under %q: %v", page, heading, err)
	}
	return steps
}

// shows reports whether the output has all these lines, apart from figures and spacing. "…" stands for the rest of a line.
func shows(output string, lines []string) bool {
	normalize := func(s string) string { return strings.Join(strings.Fields(figure.ReplaceAllString(s, "0")), " ") }
	return !slices.ContainsFunc(lines, func(line string) bool {
		return !strings.Contains(normalize(output), normalize(strings.TrimSuffix(line, "…")))
	})
}

// reader follows the manual on a cluster.
type reader struct {
	*large
	// host runs the commands that name none.
	host string
	// examples are pairs of a value in the manual and what it is here. They take precedence over the guest's name and the hosts' paths.
	examples []string
}

// localize replaces the manual's examples in a command or its output.
func (r *reader) localize(host, text string) string {
	n := r.Node(host)
	paths := []string{"ehr", demo.GuestName, "/var/lib/pollux", n.Config.StateDir, "/srv/bulk", n.Dir + "/bulk", "/root/", n.Dir + "/"}
	return strings.NewReplacer(slices.Concat(r.examples, paths)...).Replace(text)
}

// follow runs the steps, and compares their output with the manual's.
func (r *reader) follow(steps ...manualStep) {
	r.t.Helper()
	for _, step := range steps {
		var want []string
		for _, line := range step.output {
			host := r.host
			if first, _, _ := strings.Cut(strings.TrimSpace(line), " "); r.Node(first) != nil {
				host = first // a table's row about that host
			}
			want = append(want, r.localize(host, line))
		}
		if len(step.hosts) == 0 {
			step.hosts = []string{r.host}
		}
		for _, host := range step.hosts {
			out := r.run(host, step.command)
			for end := time.Now().Add(time.Minute); !shows(out, want); out = r.run(host, step.command) {
				if !queries.MatchString(step.command) || time.Now().After(end) {
					r.t.Fatalf("the manual shows other output for `%s`:\n%s", step.command, strings.Join(want, "\n"))
				}
				time.Sleep(time.Second) // the poll interval
			}
		}
	}
}

// run runs a command line in a host's shell, and logs its output.
func (r *reader) run(host, line string) string {
	r.t.Helper()
	n := r.Node(host)
	if line == "systemctl restart pollux" {
		r.must(cmp.Or(n.KillDaemon(r.t.Context()), n.Start(), r.AwaitVoters(r.t.Context())))
		return ""
	}
	if prompts.MatchString(line) && !strings.Contains(line, "--yes") {
		line += " --yes"
	}
	line = r.localize(host, line)
	out, err := n.Exec(r.t.Context(), "", "sh", "-c", `cd "$2"; socket=$1; pollux() { POLLUX_SOCKET=$socket "$0" "$@"; }; `+line, testbed.Binary, n.Config.Socket(), n.Dir)
	r.t.Logf("%s# %s\n%s", host, line, out)
	r.must(err)
	return out
}

func TestShownOutputIsCompared(t *testing.T) {
	const output = "ID            STATUS  SIZE\ndf5bfb5b6e6b  good    1.5 GiB  on a\n"
	for line, want := range map[string]bool{
		"0123456789ab good 3 B on a": true, "0123456789ab good …": true,
		"0123456789ab missing …": false, "0123456789ab good 3 B on b": false,
	} {
		if shows(output, []string{"ID STATUS SIZE", line}) != want {
			t.Errorf("%q: want %v", line, want)
		}
	}
}
