package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
	"rsc.io/qr"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// passwordOptions selects the source of a new password. A password is never on the command line, which other users can
// see.
type passwordOptions struct {
	prompt bool
	file   string
}

func (o *passwordOptions) flags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.prompt, "password", false, "prompt for a password instead of issuing a token")
	cmd.Flags().StringVar(&o.file, "password-file", "", "read the password from the first line of this file, - for standard input")
}

func (o *passwordOptions) wanted() bool { return o.prompt || o.file != "" }

// read reads the password from the file, or prompts for it twice.
func (o *passwordOptions) read(cmd *cobra.Command, user string) (string, error) {
	if o.file != "" && (o.file != "-" || !canPrompt(cmd)) {
		text, err := readValue(cmd, o.file, "the password")
		line, _, _ := strings.Cut(text, "\n")
		if line = strings.TrimRight(line, "\r"); line != strings.TrimSpace(line) {
			warn(cmd, []string{"the password has leading or trailing white space, which must also be typed at login"})
		}
		return line, err
	}
	if !canPrompt(cmd) {
		return "", usagef("no terminal to prompt for the password: use --password-file, with - for standard input")
	}
	return o.promptTwice(cmd, user)
}

// promptSecret prompts on a terminal with echo off.
func promptSecret(terminal *os.File, out io.Writer, question string) (string, error) {
	fmt.Fprintf(out, "%s: ", question)
	b, err := term.ReadPassword(int(terminal.Fd()))
	fmt.Fprintln(out)
	return string(b), err
}

func (o *passwordOptions) promptTwice(cmd *cobra.Command, user string) (string, error) {
	var typed [2]string
	for i, question := range []string{"New password for " + textfmt.Text(user), "Retype password"} {
		var err error
		if typed[i], err = promptSecret(cmd.InOrStdin().(*os.File), cmd.ErrOrStderr(), question); err != nil {
			return "", fmt.Errorf("read the password: %w", err)
		}
	}
	if typed[0] != typed[1] {
		return "", usagef("the passwords do not match; nothing was changed")
	}
	return typed[0], nil
}

func (p *app) addWithPassword(cmd *cobra.Command, o tokenOptions, w passwordOptions, r console.AddUserRequest) (err error) {
	if o.expires != "" || o.file != "" {
		return usagef("--expires and --token-file apply to tokens, and a user with a password gets none; issue one later with `pollux user renew`")
	}
	if r.Password, err = w.read(cmd, r.Name); err != nil {
		return err
	}
	ctx, cancel := requestContext(cmd)
	defer cancel()
	u, err := p.client().AddUser(ctx, r)
	return p.respond(cmd, u, err, func(out io.Writer) {
		fmt.Fprintf(out, "%s%s %s added with a password\n", map[bool]string{true: "dry run: "}[r.DryRun], u.Role, u.Name)
	})
}

