package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pollux-ha/pollux/console"
)

func (p *app) holdCommands() []*cobra.Command {
	hold := p.changeHoldCommand("hold", "Stop all deletion of backups, snapshots and site copies", (*console.Client).PlaceHold)
	hold.Long = `Use it at the first sign of ransomware, or as a legal hold. New restore points are still created, so watch the free
disk space. An alarm stays until "pollux backup release". Another site needs a hold of its own.`
	release := p.changeHoldCommand("release", "Release a hold", (*console.Client).ReleaseHold)
	release.Long = `Restore points that expired during the hold are then deleted, and alert receivers are notified. --all releases only
the hold that was placed with --all.`
	return []*cobra.Command{hold, release, p.withOutput(&cobra.Command{
		Use: "holds", Short: "List the holds", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := p.client().Holds(cmd.Context())
			return p.respond(cmd, all, err, func(w io.Writer) { showHolds(w, all) })
		},
	})}
}

func (p *app) changeHoldCommand(verb, short string, send func(*console.Client, context.Context, console.HoldRequest) (*console.Holds, error)) *cobra.Command {
	var r console.HoldRequest
	cmd := &cobra.Command{
		Use: verb + " [NAME]", Short: short, Args: cobra.MaximumNArgs(1), ValidArgsFunction: p.completeGuests,
		RunE: func(cmd *cobra.Command, args []string) error {
			if r.All == (len(args) == 1) {
				return usagef("specify either a guest or --all")
			}
			r.Guest, r.Operator, r.DryRun = strings.Join(args, ""), operator(), isDryRun(cmd)
			all, err := send(p.client(), cmd.Context(), r)
			if err != nil || r.DryRun {
				return p.wouldDo(cmd, all, err, verb+" the restore points of "+console.Hold{Guest: r.Guest}.Scope())
			}
			warn(cmd, all.Warnings)
			return p.write(cmd.OutOrStdout(), all, func(w io.Writer) { showHolds(w, all) })
		},
	}
	cmd.Flags().BoolVar(&r.All, "all", false, "the whole cluster, including copies received from other sites")
	cmd.Flags().StringVar(&r.Reason, "reason", "", "reason for the event log, up to 200 bytes")
	return p.withOutput(withDryRun(cmd))
}

func showHolds(w io.Writer, all *console.Holds) {
	if len(all.Holds) == 0 {
		fmt.Fprintln(w, "no restore points are on hold")
		return
	}
	rows := [][]string{{"ON HOLD", "SINCE", "BY", "REASON"}}
	for _, h := range all.Holds {
		rows = append(rows, []string{h.Scope(), minuteText(h.Since), h.By, h.Reason})
	}
	table(w, rows)
}

func lockFlag(f *pflag.FlagSet, seconds *int64) {
	f.Var(&lockTime{seconds: seconds}, "lock", "make restore points immutable for this long, e.g. 30d, or 0; no account can shorten it for existing ones")
}

// lockTime is the value of --lock.
type lockTime struct {
	seconds *int64
	text    string
}

func (l *lockTime) Type() string   { return "time" }
func (l *lockTime) String() string { return l.text }

func (l *lockTime) Set(text string) (err error) {
	if *l.seconds, l.text = 0, text; text != "0" && text != "0d" {
		*l.seconds, err = optionSeconds("lock", text)
	}
	return err
}
