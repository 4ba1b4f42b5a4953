package main

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
)

// multiGuestCommands lists the commands that accept several guests, each with its flags that apply only to a single
// guest.
var multiGuestCommands = map[string][]string{
	"start": {"accept-loss", "accept-inconsistent", "host", "host-off"}, "stop": nil, "reboot": nil, "reset": nil, "switchover": {"restart"}, "protect": nil, "suspend": nil, "resume": {"host"},
}

// allowSeveral lets a command of the form `pollux guest VERB NAME` accept several names, or a tag. With one name the
// command behaves as before.
func (p *app) allowSeveral(cmd *cobra.Command, o *mutationFlags) {
	singleOnly, can := multiGuestCommands[cmd.Name()]
	if !can {
		return
	}
	var tag string
	cmd.Flags().StringVar(&tag, "tag", "", "select all guests with this tag instead of NAME")
	cmd.Long += "\n\nNAME can be a comma-separated list. The result is reported per guest, and one failure does not stop the others."
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case cmd.Name() == "switchover" && cmd.Flags().Changed("tag"):
			return cobra.MaximumNArgs(1)(cmd, args)
		case cmd.Name() == "switchover":
			return cobra.RangeArgs(1, 2)(cmd, args)
		case cmd.Flags().Changed("tag"):
			return cobra.MaximumNArgs(0)(cmd, args)
		}
		return cobra.MinimumNArgs(1)(cmd, args)
	}
	one := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		q := console.SeveralRequest{Order: cmd.Name(), Tag: tag, Operator: operator(), Wait: o.waitOption(), DryRun: o.dryRun}
		tagged, names := cmd.Flags().Changed("tag"), args
		if q.Order == "switchover" && (len(args) == 2 || tagged && len(args) == 1) {
			q.Host, names = args[len(args)-1], args[:len(args)-1]
		}
		if !tagged && len(names) == 1 && !strings.Contains(names[0], ",") {
			return one(cmd, args)
		}
		if tagged && tag == "" { // e.g. from an unset shell variable
			return usagef("--tag is empty")
		}
		if i := slices.IndexFunc(singleOnly, cmd.Flags().Changed); i >= 0 {
			return usagef("--%s applies to one guest at a time", singleOnly[i])
		}
		q.Guests = strings.FieldsFunc(strings.Join(names, ","), func(r rune) bool { return r == ',' })
		return p.runSeveral(cmd, q)
	}
}

func (p *app) runSeveral(cmd *cobra.Command, q console.SeveralRequest) error {
	// A flag that the command does not have yields its zero value.
	q.Force, _ = cmd.Flags().GetBool("force")
	q.Drill, _ = cmd.Flags().GetString("drill")
	timeout, _ := cmd.Flags().GetDuration("timeout")
	q.TimeoutSeconds = timeout.Seconds()
	if q.Interrupts() && !q.DryRun {
		if err := p.confirmSeveral(cmd, &q); err != nil {
			return err
		}
	}
	out, err := p.client().OrderSeveral(cmd.Context(), q)
	if err != nil {
		return err
	}
	for _, g := range out.Guests {
		for _, w := range g.Warnings {
			warn(cmd, []string{"guest " + g.Guest + ": " + w})
		}
	}
	if err := p.write(cmd.OutOrStdout(), out, func(w io.Writer) { outcomeTable(w, out, &q) }); err != nil {
		return err
	}
	if failure := out.Failure(); failure != nil {
		return failure
	}
	return nil
}

// confirmSeveral prompts once, listing all names. The request then applies only to these guests.
func (p *app) confirmSeveral(cmd *cobra.Command, q *console.SeveralRequest) error {
	q.Confirm = slices.Compact(slices.Sorted(slices.Values(q.Guests)))
	if q.Tag != "" {
		ctx, cancel := requestContext(cmd)
		defer cancel()
		guests, err := p.client().Guests(ctx)
		if err == nil {
			guests, err = withTag(guests, q.Tag)
		}
		if err != nil {
			return err
		}
		for _, g := range guests {
			q.Confirm = append(q.Confirm, g.Name)
		}
	}
	if len(q.Confirm) == 0 {
		return nil // the daemon reports that no guest matches
	}
	does := q.Order + "s"
	if q.Force {
		does = "forces off"
	}
	yes, _ := cmd.Flags().GetBool("yes")
	return confirmBy(cmd, yes, "the number of guests", strconv.Itoa(len(q.Confirm)), fmt.Sprintf("This %s these guests: %s", does, strings.Join(q.Confirm, ", ")))
}

func outcomeTable(w io.Writer, out *console.Several, q *console.SeveralRequest) {
	good, bad := "done", "failed"
	switch {
	case q.DryRun:
		good, bad = "would succeed", "would fail"
	case q.WaitSeconds < 0:
		good = "requested"
	}
	rows := [][]string{{"NAME", "OUTCOME", "DETAIL"}}
	for _, g := range out.Guests {
		switch {
		case g.Error != nil && (g.Error.Code == console.CodeTimeout || g.Error.Code == console.CodeUnknown):
			rows = append(rows, []string{g.Guest, "unknown", g.Error.Message})
		case g.Error != nil:
			rows = append(rows, []string{g.Guest, bad, g.Error.Message})
		case g.Primary != "":
			rows = append(rows, []string{g.Guest, good, g.State + " on " + g.Primary})
		default:
			rows = append(rows, []string{g.Guest, good, g.State})
		}
	}
	table(w, rows)
}