func (p *app) userPasswordCommand() *cobra.Command {
	var w passwordOptions
	cmd := &cobra.Command{
		Use:   "password NAME",
		Short: "Set or change a user's password",
		Long: `Prompts for the new password. Sessions opened with the old password are terminated. The user's token and one-time codes
are unchanged.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			password, err := w.read(cmd, args[0])
			if err != nil {
				return err
			}
			ctx, cancel := requestContext(cmd)
			defer cancel()
			u, err := p.client().SetPassword(ctx, args[0], console.SetPasswordRequest{Password: password, Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, u, err, func(out io.Writer) {
				fmt.Fprintf(out, "%s%s %s has a new password\n", map[bool]string{true: "dry run: "}[isDryRun(cmd)], u.Role, u.Name)
			})
		},
	}
	cmd.Flags().StringVar(&w.file, "password-file", "", "read the password from the first line of this file, - for standard input")
	return p.withOutput(withDryRun(cmd))
}

func (p *app) userTOTPCommand() *cobra.Command {
	var off, dryRun bool
	cmd := &cobra.Command{
		Use:   "totp NAME",
		Short: "Enable or disable two-factor authentication",
		Long: `Requires a one-time code (TOTP) in addition to the password (2FA, MFA). The secret for the authenticator app is shown
only once, as an otpauth:// URI and a QR code. Running the command again replaces the secret and invalidates the old
codes.`,
		Args: cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			c, err := p.client().SetCodes(ctx, args[0], console.SetCodesRequest{Off: off, Operator: operator(), DryRun: dryRun})
			return p.respond(cmd, c, err, func(out io.Writer) {
				switch {
				case dryRun:
					fmt.Fprintf(out, "dry run: %s will need %s\n", c.Name, map[bool]string{true: "no one-time codes", false: "one-time codes"}[off])
				case off:
					fmt.Fprintf(out, "one-time codes disabled for %s\n", c.Name)
				default:
					fmt.Fprintln(out, c.URI)
					fmt.Fprint(out, qrText(c.URI))
				}
			})
		}),
	}
	cmd.Flags().BoolVar(&off, "off", false, "disable one-time codes")
	dryRunFlag(cmd.Flags(), &dryRun)
	return p.withOutput(cmd)
}

func (p *app) userPolicyCommand() *cobra.Command {
	var require bool
	cmd := &cobra.Command{
		Use:   "policy",
		Short: "Show or set whether all local users need one-time codes",
		Long: `With --require-totp, a user without one-time codes must enable them after the next login. Tokens then work only for
the API, except those of viewers without a password, such as wall displays.`,
		Args: cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) (err error) {
			var policy *console.LoginPolicy
			if cmd.Flags().Changed("require-totp") {
				policy, err = p.client().SetLoginPolicy(ctx, console.SetLoginPolicyRequest{RequireCodes: &require, Operator: operator(), DryRun: isDryRun(cmd)})
			} else {
				policy, err = p.client().LoginPolicy(ctx)
			}
			return p.respond(cmd, policy, err, func(w io.Writer) {
				warn(cmd, policy.Warnings)
				markDryRun(w, isDryRun(cmd))
				fmt.Fprintf(w, "one-time codes are %s for local users\n", map[bool]string{true: "required", false: "optional"}[policy.RequireCodes])
			})
		}),
	}
	cmd.Flags().BoolVar(&require, "require-totp", false, "require one-time codes; --require-totp=false makes them optional")
	return p.withOutput(withDryRun(cmd))
}

// qrMargin is the quiet zone that scanners need (ISO 18004, section 9.1).
const qrMargin = 4

// qrText draws a QR code with half blocks, dark on light whatever the terminal's colours are.
func qrText(text string) string {
	c, err := qr.Encode(text, qr.M)
	if err != nil {
		return "" // too long; the text itself was printed
	}
	var b strings.Builder
	for y := -qrMargin; y < c.Size+qrMargin; y += 2 {
		b.WriteString("\x1b[30;107m")
		for x := -qrMargin; x < c.Size+qrMargin; x++ {
			b.WriteString([]string{" ", "▀", "▄", "█"}[bit(c.Black(x, y))|bit(c.Black(x, y+1))<<1])
		}
		b.WriteString("\x1b[0m\n")
	}
	return b.String()
}

func bit(set bool) int {
	if set {
		return 1
	}
	return 0
}

func (p *app) userSessionsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "sessions",
		Short: "List active login sessions",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Sessions(ctx)
			return p.respond(cmd, all, err, func(w io.Writer) { table(w, sessionRows(all)) })
		}),
	}
	return p.withOutput(cmd)
}

func sessionRows(all []console.UserSession) [][]string {
	rows := [][]string{{"USER", "SESSION", "BY", "FROM", "AT", "SINCE", "EXPIRES"}}
	for _, s := range all {
		rows = append(rows, []string{s.User, s.ID, s.Way, s.From, s.At, s.Begun.Local().Format(time.DateTime), s.Ends.Local().Format(time.DateTime)})
	}
	return rows
}

func (p *app) userLogoutCommand() *cobra.Command {
	var id string
	cmd := &cobra.Command{
		Use:   "logout NAME",
		Short: "Terminate a user's sessions",
		Args:  cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			all, err := p.client().EndSessions(ctx, args[0], console.EndSessionsRequest{Session: id, Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, all, err, func(w io.Writer) {
				if isDryRun(cmd) {
					fmt.Fprintln(w, "would terminate:")
				}
				table(w, sessionRows(all))
			})
		}),
	}
	cmd.Flags().StringVar(&id, "session", "", "terminate only the session with this ID from \"pollux user sessions\"")
	return p.withOutput(withDryRun(cmd))
}
