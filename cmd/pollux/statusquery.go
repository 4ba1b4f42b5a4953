package main

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// statusFilter selects the guests that `pollux status` shows, and the revision for --unless.
type statusFilter struct {
	console.StatusQuery
	unless string
}

func (c *statusFilter) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&c.Guests, "guest", nil, "filter guests by name; * and ? are wildcards")
	f.StringSliceVar(&c.Hosts, "host", nil, "filter guests by the host (node) of their primary or replica, or of their current disk copy if not running")
	f.StringSliceVar(&c.States, "state", nil, "filter guests by state")
	f.StringSliceVar(&c.Tags, "tag", nil, "show only guests with all of these tags")
	f.BoolVar(&c.AtRisk, "at-risk", false, "show only guests that are down or that a single member failure would stop")
	f.IntVar(&c.Limit, "limit", 0, "maximum number of guests to show")
	f.StringVar(&c.After, "after", "", "start after this guest name, for paging")
	f.StringVar(&c.unless, "unless", "", "print only \"No changes.\" if the status still has this revision")
}

// check rejects invalid filters. whole is true if the command evaluates the whole cluster.
func (c *statusFilter) check(cmd *cobra.Command, watch, whole bool) error {
	for _, name := range []string{"guest", "host", "state", "tag"} {
		if given, _ := cmd.Flags().GetStringSlice(name); len(given) == 0 && cmd.Flags().Changed(name) {
			return usagef("--%s is empty: specify a value, or omit it to show all guests", name)
		}
	}
	if _, err := console.ParseStatusQuery(c.Values()); err != nil {
		return usagef("%v", err)
	}
	switch {
	case whole && (len(c.Values()) > 0 || c.unless != ""):
		return usagef("--check and --nagios evaluate the whole cluster: omit --unless and guest filters")
	case watch && c.unless != "":
		return usagef("--watch cannot be combined with --unless")
	}
	return nil
}

// filteredStatus returns the status, or nil if it still has the revision c.unless.
func (p *app) filteredStatus(ctx context.Context, c statusFilter) (*console.ClusterStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return p.client().StatusOf(ctx, c.StatusQuery, c.unless)
}

// showUnchanged prints that the status still has the given revision.
func (p *app) showUnchanged(w io.Writer, revision string) error {
	answer := struct {
		Revision  string `json:"revision"`
		Unchanged bool   `json:"unchanged"`
	}{revision, true}
	return p.write(w, answer, func(w io.Writer) { fmt.Fprintln(w, "No changes.") })
}

// describePage prints how many of the guests are shown, if the list is partial.
func describePage(w io.Writer, s *console.ClusterStatus) {
	page := s.Page
	if page == nil {
		return
	}
	fmt.Fprintf(w, "guests: %d shown, %d matching, %d in the cluster", len(s.Guests), page.Matching, page.Total)
	if page.Next != "" {
		fmt.Fprintf(w, "; next page: --after %s", textfmt.Shell(page.Next))
	}
	fmt.Fprintln(w)
}
