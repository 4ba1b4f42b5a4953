package main

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
)

// typeArgs runs a command line without a daemon, and returns its output and exit code.
func typeArgs(t *testing.T, argv ...string) (string, int) {
	t.Helper()
	p := &app{}
	tree := p.rootCommand()
	p.socket = filepath.Join(t.TempDir(), "nobody")
	var out strings.Builder
	tree.SetOut(&out)
	tree.SetErr(&out)
	code := p.execute(t.Context(), tree, argv)
	return out.String(), code
}

func TestHelpFits80Columns(t *testing.T) {
	tree := helpTree(t)
	for _, c := range slices.Concat(visibleCommands(tree), tree.Commands()) { // with the hidden ones
		checkHelp(t, strings.Fields(commandKey(c)))
	}
	checkHelp(t, nil)
}

func checkHelp(t *testing.T, path []string) {
	t.Helper()
	out, code := typeArgs(t, append(path, "--help")...)
	if code != exitDone || !strings.Contains(out, "\nUsage:\n  pollux "+strings.Join(path, " ")) || strings.Contains(out, "default: default") {
		t.Errorf("%s: exit code %d:\n%s", path, code, out)
	}
	for line := range strings.SplitSeq(out, "\n") {
		if utf8.RuneCountInString(line) > 80 || strings.HasSuffix(line, " ") || strings.Contains(line, "\t") {
			t.Errorf("%s: too wide, or stray white space: %q", path, line)
		}
	}
}

func TestWaysToAskForHelp(t *testing.T) {
	for typed, key := range map[string]string{
		"help": "", "guest": "guest", "--help guest": "guest", "help guest stop": "guest stop", "guest shutdown ehr -h": "guest stop",
	} {
		want, _ := typeArgs(t, strings.Fields(key+" --help")...)
		if got, code := typeArgs(t, strings.Fields(typed)...); got != want || code != exitDone {
			t.Errorf("%s: exit code %d:\n%s", typed, code, got)
		}
	}
}

func TestSummariesStartWithAVerb(t *testing.T) {
	verbs := strings.Fields(`Accept Acknowledge Add Allow Cancel Change Check Clone Configure Confirm Connect Convert Create Delete
		Disable Discard Enable Enter Exit Explain Export Forward Generate Import Inject Insert Inspect Issue Join List Manage Mark Measure
		Migrate Move Pause Plan Print Recover Release Remove Rename Renew Replace Report Reset Resize Restore Resume Revoke Rotate Run Save Schedule
		Send Serve Set Show Shut Start Stop Suspend Terminate Test Upgrade Upload Verify Write`)
	for _, c := range visibleCommands(helpTree(t)) {
		first, _, _ := strings.Cut(c.Short, " ")
		if !slices.Contains(verbs, strings.TrimSuffix(first, ",")) || strings.HasSuffix(c.Short, ".") {
			t.Errorf("%s: start with an ordinary verb and omit the period: %q", c.CommandPath(), c.Short)
		}
		if commandKey(c.Parent()) == "guest" && c.GroupID == "" {
			t.Errorf("%s is in no group", c.CommandPath())
		}
	}
}

// Every command that takes arguments has an example, and every example parses, also after wrapping.
func TestExamples(t *testing.T) {
	keys := map[string]bool{}
	for _, c := range visibleCommands(helpTree(t)) {
		key := commandKey(c)
		keys[key] = true
		lines := examples[key]
		if (c.Use != c.Name() || lines != nil) && !slices.ContainsFunc(lines, func(l string) bool { return strings.HasPrefix(l, c.CommandPath()) }) {
			t.Errorf("%s has no example", key)
		}
		for _, line := range lines {
			pasted := strings.ReplaceAll(wrapCommand(line), "\\\n", "")
			if !slices.EqualFunc(shellWords(pasted), shellWords(line), slices.Equal) {
				t.Errorf("wrapping changes %s to %s", line, pasted)
			}
			for _, s := range commandsOf(key, line, true) {
				if err := s.check(); err != nil {
					t.Errorf("%s: %v", line, err)
				}
			}
		}
	}
	for _, key := range slices.AppendSeq(slices.Collect(maps.Keys(examples)), maps.Keys(similarCommands)) {
		if !keys[key] {
			t.Errorf("no such command: %s", key)
		}
	}
}

func TestWrapping(t *testing.T) {
	url, ten := "https://"+strings.Repeat("x", 90), strings.TrimSpace(strings.Repeat("µµµµµµµ ", 10))
	term := strings.Repeat("t", maxTermWidth+1)
	for text, want := range map[string]string{
		"see " + url + " " + ten + " end":  "see\n" + url + "\n" + ten + "\nend",
		"one\ntwo":                         "one two",
		"  a  one\n     two\n  bcd  three": "  a    one two\n  bcd  three",
		"  a  one\n  " + term + "  two":    "  a  one\n  " + term + "\n     two",
		"\trun --note \"" + ten + "\" -y":  "  run \\\n    --note \"" + ten + "\" \\\n    -y",
	} {
		if blocks := parseHelp(text); len(blocks) != 1 || blocks[0].wrapped() != want {
			t.Errorf("%q: got %q, want %q", text, blocks[0].wrapped(), want)
		}
	}
}

func TestFlagHelp(t *testing.T) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.String("session", "", "see `pollux user sessions`")
	flags.DurationP("wait", "w", 10*time.Minute, "timeout")
	want := []helpItem{{"--session string", "see `pollux user sessions`"}, {"-w, --wait duration", "timeout (default: 10m)"}}
	if got := flagItems(flags); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
