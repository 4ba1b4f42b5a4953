package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	defaultEventLimit = 100
	// followWait is how long one request of --follow waits for new events in a single log. followPause is the pause
	// between other requests.
	followWait  = 20 * time.Second
	followPause = 500 * time.Millisecond
)

// eventsOptions are the flags of `pollux events`.
type eventsOptions struct {
	follow, all  bool
	file, to     string
	since, until string
	format       eventFormat
	query        console.HistoryQuery
}

func (p *app) eventsCommand() *cobra.Command {
	o := eventsOptions{format: eventFormat{output: &p.output}}
	q := &o.query
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show the event log of the whole cluster",
		Long: `Shows the cluster's history and audit trail, oldest first: the last 100 events, or all events with --all, --since,
--until, --to or --since-last-review. A warning names each member whose events are missing. With -o json, each event is
the original log line, including its hash.

Topics for --about:

` + topicList() + `
--since and --until accept a time (2026-01-31, "2026-01-31 09:00", 2026-01-31T09:00:00Z, today, yesterday) or an age
(90m, 12h, 30d, "2 hours ago").

A modified log line is omitted and reported on standard error, with exit code 1. An unknown kind or invalid guest name
gives exit code 2. An unknown guest or actor is only a warning, because old events may have been deleted.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.resolve(cmd.Flags().Changed("limit"), time.Now()); err != nil {
				return err
			}
			if o.to != "" {
				return p.exportEvents(cmd, &o)
			}
			if q.SinceReview {
				return p.showReview(cmd, &o)
			}
			return p.showEvents(cmd, &o)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&o.follow, "follow", "f", false, "keep printing new events, like tail -f")
	f.IntVarP(&q.Limit, "limit", "n", defaultEventLimit, "show at most this many of the newest matching events")
	f.BoolVar(&o.all, "all", false, "show all matching events")
	f.StringVar(&q.Guest, "guest", "", "filter by guest")
	f.StringSliceVar(&q.Kinds, "kind", nil, "filter by event kind; repeatable")
	f.StringVar(&q.Actor, "actor", "", "filter by actor, e.g. user:jane, root or daemon")
	f.StringVar(&q.Member, "member", "", "show only this member's log")
	f.StringVar(&q.About, "about", "", "filter by topic")
	f.StringVar(&q.Order, "order", "", "show only the events of the operation with this order_id, from all members")
	f.BoolVar(&q.SinceReview, "since-last-review", false, "show unreviewed events, exceptions first")
	f.BoolVar(&o.format.details, "details", false, "show all fields of each event (verbose)")
	f.StringVar(&o.since, "since", "", "show events from this time or age on")
	f.StringVar(&o.until, "until", "", "show events before this time or age")
	f.StringVar(&o.file, "file", "", "read and verify this log file instead of querying the daemon")
	f.StringVar(&o.to, "to", "", "export the events to this new file")
	f.VarP(&o.format, "output", "o", "output format: table, json, yaml or csv")
	must(cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions([]string{"table", "json", "yaml", "csv"}, cobra.ShellCompDirectiveNoFileComp)))
	must(cmd.RegisterFlagCompletionFunc("member", func(cmd *cobra.Command, _ []string, begin string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return p.completeMembers(cmd, nil, begin)
	}))
	var topics []cobra.Completion
	for _, t := range eventtext.Topics() {
		topics = append(topics, cobra.CompletionWithDesc(t.Name, t.About))
	}
	must(cmd.RegisterFlagCompletionFunc("about", cobra.FixedCompletions(topics, cobra.ShellCompDirectiveNoFileComp)))
	cmd.AddCommand(p.eventsReviewedCommand())
	cmd.AddCommand(p.eventsVerifyCommand(), p.eventsExportCommand(), p.eventsKeysCommand(), p.eventsSealsCommand(), p.eventsAcceptCommand())
	return cmd
}

func topicList() (text string) {
	for _, t := range eventtext.Topics() {
		text += fmt.Sprintf("  %-11s %s\n", t.Name, t.About)
	}
	return text
}

// resolve validates the flags and derives the query from them.
func (o *eventsOptions) resolve(limited bool, now time.Time) (err error) {
	q := &o.query
	switch {
	case q.Limit < 1:
		return usagef("--limit %d: must be at least 1", q.Limit)
	case o.all && limited:
		return usagef("--all and --limit are mutually exclusive")
	case o.follow && (o.to != "" || o.until != ""):
		return usagef("--follow cannot be combined with --to or --until")
	case o.file != "" && needsHistory(q):
		return usagef("--member, --about, --order and --since-last-review require the daemon: omit --file")
	case q.SinceReview && o.to == "" && (o.follow || limited || q.About != ""):
		return usagef("--since-last-review cannot be combined with --follow, --limit or --about")
	}
	if q.Since, err = parseTimeOrAge(o.since, now); err != nil {
		return usagef("--since %v", err)
	}
	if q.Until, err = parseTimeOrAge(o.until, now); err != nil {
		return usagef("--until %v", err)
	}
	if !limited && (o.all || o.to != "" || q.SinceReview || !q.Since.IsZero() || !q.Until.IsZero()) {
		q.Limit = 0
	}
	return nil
}

// agoPattern matches an age as journalctl accepts it: "2 hours ago".
var agoPattern = regexp.MustCompile(`^(\d+) ?(sec|second|min|minute|hour|day)s? ago$`)

// parseTimeOrAge parses a time, or an age relative to now. For an empty text or an age of zero it returns the zero
// time, which means no bound.
func parseTimeOrAge(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	for _, form := range []string{time.RFC3339, "2006-01-02 15:04:05", "2006-01-02 15:04", "2006-01-02"} {
		if t, err := time.ParseInLocation(form, text, now.Location()); err == nil {
			return t, nil
		}
	}
	if back, is := map[string]int{"today": 0, "yesterday": 1}[text]; is {
		return time.Date(now.Year(), now.Month(), now.Day()-back, 0, 0, 0, 0, now.Location()), nil
	}
	span := text
	if match := agoPattern.FindStringSubmatch(text); match != nil {
		span = match[1] + match[2][:1]
	}
	ago, err := parseDuration(span, 1<<16-1)
	if err != nil || ago < 0 {
		return time.Time{}, fmt.Errorf("%q: expected a time such as 2026-01-31, \"2026-01-31 09:00\", today or yesterday, or an age such as 12h or 30d", text)
	}
	if ago == 0 {
		return time.Time{}, nil
	}
	return now.Add(-ago), nil
}

// errDamaged means that lines are missing from the output.
var errDamaged = errors.New("the event log is damaged: run `pollux events verify` for details")

// showEvents writes events to standard output.
func (p *app) showEvents(cmd *cobra.Command, o *eventsOptions) error {
	ctx, out := cmd.Context(), o.format.writer(cmd.OutOrStdout())
	source, damages := p.historySource(o.file), map[string]bool{}
	damaged := func(what string) {
		if !damages[what] {
			damages[what] = true
			fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Text(what))
		}
	}
	seen, missing := console.Places{}, ""
	for {
		var failed error // error from writing the output
		o.query.After = maps.Clone(seen)
		end, err := source(ctx, o.query, func(line []byte) error {
			var e console.Event
			if failed = out(line); o.follow && failed == nil && json.Unmarshal(line, &e) == nil {
				seen[e.Host] = e.Seq
			}
			return failed
		}, damaged)
		if ctx.Err() != nil {
			return nil //nolint:nilerr // the user ended it; the resulting error is of no interest
		}
		switch {
		case failed != nil:
			return failed
		case err != nil && (!o.follow || len(seen) == 0):
			return err
		case err != nil: // the daemon may be restarting
			if !throttle.Sleep(ctx, followPause) {
				return nil
			}
			continue
		}
		warn(cmd, end.Warnings) // with --follow, only the first response has them
		before, lacks := seen, ""
		seen = end.Through()
		for _, l := range end.Logs {
			if l.Missing == "" {
				continue
			}
			if lacks += l.Name + " "; before[l.Name] > seen[l.Name] {
				seen[l.Name] = before[l.Name] // resume here when the member is back
			}
		}
		if lacks != missing {
			missing = lacks
			warn(cmd, end.Gaps())
		}
		switch {
		case o.follow:
		case len(damages) > 0 && o.file == "":
			return errDamaged
		default:
			return nil
		}
	}
}
