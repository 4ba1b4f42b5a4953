package main

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// completionTimeout limits how long the shell waits for completions.
const completionTimeout = time.Second

// completeFromDaemon fetches completions for a command's only argument from the daemon. It ignores errors.
func (p *app) completeFromDaemon(cmd *cobra.Command, args []string, fetch func(context.Context, *console.Client) ([]cobra.Completion, error)) ([]cobra.Completion, cobra.ShellCompDirective) {
	const none = cobra.ShellCompDirectiveNoFileComp
	if len(args) > 0 || p.apiToken == "-" || p.connect(cmd) != nil {
		return nil, none
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	all, err := fetch(ctx, p.client())
	if err != nil {
		return nil, none
	}
	return all, none
}

// completeNames adds completion to the commands that take a member or user name, unless they have their own.
func (p *app) completeNames(root *cobra.Command) {
	for path, complete := range map[string]cobra.CompletionFunc{
		"fence test": p.completeHosts, "host maintenance on": p.completeHosts, "host maintenance off": p.completeHosts,
		"member remove": p.completeMembers, "member revoke": p.completeMembers, "member replace": p.completeHosts, "member reset": p.completeHosts,
		"user renew": p.completeUsers, "user remove": p.completeUsers,
	} {
		c, _, err := root.Find(strings.Fields(path))
		must(err)
		if c.ValidArgsFunction == nil {
			c.ValidArgsFunction = complete
		}
	}
}

func (p *app) completeUsers(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeFromDaemon(cmd, args, func(ctx context.Context, c *console.Client) (all []cobra.Completion, err error) {
		users, err := c.Users(ctx)
		for _, u := range users {
			all = append(all, cobra.CompletionWithDesc(u.Name, string(u.Role)))
		}
		return all, err
	})
}

func (p *app) completeGuests(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeFromDaemon(cmd, args, func(ctx context.Context, c *console.Client) (all []cobra.Completion, err error) {
		guests, err := c.Guests(ctx)
		for _, g := range guests {
			all = append(all, cobra.CompletionWithDesc(g.Name, g.State))
		}
		return all, err
	})
}

func (p *app) completeMembers(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeRole("")(cmd, args, "")
}

func (p *app) completeHosts(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeRole("host")(cmd, args, "")
}

func (p *app) completeRole(role string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		return p.completeFromDaemon(cmd, args, func(ctx context.Context, c *console.Client) (all []cobra.Completion, err error) {
			s, err := c.Status(ctx)
			if err != nil {
				return nil, err
			}
			for _, m := range s.Members {
				if role == "" || m.Role == role {
					all = append(all, cobra.CompletionWithDesc(m.Name, m.Role))
				}
			}
			return all, nil
		})
	}
}

// completeAlarms completes alarm IDs.
func (p *app) completeAlarms(cmd *cobra.Command, _ []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
	return p.completeFromDaemon(cmd, nil, func(ctx context.Context, c *console.Client) (all []cobra.Completion, err error) {
		alarms, err := c.Alarms(ctx)
		for _, a := range alarms {
			all = append(all, cobra.CompletionWithDesc(a.ID, textfmt.Text(a.Text)))
		}
		return all, err
	})
}
