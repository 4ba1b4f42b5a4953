package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) tasksCommand() *cobra.Command {
	var q console.TasksQuery
	cmd := &cobra.Command{
		Use:   "tasks",
		Short: "List running, scheduled and recent tasks",
		Long: `Lists operations requested by any user on any member, and long jobs that the cluster started automatically. Running
tasks come first, with their progress, then scheduled tasks, then the results of the last day. "pollux events --order
ID" shows the events of an operation.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := p.client().Tasks(cmd.Context(), q) // no timeout: a member may have to index its log first
			if err != nil {
				return err
			}
			warn(cmd, all.Warnings)
			return p.write(cmd.OutOrStdout(), all, func(w io.Writer) { taskTable(w, all, q.Open) })
		},
	}
	cmd.Flags().BoolVar(&q.Open, "open", false, "show only running and scheduled tasks")
	cmd.Flags().StringVar(&q.Guest, "guest", "", "filter by guest")
	cmd.Flags().IntVar(&q.Limit, "limit", 50, "maximum number of tasks to show")
	cmd.AddCommand(p.tasksStopCommand())
	return p.withOutput(cmd)
}

func taskTable(w io.Writer, all *console.Tasks, open bool) {
	switch {
	case len(all.Tasks) > 0:
	case open:
		fmt.Fprintln(w, "no active tasks")
		return
	default:
		fmt.Fprintln(w, "no active tasks, and none in the last day")
		return
	}
	rows := [][]string{{"ID", "WHEN", "BY", "STATE", "TASK"}}
	for _, t := range all.Tasks {
		at, state, text := "", string(t.State), t.Text
		if when := cmp.Or(t.Began, t.Ended); !when.IsZero() {
			at = when.Local().Format(time.DateTime)
		}
		if t.Percent != nil {
			state += fmt.Sprintf(", %d %%", *t.Percent)
		}
		if t.Detail != "" {
			text += ": " + t.Detail
		}
		if t.Unstoppable != "" {
			text += " (cannot be stopped)"
		}
		rows = append(rows, []string{t.ID, at, strings.TrimPrefix(t.By, "user:"), state, text})
	}
	table(w, rows)
	if all.More > 0 {
		fmt.Fprintf(w, "and %d more: raise --limit to show them\n", all.More)
	}
}

func (p *app) tasksStopCommand() *cobra.Command {
	var o mutationFlags
	cmd := &cobra.Command{
		Use:   "stop ID",
		Short: "Cancel a running or scheduled task",
		Long: `ID is from "pollux tasks". The command does not wait for the task to stop. If the task cannot be stopped, it reports why
and exits with code 9.`,
		Args: cobra.ExactArgs(1),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
			return p.completeFromDaemon(cmd, args, stoppable)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := p.client().StopTask(cmd.Context(), args[0], console.StopTaskRequest{Operator: operator(), DryRun: o.dryRun})
			return p.respond(cmd, t, err, func(w io.Writer) {
				fmt.Fprintf(w, "%stask %s is being stopped: %s\n", o.dryRunPrefix(), t.ID, t.Text)
				if t.Stop != nil {
					fmt.Fprintf(w, "Effect: %s.\n", t.Stop.Effect)
				}
			})
		},
	}
	o.flags(cmd, false)
	return p.withOutput(cmd)
}

// stoppable returns completions for the tasks that can be stopped.
func stoppable(ctx context.Context, c *console.Client) (ids []cobra.Completion, err error) {
	all, err := c.Tasks(ctx, console.TasksQuery{Open: true})
	if err != nil {
		return nil, err
	}
	for _, t := range all.Tasks {
		if t.Stop != nil {
			ids = append(ids, cobra.CompletionWithDesc(t.ID, textfmt.Text(t.Text)))
		}
	}
	return ids, nil
}
