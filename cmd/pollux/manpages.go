package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// manualSection is the man(1) section for administration commands.
const manualSection = "8"

// manPagesCommand returns a hidden command for packagers.
func manPagesCommand() *cobra.Command {
	return &cobra.Command{
		Use:    "man-pages DIR",
		Short:  "Write a manual page for each command",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return writeManPages(cmd.Root(), args[0])
		},
	}
}

// writeManPages writes pollux.8, pollux-guest.8 and so on. The output is reproducible for a given binary.
func writeManPages(c *cobra.Command, dir string) error {
	c.InitDefaultHelpFlag()
	path := filepath.Join(dir, manName(c)+"."+manualSection)
	if err := os.WriteFile(path, []byte(manPage(c)), 0o644); err != nil {
		return fmt.Errorf("write a manual page: %w", err)
	}
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			if err := writeManPages(sub, dir); err != nil {
				return err
			}
		}
	}
	return nil
}

func manName(c *cobra.Command) string { return strings.ReplaceAll(c.CommandPath(), " ", "-") }

// manPage returns a command's help in man(7) format.
func manPage(c *cobra.Command) string {
	var b strings.Builder
	name := manName(c)
	fmt.Fprintf(&b, ".TH %s %s \"\" \"Pollux %s\" \"Pollux\"\n", roffWord(strings.ToUpper(name)), manualSection, roffLine(binaryVersion()))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", roffLine(name), roffLine(lowerFirst(c.Short)))
	b.WriteString(".SH SYNOPSIS\n")
	for _, line := range synopsis(c) {
		fmt.Fprintf(&b, ".B %s\n.br\n", roffLine(line))
	}
	b.WriteString(".SH DESCRIPTION\n")
	roffText(&b, commandHelp(c))
	if c.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				fmt.Fprintf(&b, ".TP\n.BR %s (%s)\n%s\n", roffWord(manName(sub)), manualSection, roffLine(sub.Short))
			}
		}
	}
	manOptions(&b, "OPTIONS", c.NonInheritedFlags())
	manOptions(&b, "GLOBAL OPTIONS", c.InheritedFlags())
	if lines := examples[commandKey(c)]; lines != nil {
		b.WriteString(".SH EXAMPLES\n")
		roffCommands(&b, lines...)
	}
	if !c.HasParent() {
		b.WriteString(".SH FILES\n.TP\n.I " + defaultConfig + "\nThe configuration of the machine's daemon.\n" +
			".TP\n.I /usr/share/doc/pollux\nThe manual: installation, configuration, troubleshooting, recovery.\n")
		return b.String()
	}
	fmt.Fprintf(&b, ".SH SEE ALSO\n.BR %s (%s)\n", roffWord(manName(c.Parent())), manualSection)
	return b.String()
}

func manOptions(b *strings.Builder, title string, flags *pflag.FlagSet) {
	if !flags.HasAvailableFlags() {
		return
	}
	fmt.Fprintf(b, ".SH %s\n", title)
	roffList(b, flagItems(flags))
}

func roffText(b *strings.Builder, text string) {
	for _, block := range parseHelp(text) {
		switch {
		case block.list != nil:
			roffList(b, block.list)
		case block.command != "":
			roffCommands(b, block.command)
		default:
			fmt.Fprintf(b, ".PP\n%s\n", roffLine(block.paragraph))
		}
	}
}

func roffList(b *strings.Builder, items []helpItem) {
	for _, item := range items {
		fmt.Fprintf(b, ".TP\n\\fB%s\\fR\n%s\n", roffWord(item.term), roffLine(item.text))
	}
}

func roffCommands(b *strings.Builder, commands ...string) {
	b.WriteString(".PP\n.nf\n")
	for line := range strings.SplitSeq(wrapCommands(commands), "\n") {
		b.WriteString(roffLine(line) + "\n")
	}
	b.WriteString(".fi\n")
}

// roffLine escapes a line so that roff neither treats it as a request nor replaces ASCII characters with typographic
// ones.
func roffLine(s string) string {
	s = roffEscape.Replace(strings.ReplaceAll(s, "\n", " "))
	if strings.HasPrefix(s, ".") || strings.HasPrefix(s, "\\(aq") {
		s = `\&` + s
	}
	return s
}

// roffWord is roffLine for an argument of a request.
func roffWord(s string) string { return strings.ReplaceAll(roffLine(s), " ", "\\ ") }

var roffEscape = strings.NewReplacer(`\`, `\e`, "-", `\-`, "'", `\(aq`, "`", `\(ga`, "^", `\(ha`, "~", `\(ti`, `"`, `\(dq`)

func lowerFirst(s string) string {
	if s == "" {
		return s
	}
	return strings.ToLower(s[:1]) + s[1:]
}
