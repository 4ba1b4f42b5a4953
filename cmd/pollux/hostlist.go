package main

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
)

func (p *app) hostListCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use:   "list",
		Short: "List cluster members (nodes): hosts and the witness",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			s, err := p.client().Status(ctx)
			if err != nil {
				return err
			}
			return p.write(cmd.OutOrStdout(), s.Members, func(w io.Writer) { memberTable(w, s.Members) })
		}),
	})
}

func memberTable(w io.Writer, members []console.Member) {
	rows := [][]string{{"NAME", "ROLE", "STATE", "VOTER", "ADDRESS", "VERSION"}}
	for _, m := range members {
		voter := map[bool]string{true: "yes", false: "no"}[m.Voter]
		switch {
		case m.Leader:
			voter = "leader"
		case m.Standby:
			voter = "standby"
		}
		rows = append(rows, []string{m.Name, m.Role, m.State, voter, m.Address, m.Version})
	}
	table(w, rows)
}
