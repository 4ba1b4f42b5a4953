package main

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// explainUsageError adds a hint about what was probably meant to a usage error.
func explainUsageError(cmd *cobra.Command, err error) error {
	typed := cmd.Flags().Args()
	if len(typed) > 0 && cmd.HasAvailableSubCommands() {
		// The flags of an unknown command are unknown too, and cobra reports them first.
		err = cmp.Or(cmd.ValidateArgs(typed), err)
	}
	text := err.Error()
	if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok {
		return withHint(err, flagHint(cmd, cmp.Or(unknown.GetSpecifiedShortnames(), unknown.GetSpecifiedName())))
	}
	if strings.HasPrefix(text, "unknown command ") && len(typed) > 0 {
		return withHint(err, commandHint(cmd, typed[0], typed[1:]))
	}
	if strings.Contains(text, "arg(s), ") { // cobra's message for a wrong argument count
		return usagef("%s. Usage: `%s`", cmp.Or(askWhich(cmd), argCountError(cmd)), usage(cmd))
	}
	if invalid, ok := errors.AsType[*pflag.InvalidValueError](err); ok && invalid.GetFlag().Value.Type() == "duration" && bareNumber.MatchString(invalid.GetValue()) {
		return fmt.Errorf("%w: did you mean %ss?", err, invalid.GetValue())
	}
	return err
}

func withHint(err error, hint string) error {
	if hint == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, hint)
}

// argCountError describes which argument is missing or unexpected.
func argCountError(cmd *cobra.Command) string {
	typed := cmd.Flags().Args()
	for n := range slices.Backward(typed) {
		if cmd.Args(cmd, typed[:n]) == nil {
			return fmt.Sprintf("unexpected argument %q", strings.Join(typed[n:], " "))
		}
	}
	if wanted := strings.Fields(cmd.Use)[1:]; len(typed) < len(wanted) && wanted[len(typed)][0] != '[' {
		return wanted[len(typed)] + " is missing"
	}
	return "an argument is missing"
}

var bareNumber = regexp.MustCompile(`^[0-9.]+$`)

// commandHint suggests what to type instead of a word that is not a subcommand of cmd. It returns "" if nothing is
// close.
func commandHint(cmd *cobra.Command, word string, rest []string) string {
	key := commandKey(cmd)
	switch {
	case verbHints[word] != "" && takesGuestVerbs(cmd):
		return verbHints[word]
	// Do not suggest host-shutdown, which would act on the local host.
	case key == "host" && slices.Contains([]string{"shutdown", "poweroff", "reboot"}, word):
		return "did you mean `pollux host maintenance on HOST`?"
	case key == "status":
		return fmt.Sprintf("did you mean `pollux guest show %s`, or `pollux host show %s`?", textfmt.Shell(word), textfmt.Shell(word))
	case !cmd.HasAvailableSubCommands():
		return "this command takes no arguments"
	}
	found := suggestCommands(cmd, word, rest)
	mayBeName := len(found) == 0 || found[0].Parent() != cmd || mentionedInPassing(found[0], word)
	switch {
	case key == "host maintenance" && mayBeName && len(rest) == 0:
		return fmt.Sprintf("did you mean `pollux host maintenance on %s`, or off?", textfmt.Shell(word))
	case key == "guest snapshot" && mayBeName:
		return fmt.Sprintf("did you mean `pollux guest snapshot create %s SNAPSHOT`, or list?", textfmt.Shell(word))
	case len(found) == 0:
		return ""
	}
	var items []helpItem
	for _, c := range found {
		items = append(items, helpItem{c.CommandPath(), c.Short})
	}
	return didYouMean(usage(found[0]), items)
}

// mentionedInPassing reports whether a word is in the details of a command's help, but not in its summary.
func mentionedInPassing(c *cobra.Command, word string) bool {
	return strings.Contains(c.Long, " "+word+" ") && !strings.Contains(c.Short, word)
}

// flagHint is commandHint for an unknown flag.
func flagHint(cmd *cobra.Command, typed string) string {
	if answer := flagHints[commandKey(cmd)+" --"+typed]; answer != "" {
		return answer
	}
	if typed == "version" {
		return "did you mean `pollux version`?"
	}
	var items []helpItem
	for _, name := range suggestFlags(cmd, typed) {
		items = append(items, helpItem{"--" + name, cmd.Flag(name).Usage})
	}
	if len(items) == 0 {
		return ""
	}
	return didYouMean(items[0].term, items)
}

// didYouMean names the best match, and lists all matches with their help so that the user can choose.
func didYouMean(best string, matches []helpItem) string {
	// The lines of an error are indented later.
	return "did you mean `" + best + "`?" + strings.ReplaceAll("\n"+wrapList(matches, 0), "\n  ", "\n")
}

// nearest returns the word of which typed is a misspelling or a prefix, or "" if none is close. An edit distance of two
// counts only if the first letter matches, so that "first" does not suggest "list".
func nearest(typed string, words []string) string {
	if len(typed) > maxWordBytes {
		return ""
	}
	if slices.Contains(words, typed) {
		return typed
	}
	for distance := 1; distance <= 2 && distance < len(typed); distance++ {
		among := &cobra.Command{SuggestionsMinimumDistance: distance}
		for _, w := range words {
			if distance == 1 || strings.HasPrefix(w, typed[:1]) {
				among.AddCommand(&cobra.Command{Use: w, Run: func(*cobra.Command, []string) {}})
			}
		}
		if near := among.SuggestionsFor(typed); len(near) > 0 {
			return near[0]
		}
	}
	return ""
}

// withKnownNames adds to an error about an unknown guest or member the name that was probably meant, or those that exist.
func (p *app) withKnownNames(cmd *cobra.Command, err error) error {
	e, is := errors.AsType[*console.Error](err)
	if !is || e.UnknownGuest == "" && e.UnknownMember == "" {
		return err
	}
	name, complete := e.UnknownGuest, p.completeGuests
	if name == "" {
		name, complete = e.UnknownMember, p.completeMembers
	}
	names := completionNames(cmd, complete)
	if len(names) == 0 || slices.Contains(names, name) {
		return err
	}
	if near := nearest(name, names); near != "" {
		return fmt.Errorf("%w: did you mean %s?", err, near)
	}
	return fmt.Errorf("%w; known: %s", err, textfmt.Some(names, maxNamesShown))
}

// completionNames returns the names that shell completion would offer.
func completionNames(cmd *cobra.Command, complete cobra.CompletionFunc) []string {
	names, _ := complete(cmd, nil, "")
	for i, n := range names {
		n, _, _ = strings.Cut(n, "\t") // a description follows
		names[i] = textfmt.Text(n)
	}
	return names
}

// maxNamesShown limits the names listed in an error message.
const maxNamesShown = 8

// askWhich returns a message that asks for a command's missing name and lists the existing names. It returns "" if a
// name was given or none exist.
func askWhich(cmd *cobra.Command) string {
	if cmd.ValidArgsFunction == nil || cmd.Flags().NArg() > 0 {
		return ""
	}
	names := completionNames(cmd, cmd.ValidArgsFunction)
	if len(names) == 0 {
		return ""
	}
	what := "one"
	if cmd.Parent().Name() == "guest" || !cmd.Parent().HasParent() {
		what = "guest"
	}
	return fmt.Sprintf("which %s? %s", what, textfmt.Some(names, maxNamesShown))
}

// usage returns a command's synopsis without its flags.
func usage(cmd *cobra.Command) string {
	return cmd.CommandPath() + strings.TrimPrefix(cmd.Use, cmd.Name())
}
