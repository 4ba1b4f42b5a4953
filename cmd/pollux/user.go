package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) userCommand() *cobra.Command {
	return commandGroup("user", "Manage users of the API and web console", `User accounts provide remote access, as an alternative to root's Unix socket. A user has an API token, a password for
the web console, or both. Permissions depend on the role:

  viewer         view the cluster and its guests
  auditor        as viewer, and read the event log and the user list
  operator       start, stop, move, protect and reset guests, and read the event log
  administrator  full access

The API is available on members that have an api_address configured.`,
		p.userAddCommand(), p.userRenewCommand(), p.userListCommand(), p.userRemoveCommand(),
		p.userRoleCommand(), p.userPasswordCommand(), p.userTOTPCommand(), p.userPolicyCommand(), p.userSessionsCommand(), p.userLogoutCommand())
}

func roleNames() string {
	names := make([]string, len(auth.Roles))
	for i, r := range auth.Roles {
		names[i] = string(r)
	}
	return strings.Join(names, ", ")
}

// tokenOptions holds the flags of the commands that issue a token.
type tokenOptions struct {
	expires, file string
	dryRun        bool
}

func (o *tokenOptions) flags(cmd *cobra.Command, defaultExpiry string) {
	cmd.Flags().StringVar(&o.expires, "expires", "", "token expiry: a duration (90d, 12h), the last valid day (2027-03-31), or never (default: "+defaultExpiry+")")
	cmd.Flags().StringVar(&o.file, "token-file", "", "write the token to this new file, readable only by you, instead of printing it")
	dryRunFlag(cmd.Flags(), &o.dryRun)
}

const never = "never"

// parseExpires parses --expires. It returns the zero time for "never" or an empty text.
func parseExpires(text string, now time.Time) (time.Time, error) {
	if text == "" || text == never {
		return time.Time{}, nil
	}
	if day, err := time.ParseInLocation(time.DateOnly, text, now.Location()); err == nil {
		return day.AddDate(0, 0, 1), nil
	}
	if at, err := time.Parse(time.RFC3339, text); err == nil {
		return at, nil
	}
	if life, err := parseDuration(text, maxExpiryDays); err == nil && life > 0 {
		return now.Add(life), nil
	}
	return time.Time{}, usagef("--expires %q: expected a duration such as 90d or 12h, a date such as %s, or %s", text, now.AddDate(0, 3, 0).Format(time.DateOnly), never)
}

// maxExpiryDays is the longest token lifetime that can be requested.
const maxExpiryDays = 100 * 366

// parseDuration is time.ParseDuration that also accepts a number of days up to maxDays, like 90d.
func parseDuration(text string, maxDays uint64) (time.Duration, error) {
	if days, ok := strings.CutSuffix(text, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 31)
		if err != nil || n > maxDays {
			return 0, fmt.Errorf("%q is not a number of days up to %d", days, maxDays)
		}
		return time.Duration(n) * 24 * time.Hour, nil
	}
	return time.ParseDuration(text)
}

// issueToken calls issue, and writes the token to its file or prints it. done describes the operation in the output.
func (p *app) issueToken(cmd *cobra.Command, o tokenOptions, issue func() (*console.NewUser, error), done string) error {
	var file *tokenFile
	if o.file != "" && o.file != "-" {
		var err error
		if file, err = newTokenFile(o.file); err != nil {
			return err
		}
	}
	u, err := issue()
	if file != nil && (err != nil || o.dryRun) {
		err = errors.Join(err, file.discard())
	}
	if err != nil {
		return err
	}
	if file != nil && !o.dryRun {
		if err := file.save(u.Token, cmd.OutOrStdout()); err != nil {
			return fmt.Errorf("%s %s: %w", u.Name, done, err)
		}
		u.Token = ""
	}
	return p.write(cmd.OutOrStdout(), u, func(w io.Writer) {
		until := ""
		if !u.Expires.IsZero() {
			until = ", until " + u.Expires.Local().Format(time.DateTime)
		}
		switch {
		case o.dryRun:
			fmt.Fprintf(w, "dry run: %s %s %s%s\n", u.Role, u.Name, done, until)
		case file != nil:
			fmt.Fprintf(w, "%s %s %s%s; the token is in %s\n", u.Role, u.Name, done, until, textfmt.Text(o.file))
		default:
			fmt.Fprintln(w, u.Token)
		}
	})
}

