package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// labelCommand turns cmd into a command that changes a guest's tags or note. request builds the change from the
// arguments after the guest's name.
func (p *app) labelCommand(cmd *cobra.Command, request func(values []string) (console.LabelsRequest, error)) *cobra.Command {
	var o mutationFlags
	cmd.ValidArgsFunction = p.completeGuests
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q, err := request(args[1:])
		if err != nil {
			return err
		}
		q.Operator, q.DryRun = operator(), o.dryRun
		g, err := p.client().SetLabels(cmd.Context(), args[0], q)
		if err != nil {
			return err
		}
		warn(cmd, g.Warnings)
		note := g.Note
		return p.write(cmd.OutOrStdout(), g, func(w io.Writer) {
			markDryRun(w, o.dryRun)
			if len(g.Tags) == 0 && note == "" {
				fmt.Fprintf(w, "guest %s has no tags and no note\n", g.Name)
				return
			}
			fmt.Fprintf(w, "guest %s\n", g.Name)
			showLabels(w, g.Tags, note)
		})
	}
	o.flags(cmd, false)
	return p.withOutput(cmd)
}

func (p *app) guestTagCommand() *cobra.Command {
	return p.labelCommand(&cobra.Command{
		Use:   "tag NAME TAG...",
		Short: "Add tags to a guest",
		Long: fmt.Sprintf(`Tags consist of lower-case letters, digits, dots, hyphens and underscores. A guest can have up to %d tags. Use "pollux
guest list --tag" to find guests by tag.`, labels.MaxTags),
		Args: cobra.MinimumNArgs(2),
	}, func(values []string) (console.LabelsRequest, error) {
		return console.LabelsRequest{AddTags: splitTags(values)}, nil
	})
}

func (p *app) guestUntagCommand() *cobra.Command {
	return p.labelCommand(&cobra.Command{Use: "untag NAME TAG...", Short: "Remove tags from a guest", Args: cobra.MinimumNArgs(2)},
		func(values []string) (console.LabelsRequest, error) {
			return console.LabelsRequest{RemoveTags: splitTags(values)}, nil
		})
}

// splitTags also accepts comma-separated tags, like other lists.
func splitTags(values []string) []string { return strings.Split(strings.Join(values, ","), ",") }

func (p *app) guestNoteCommand() *cobra.Command {
	return p.labelCommand(&cobra.Command{
		Use:   "note NAME TEXT",
		Short: "Set a guest's note (description)",
		Long: fmt.Sprintf(`The note is a free-text comment of up to %d bytes, such as the guest's purpose and owner. It may have several lines; ""
removes it. It appears in "pollux guest show" and the event log and is visible to all users, so do not store passwords
in it.`, labels.MaxNoteBytes),
		Args: cobra.ExactArgs(2),
	}, func(values []string) (q console.LabelsRequest, err error) {
		if q.Note = &values[0]; !utf8.ValidString(values[0]) { // JSON encoding would silently change it
			err = usagef("the note is not valid UTF-8")
		}
		return q, err
	})
}

// showLabels prints a guest's tags and its note, which may contain newlines. Each line of the note is prefixed, so that
// it cannot be mistaken for other output.
func showLabels(w io.Writer, tags []string, note string) {
	if len(tags) > 0 {
		fmt.Fprintln(w, "  tags:", strings.Join(tags, ", "))
	}
	for line := range strings.Lines(note) {
		fmt.Fprintln(w, "  note:", textfmt.Text(strings.TrimSuffix(line, "\n")))
	}
}

// withTag returns the guests that have tag, or all guests if tag is empty.
func withTag(guests []console.Guest, tag string) ([]console.Guest, error) {
	if tag == "" {
		return guests, nil
	}
	if err := names.Tag(tag); err != nil {
		return nil, usagef("--tag: %w", err)
	}
	return slices.DeleteFunc(guests, func(g console.Guest) bool { return !slices.Contains(g.Tags, tag) }), nil
}
