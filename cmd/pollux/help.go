package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// addHelp replaces cobra's help, which does not wrap lines and ignores an unknown subcommand.
func (p *app) addHelp(root *cobra.Command) {
	root.SetHelpFunc(func(c *cobra.Command, _ []string) { p.helpErr = showHelp(c, c.Flags().Args()) })
	root.InitDefaultHelpCmd()
	help, _, err := root.Find([]string{"help"})
	must(err)
	help.Use, help.Short = "help [COMMAND | WORD...]", "Show help for a command, or search the help"
	help.Long = "If the words do not name a command, the closest commands are suggested and the exit code is 2."
	help.Run = func(_ *cobra.Command, words []string) { p.helpErr = showHelp(root, words) }
}

// showHelp prints the help of the subcommand of from that words name.
func showHelp(from *cobra.Command, words []string) error {
	c, rest, err := from.Find(words)
	if err != nil {
		return err
	}
	if len(rest) > 0 && c.HasAvailableSubCommands() {
		return withHint(usagef("%w", cobra.NoArgs(c, rest)), commandHint(c, strings.Join(rest, " "), nil))
	}
	_, err = fmt.Fprint(c.OutOrStdout(), helpPage(c))
	return err
}

func helpPage(c *cobra.Command) string {
	c.InitDefaultHelpFlag()
	var parts []string
	section := func(title, body string) {
		if body != "" {
			parts = append(parts, title+"\n"+body)
		}
	}
	for _, b := range parseHelp(commandHelp(c)) {
		parts = append(parts, b.wrapped())
	}
	section("Usage:", wrapCommands(synopsis(c)))
	for _, g := range subcommandGroups(c) {
		var items []helpItem
		for _, sub := range g.commands {
			items = append(items, helpItem{sub.Name(), sub.Short})
		}
		section(g.title, wrapList(items, g.commands[0].NamePadding()))
	}
	section("Examples:", wrapCommands(examples[commandKey(c)]))
	section("Flags:", wrapList(flagItems(c.LocalFlags()), 0))
	section("Global flags:", wrapList(flagItems(c.InheritedFlags()), 0))
	if c.HasAvailableSubCommands() {
		parts = append(parts, wrapText(fmt.Sprintf("Run \"%s COMMAND --help\" for details of a command.", c.CommandPath()), 0))
	}
	return strings.Join(parts, "\n\n") + "\n"
}

// commandKey returns a command's path without the leading "pollux".
func commandKey(c *cobra.Command) string {
	_, key, _ := strings.Cut(c.CommandPath(), " ")
	return key
}

// commandHelp returns the description of a command for help, man pages and the manual. Long does not repeat Short,
// except in cobra's own commands.
func commandHelp(c *cobra.Command) string {
	if strings.HasPrefix(commandKey(c), "completion") {
		return strings.ReplaceAll(c.Long, "#### ", "")
	}
	text := c.Short + ".\n\n" + c.Long
	if len(c.Aliases) > 0 {
		text += "\n\nAliases: " + strings.Join(c.Aliases, ", ") + "."
	}
	if others := similarCommands[commandKey(c)]; others != "" {
		text += "\n\nSimilar to: " + others + "."
	}
	return text
}

// onlyGroups reports whether a command does nothing without a subcommand.
func onlyGroups(c *cobra.Command) bool {
	own := false
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) { own = own || f.Name != "help" && f.Name != "version" })
	return c.HasAvailableSubCommands() && !own
}

func synopsis(c *cobra.Command) (lines []string) {
	if !onlyGroups(c) {
		before, after, hasProgram := strings.Cut(usage(c), " [-- ")
		if hasProgram {
			after = " [-- " + after
		}
		lines = append(lines, before+" [flags]"+after)
	}
	if c.HasAvailableSubCommands() {
		lines = append(lines, c.CommandPath()+" COMMAND")
	}
	return lines
}

type subcommandGroup struct {
	title    string
	commands []*cobra.Command
}

// addGroup adds subcommands that help lists under a title.
func addGroup(parent *cobra.Command, title string, commands ...*cobra.Command) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
	for _, c := range commands {
		c.GroupID = title
		parent.AddCommand(c)
	}
}

func subcommandGroups(c *cobra.Command) (groups []subcommandGroup) {
	rest := &cobra.Group{Title: "Commands:"}
	if len(c.Groups()) > 0 {
		rest.Title = "Other commands:"
	}
	for _, g := range append(slices.Clone(c.Groups()), rest) {
		commands := slices.DeleteFunc(slices.Clone(c.Commands()), func(sub *cobra.Command) bool { return sub.Hidden || sub.GroupID != g.ID })
		if len(commands) > 0 {
			groups = append(groups, subcommandGroup{g.Title, commands})
		}
	}
	return groups
}

// visibleCommands returns all commands below c that help lists, parents first.
func visibleCommands(c *cobra.Command) (all []*cobra.Command) {
	for _, sub := range c.Commands() {
		if !sub.Hidden {
			all = append(append(all, sub), visibleCommands(sub)...)
		}
	}
	return all
}

// valueNames replace the names of pflag's Go types.
var valueNames = map[string]string{
	"stringArray": "string", "stringSlice": "list", "strings": "list", "stringToString": "key=value", "intSlice": "list",
	"int64": "int", "uint": "int", "uint64": "int", "func": "string",
}

// flagItems describes the visible flags. Unlike pflag, it does not take a word in backquotes for the name of the value.
func flagItems(flags *pflag.FlagSet) (items []helpItem) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Hidden {
			return
		}
		item := helpItem{"--" + f.Name, f.Usage}
		if f.Shorthand != "" {
			item.term = "-" + f.Shorthand + ", " + item.term
		}
		if f.NoOptDefVal == "" {
			item.term += " " + cmp.Or(valueNames[f.Value.Type()], f.Value.Type())
		}
		if value := shownDefault(f); value != "" {
			item.text += " (default: " + value + ")"
		}
		items = append(items, item)
	})
	return items
}

// shownDefault returns a flag's default, or "" if showing it would add nothing.
func shownDefault(f *pflag.Flag) string {
	switch {
	case slices.Contains([]string{"false", "0", "[]", "0s", "default"}, f.DefValue), strings.Contains(f.Usage, "(default: "):
		return ""
	case f.Value.Type() == "duration":
		return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(f.DefValue)
	}
	return f.DefValue
}