func (p *app) userAddCommand() *cobra.Command {
	var role string
	var o tokenOptions
	var w passwordOptions
	cmd := &cobra.Command{
		Use:   "add NAME --role ROLE",
		Short: "Create a user with an API token or a password",
		Long: `The token is printed once, alone on standard output, or written to --token-file, which must not exist. The cluster
stores only its hash. If it is lost, use "pollux user renew". If it is compromised, remove and recreate the user.

With --password, the user gets a password instead of a token and logs in at https://ADDRESS:PORT, the api_address of any
member.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !auth.Role(role).Valid() {
				if role == "" {
					return usagef("--role is required, one of %s", roleNames())
				}
				return usagef("--role %s: expected one of %s", role, roleNames())
			}
			expires, err := parseExpires(o.expires, time.Now())
			if err != nil {
				return err
			}
			if w.wanted() {
				return p.addWithPassword(cmd, o, w, console.AddUserRequest{Name: args[0], Role: auth.Role(role), Operator: operator(), DryRun: o.dryRun})
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			return p.issueToken(cmd, o, func() (*console.NewUser, error) {
				return p.client().AddUser(ctx, console.AddUserRequest{Name: args[0], Role: auth.Role(role), Expires: expires, Operator: operator(), DryRun: o.dryRun})
			}, "added")
		},
	}
	cmd.Flags().StringVar(&role, "role", "", "role, which sets the user's permissions: "+roleNames())
	must(cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(strings.Split(roleNames(), ", "), cobra.ShellCompDirectiveNoFileComp)))
	o.flags(cmd, "never")
	w.flags(cmd)
	return p.withOutput(cmd)
}

func (p *app) userRenewCommand() *cobra.Command {
	var overlap string
	var o tokenOptions
	cmd := &cobra.Command{
		Use:   "renew NAME",
		Short: "Rotate a user's API token",
		Long: `Prints a new token. The old token stays valid for the --overlap period, unless it expires sooner, so that clients can
switch. To revoke a compromised token, use "pollux user remove".`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			expires, err := parseExpires(o.expires, time.Now())
			if err != nil {
				return err
			}
			r := console.RenewUserRequest{Expires: expires, Never: o.expires == never, Operator: operator(), DryRun: o.dryRun}
			if overlap != "" {
				d, err := parseDuration(overlap, maxExpiryDays)
				if err != nil || d < 0 {
					return usagef("--overlap %q: expected a duration such as 3d or 12h, or 0", overlap)
				}
				if r.OverlapSeconds = d.Seconds(); d == 0 {
					r.OverlapSeconds = -1
				}
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			return p.issueToken(cmd, o, func() (*console.NewUser, error) { return p.client().RenewUser(ctx, args[0], r) }, "has a new token")
		},
	}
	cmd.Flags().StringVar(&overlap, "overlap", "", "how long the old token stays valid (default: 7d)")
	o.flags(cmd, "the old token's lifetime")
	return p.withOutput(cmd)
}

func (p *app) userListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List users",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Users(ctx)
			return p.respond(cmd, all, err, func(w io.Writer) {
				rows := [][]string{{"NAME", "ROLE", "CREATED", "EXPIRES", "LOGIN METHODS"}}
				for _, u := range all {
					rows = append(rows, []string{u.Name, string(u.Role), u.Created.Local().Format(time.DateTime), expiry(u, time.Now()), strings.Join(u.Logins, ", ")})
				}
				table(w, rows)
			})
		}),
	}
	return p.withOutput(cmd)
}

// expiry describes when a user's token expires.
func expiry(u console.User, now time.Time) string {
	if len(u.Logins) > 0 && !slices.Contains(u.Logins, console.LoginToken) {
		return "-"
	}
	text := never
	if !u.Expires.IsZero() {
		text = u.Expires.Local().Format(time.DateTime)
	}
	if !u.Expires.IsZero() && !now.Before(u.Expires) {
		text += " (expired)"
	}
	if u.FormerUntil.After(now) {
		text += ", previous token " + u.FormerUntil.Local().Format(time.DateTime)
	}
	return text
}

func (p *app) userRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NAME",
		Short: "Remove a user and revoke all tokens and sessions",
		Args:  cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			u, err := p.client().RemoveUser(ctx, args[0], console.RemoveUserRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, u, err, func(w io.Writer) {
				fmt.Fprintf(w, "%s%s %s removed\n", map[bool]string{true: "dry run: "}[isDryRun(cmd)], u.Role, u.Name)
			})
		}),
	}
	return p.withOutput(withDryRun(cmd))
}

func (p *app) userRoleCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "role NAME ROLE",
		Short: "Change a user's role",
		Long:  `The user's sessions are terminated. Tokens stay valid, with the new role.`,
		Args:  cobra.ExactArgs(2),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			if !auth.Role(args[1]).Valid() {
				return usagef("role %q: expected one of %s", args[1], roleNames())
			}
			u, err := p.client().SetRole(ctx, args[0], console.SetRoleRequest{Role: auth.Role(args[1]), Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, u, err, func(w io.Writer) {
				markDryRun(w, isDryRun(cmd))
				fmt.Fprintf(w, "%s has the role %s\n", u.Name, u.Role)
			})
		}),
	}
	return p.withOutput(withDryRun(cmd))
}
