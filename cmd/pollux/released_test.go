package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Every command and flag that scripts may use goes on to be there: testdata/commands.txt has a line for each, "pollux COMMAND" or
// "pollux COMMAND --flag -f TYPE "DEFAULT"". Lines are added to it, never changed. Each release has such a list in tests/surface.
func TestCommandsStay(t *testing.T) {
	files, err := filepath.Glob("../../tests/surface/testdata/*/commands.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no release has a list of commands: %v", err)
	}
	for _, file := range append(files, "testdata/commands.txt") {
		t.Run(filepath.Base(filepath.Dir(file)), func(t *testing.T) { commandsStay(t, file) })
	}
}

func commandsStay(t *testing.T, file string) {
	list, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	commands := map[string]*cobra.Command{}
	var walk func(parent string, c *cobra.Command)
	walk = func(parent string, c *cobra.Command) {
		for _, name := range append([]string{c.Name()}, c.Aliases...) {
			commands[parent+name] = c
			for _, sub := range c.Commands() {
				walk(parent+name+" ", sub)
			}
		}
	}
	walk("", (&app{}).rootCommand())
	for line := range strings.Lines(string(list)) {
		line = strings.TrimSpace(line)
		name, rest, isFlag := strings.Cut(line, " --")
		c := commands[name]
		if c == nil {
			t.Errorf("%s is gone", name)
			continue
		}
		if !isFlag {
			continue
		}
		fields := strings.Fields(rest)
		f := c.Flag(fields[0])
		switch {
		case f == nil:
			t.Errorf("%s --%s is gone", name, fields[0])
		case strings.HasPrefix(fields[1], "-") && "-"+f.Shorthand != fields[1]:
			t.Errorf("%s --%s was %s, too", name, fields[0], fields[1])
		case strings.Contains(rest, ` bool "`) && f.NoOptDefVal == "":
			t.Errorf("%s --%s needs a value now", name, fields[0])
		case !takes(f, line[strings.Index(line, `"`)+1:len(line)-1]):
			t.Errorf("%s: does not take its former default any more", line)
		}
	}
}

// takes reports whether a flag still takes a value. Lists are written in brackets, which is not a form that users type.
// Nor is "as described", a placeholder in the help of guest import.
func takes(f *pflag.Flag, value string) bool {
	return value == "" || value == "as described" || strings.HasPrefix(value, "[") || f.Value.Set(value) == nil
}
