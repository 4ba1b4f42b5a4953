package main

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/audit/eventtext"
	"github.com/pollux-ha/pollux/cluster/events/review"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const reviewTime = "2006-01-02 15:04"

// showReview prints the events that no review has covered: first the exceptions, then the other events in the same
// range of each log.
func (p *app) showReview(cmd *cobra.Command, o *eventsOptions) error {
	w, source, q := cmd.OutOrStdout(), p.historySource(""), o.query
	out, damages := o.format.writer(w), map[string]bool{}
	part := func(topic, heading string) (*console.HistoryEnd, error) {
		if o.format.isTable() {
			fmt.Fprintln(w, heading)
		}
		q.About = topic
		end, err := source(cmd.Context(), q, out, func(what string) {
			if !damages[what] {
				damages[what] = true
				fmt.Fprintln(cmd.ErrOrStderr(), "pollux:", textfmt.Text(what))
			}
		})
		if err == nil && end.Events == 0 && o.format.isTable() {
			fmt.Fprintln(w, "none")
		}
		return end, err
	}
	first, err := part(eventtext.Exceptions, "Exceptions:")
	if err != nil {
		return err
	}
	seen := first.Through()
	q.Before = console.Places{}
	for _, l := range first.Logs {
		// This hides all of a log whose exceptions are missing.
		q.Before[l.Name] = l.Through + 1
	}
	rest, err := part(eventtext.Routine, "\nOther events:")
	if err != nil {
		return err
	}
	for _, l := range rest.Logs {
		if l.Missing != "" {
			delete(seen, l.Name)
		}
	}
	gaps := first.Gaps()
	if len(gaps) == 0 {
		gaps = rest.Gaps()
	}
	warn(cmd, append(rest.Warnings, gaps...))
	since := "so far: there has been no review yet"
	if r := first.Review; r != nil {
		since = fmt.Sprintf("since the review by %s on %s", textfmt.Text(r.By), r.At.Local().Format(reviewTime))
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "\n%d exceptions and %d other events %s.\n", first.Events, rest.Events, since)
	// A filtered listing is not a review of the events that it skipped.
	if o.query.SinceReview = false; o.query.Selection() == "" && len(seen) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "After reading them, run `pollux events reviewed %s`\n", textfmt.Shell(seen.String()))
	}
	if len(damages) > 0 {
		return errDamaged
	}
	return nil
}

func (p *app) eventsReviewedCommand() *cobra.Command {
	var q console.ReviewRequest
	var next string
	cmd := &cobra.Command{
		Use:   "reviewed [THROUGH]",
		Short: "Mark events as reviewed",
		Long: `THROUGH is the log position printed by "pollux events --since-last-review". The next review starts after it. Without
THROUGH, all current events are marked as reviewed.

After the first review, an alarm is raised whenever the next one is overdue.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) > 0 {
				if q.Through, err = console.ParsePlaces(args[0]); err != nil {
					return usagef("%v", err)
				}
			}
			switch every, err := parseDuration(next, uint64(review.MaxInterval/(24*time.Hour))); {
			case next == "never":
				q.NextSeconds = -1
			case next == "":
			case err != nil || every < time.Second:
				return usagef("--next %q: expected a duration such as 7d or 12h, or never", next)
			default:
				q.NextSeconds = int64(every / time.Second)
			}
			q.Operator = operator()
			r, err := p.client().Reviewed(cmd.Context(), q)
			return p.respond(cmd, r, err, func(w io.Writer) { describeReview(w, r, q.DryRun) })
		},
	}
	cmd.Flags().StringVar(&q.Note, "note", "", "findings to record in the event log")
	cmd.Flags().StringVar(&next, "next", "", "review interval, e.g. 7d, or never (default: unchanged, initially 30d)")
	cmd.Flags().BoolVar(&q.DryRun, "dry-run", false, "validate the review without recording it")
	return p.withOutput(cmd)
}

func describeReview(w io.Writer, r *console.Review, dryRun bool) {
	through, are := console.Places{}, "are"
	for log, l := range r.Through {
		through[log] = l.Seq
	}
	if dryRun {
		are = "would be"
	}
	fmt.Fprintf(w, "the events %s reviewed through %s; ", are, textfmt.Text(through.String()))
	if due := r.Due(); !due.IsZero() {
		fmt.Fprintf(w, "the next review is due on %s\n", due.Local().Format(reviewTime))
	} else {
		fmt.Fprintln(w, "no further review is due")
	}
}
