package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Each command has a page, and none of its text is taken for a request of man(7).
func TestManPages(t *testing.T) {
	dir := t.TempDir()
	root := (&app{}).rootCommand()
	if err := writeManPages(root, dir); err != nil {
		t.Fatal(err)
	}
	for _, c := range leaves(root) {
		if !c.IsAvailableCommand() {
			continue
		}
		page, err := os.ReadFile(filepath.Join(dir, manName(c)+".8"))
		if err != nil {
			t.Error(err)
			continue
		}
		for _, part := range []string{".SH NAME\n", ".SH SYNOPSIS\n", ".SH DESCRIPTION\n", ".SH SEE ALSO\n"} {
			if !strings.Contains(string(page), part) {
				t.Errorf("%s has no %q", manName(c), part)
			}
		}
		checkRequests(t, manName(c), string(page))
	}
}

func TestManPageOfOddText(t *testing.T) {
	c := &cobra.Command{Use: "odd", Short: "Do \\fBthings\\fR", Long: "First.\n\n.so /etc/passwd\n\n'br\n\n  .example 'a' \\n\n\nLast.", Run: func(*cobra.Command, []string) {}}
	page := manPage(c)
	checkRequests(t, "odd", page)
	for _, want := range []string{"\n\\&.so /etc/passwd\n", "\n\\&\\(aqbr\n", "\n.nf\n  .example \\(aqa\\(aq \\en\n.fi\n", "do \\efBthings\\efR"} {
		if !strings.Contains(page, want) {
			t.Errorf("%q is not in\n%s", want, page)
		}
	}
}

func checkRequests(t *testing.T, name, page string) {
	t.Helper()
	known := map[string]bool{".TH": true, ".SH": true, ".TP": true, ".PP": true, ".B": true, ".BR": true, ".I": true, ".br": true, ".nf": true, ".fi": true}
	for line := range strings.Lines(page) {
		word, _, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		if strings.HasPrefix(line, "'") || strings.HasPrefix(line, ".") && !known[word] {
			t.Errorf("%s: a line of text is a request: %s", name, line)
		}
	}
}
