package main

import (
	"flag"
	"fmt"
	"html"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/yuin/goldmark/v2/extension"
	"github.com/yuin/goldmark/v2/parser"
	markdownhtml "github.com/yuin/goldmark/v2/renderer/html"
)

var update = flag.Bool("update", false, "rewrite docs/commands.md")

const regenerate = "go test ./cmd/pollux -run TestCommandsPage -update"

func TestCommandsPage(t *testing.T) {
	needSource(t)
	const path = root + "/docs/commands.md"
	want := commandsPage(helpTree(t))
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("docs/commands.md is out of date (read error: %v): run %s", err, regenerate)
	}
}

func TestMarkdownKeepsSpecialCharacters(t *testing.T) {
	const text = `<b> a|b *c* _d_ [e](f) &amp; \. ~~g~~ $A $B`
	var out strings.Builder
	source := markdownTable("Name", []helpItem{{"on|off", text}}) + markdownText(text)
	root := parser.New(parser.WithExtensions(extension.NewGFMParser())).Parse([]byte(source))
	if err := markdownhtml.New(markdownhtml.WithExtensions(extension.NewGFMHTMLRenderer())).Render(&out, []byte(source), root); err != nil {
		t.Fatal(err)
	}
	if strings.Count(out.String(), html.EscapeString(text)) != 2 || !strings.Contains(out.String(), "<code>on|off</code>") {
		t.Error(out.String())
	}
}

// helpTree is the command tree with cobra's own commands, and without defaults from the environment.
func helpTree(t *testing.T) *cobra.Command {
	t.Helper()
	for _, name := range []string{socketVariable, apiVariable, apiTokenVariable} {
		t.Setenv(name, "")
	}
	tree := (&app{}).rootCommand()
	tree.InitDefaultCompletionCmd()
	return tree
}

func commandsPage(tree *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Command reference\n\n<!-- generated from the help in cmd/pollux by: %s -->\n\n", regenerate)
	b.WriteString("This page has the same text as `pollux COMMAND --help` and the man pages.\n\n## Global flags\n\n")
	b.WriteString(markdownTable("Flag", flagItems(tree.PersistentFlags())))
	b.WriteString("## Exit codes\n\n| Code | Meaning |\n|---|---|\n")
	for _, item := range parseHelp(exitCodesHelp)[1].list {
		fmt.Fprintf(&b, "| %s | %s |\n", item.term, markdownText(item.text))
	}
	b.WriteString("\n")
	for _, g := range subcommandGroups(tree) {
		fmt.Fprintf(&b, "## %s\n\n%s", strings.TrimSuffix(g.title, ":"), markdownIndex("Command", g.commands))
		for _, top := range g.commands {
			for _, c := range slices.Insert(visibleCommands(top), 0, top) {
				markdownCommand(&b, c)
			}
		}
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func markdownCommand(b *strings.Builder, c *cobra.Command) {
	fmt.Fprintf(b, "### `%s`\n\n", c.CommandPath())
	for i, block := range parseHelp(commandHelp(c)) {
		switch {
		case block.list != nil:
			b.WriteString(markdownTable("Item", block.list))
		case block.command != "":
			b.WriteString(markdownCode(block.command))
		default:
			b.WriteString(markdownText(block.paragraph) + "\n\n")
		}
		if i == 0 && !onlyGroups(c) {
			fmt.Fprintf(b, "%s`%s`\n\n", synopsisLabel, synopsis(c)[0])
		}
	}
	for _, g := range subcommandGroups(c) {
		b.WriteString(markdownIndex(strings.TrimSuffix(g.title, ":"), g.commands))
	}
	if flags := flagItems(c.LocalFlags()); flags != nil {
		b.WriteString(markdownTable("Flag", flags))
	}
	if lines := examples[commandKey(c)]; lines != nil {
		b.WriteString(markdownCode(lines...))
	}
}

// synopsisLabel starts a line that shows a command's syntax, which cannot be typed as it stands.
const synopsisLabel = "**Usage:** "

func markdownCode(commands ...string) string {
	return "```sh" + strings.ReplaceAll("\n"+wrapCommands(commands), "\n  ", "\n") + "\n```\n\n"
}

func markdownIndex(heading string, commands []*cobra.Command) string {
	text := "| " + heading + " | Description |\n|---|---|\n"
	for _, c := range commands {
		text += fmt.Sprintf("| [`%s`](#%s) | %s |\n", c.Name(), manName(c), markdownText(c.Short))
	}
	return text + "\n"
}

func markdownTable(heading string, items []helpItem) string {
	cell := strings.NewReplacer("|", `\|`).Replace
	text := "| " + heading + " | Description |\n|---|---|\n"
	for _, item := range items {
		text += fmt.Sprintf("| `%s` | %s |\n", cell(item.term), cell(markdownText(item.text)))
	}
	return text + "\n"
}

// markdownToken matches what becomes code (quoted commands, flags and URLs) and single characters that need an escape.
var markdownToken = regexp.MustCompile("`[^`]+`" + `|"(?:pollux|virsh|qm|systemctl|make) [^"]*"|\B--[a-z][a-z-]*(?:=\w+)?|https?://[\w:/]*|\b_|_\b|[\\<>*\[\]&~$]`)

func markdownText(text string) string {
	return markdownToken.ReplaceAllStringFunc(text, func(token string) string {
		if len(token) == 1 {
			return `\` + token
		}
		return "`" + strings.Trim(token, "`\"") + "`"
	})
}
