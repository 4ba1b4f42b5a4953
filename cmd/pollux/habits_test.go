package main

import (
	"bytes"
	"strings"
	"testing"
)

// Who knows other tools, or mistypes a word, is told the command.
func TestWhatIsTypedByHabit(t *testing.T) {
	for typed, want := range map[string]string{
		"list":                                   "did you mean `pollux guest list`?",
		"guest ls":                               "did you mean `pollux guest list`?",
		"migrate ehr b":                          "did you mean `pollux guest switchover NAME`?",
		"guest strat first":                      "did you mean `pollux guest start NAME`?",
		"guest start":                            "it is `pollux guest start NAME`",
		"guest switchover first b":               "it is `pollux guest switchover NAME`",
		"guest rollback ehr":                     "did you mean `pollux guest snapshot revert NAME SNAPSHOT`?",
		"host list":                              "did you mean `pollux status`?",
		"host reboot b":                          "did you mean `pollux host maintenance on HOST`?",
		"host maintenance b":                     "did you mean `pollux host maintenance on b`, or off?",
		"logs":                                   "did you mean `pollux events`?",
		"status --json":                          "did you mean `-o json`?",
		"--version":                              "did you mean `pollux version`?",
		"guest delete first --force":             "did you mean `--yes`?",
		"events --force":                         "unknown flag: --force\n",
		"nonsense":                               "unknown command \"nonsense\" for \"pollux\"\n",
		"user add anna":                          "--role is needed, one of viewer",
		"user add anna --role king":              "--role king: give one of viewer",
		"guest create g --kernel k --disk 40G":   "--disk 40G: did you mean size=40G?",
		"guest create g --kernel k --disk red":   `"red" is unknown; known are size`,
		"guest create g --kernel k --net lan":    "--net lan: did you mean bridge=lan?",
		"guest create g --kernel k --net uso":    "bridge=NAME is needed",
		"guest create g --kernel k --disk size=": "give a size like",
	} {
		p := &program{}
		root := p.rootCommand()
		var said bytes.Buffer
		root.SetOut(&said)
		root.SetErr(&said)
		if code := p.execute(t.Context(), root, strings.Fields(typed)); code != exitUsage || !strings.Contains(said.String(), want) {
			t.Errorf("%s: exit code %d, no %q in %s", typed, code, want, &said)
		}
	}
	root := (&program{}).rootCommand()
	for at, words := range habits {
		cmd, rest, err := root.Find(strings.Fields(at)[1:])
		if err != nil || len(rest) > 0 {
			t.Errorf("there is no %s", at)
			continue
		}
		for word, path := range words {
			if found := meant(root, cmd, word); found == nil || found.CommandPath() != "pollux "+path {
				t.Errorf("%s %s: there is no %q", at, word, path)
			}
			if own, _, err := cmd.Find([]string{word}); err == nil && own != cmd {
				t.Errorf("%s %s is a command", at, word)
			}
		}
	}
}
