package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) alertCommand() *cobra.Command {
	return commandGroup("alert", "Manage alert receivers", `Alert receivers get notifications of alarms by email, webhook, syslog or SNMP. A heartbeat lets a monitoring system
detect that Pollux itself is down. A collector receives the event logs of all members.

One member sends the alerts. If it fails or cannot reach a receiver, another member sends them.`,
		p.alertAddCommand(), p.alertListCommand(), p.alertTestCommand(), p.alertRemoveCommand())
}

// alertOptions holds the flags that all kinds of receivers share.
type alertOptions struct {
	r              console.AddReceiverRequest
	severities     []string
	after, remind  string
	secret, ca     string // file paths
	certificate    string // file path
	key            string // file path
	secretRequired bool
	kept           bool // the settings were initialized from an existing receiver
}

func (p *app) alertAddCommand() *cobra.Command {
	return commandGroup("add", "Add an alert receiver", "",
		p.alertEmailCommand(), p.alertWebhookCommand(), p.alertSyslogCommand(), p.alertSNMPCommand(), p.alertHeartbeatCommand(), p.alertCollectorCommand())
}

// receiverCommand turns cmd into a command that adds a receiver. complete, if not nil, reads the flags specific to its
// kind.
func (p *app) receiverCommand(kind alert.Kind, o *alertOptions, cmd *cobra.Command, complete func(*cobra.Command) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.r.Name, o.r.Kind, o.r.Operator = args[0], kind, operator()
		if err := p.keepReceiver(cmd, o); err != nil {
			return err
		}
		if complete != nil {
			if err := complete(cmd); err != nil {
				return err
			}
		}
		if err := o.read(cmd); err != nil {
			return err
		}
		ctx, cancel := requestContext(cmd)
		defer cancel()
		added, err := p.client().AddReceiver(ctx, o.r)
		if err != nil {
			return err
		}
		warn(cmd, added.Warnings)
		return p.write(cmd.OutOrStdout(), added, func(w io.Writer) {
			at := hoursOf(added)
			if at != "" {
				at = " (" + at + ")"
			}
			gets := "receives alerts"
			if kind == alert.Collector {
				gets = "receives the events of all members"
			}
			if o.r.DryRun {
				fmt.Fprintf(w, "dry run: %s %s %s%s\n", added.Kind, added.Name, gets, at)
				return
			}
			fmt.Fprintf(w, "%s %s now %s%s; check delivery with `pollux alert test %s`\n", added.Kind, added.Name, gets, at, textfmt.Shell(added.Name))
			warnIfUnencrypted(w, added)
		})
	}
	f := cmd.Flags()
	if (&alert.Settings{Kind: kind}).TakesAlarms() {
		f.StringSliceVar(&o.severities, "severity", nil, "send only alarms of this severity: act or careful (default: both)")
		f.StringSliceVar(&o.r.Guests, "guest", nil, "limit guest alarms to this guest; repeatable")
		f.StringVar(&o.after, "after", "", "send only alarms that stay unacknowledged this long, e.g. 15m")
		f.StringVar(&o.remind, "remind", "", "reminder interval for unacknowledged alarms, or never (default: 1h for people, never for programs)")
		f.StringArrayVar(&o.r.Hours, "hours", nil, `send only during these hours, e.g. "mon-fri 08:00-18:00"; repeatable`)
		f.StringVar(&o.r.Zone, "zone", "", "time zone for --hours and for times in messages, e.g. Europe/Berlin (default: local)")
		must(cmd.RegisterFlagCompletionFunc("severity", cobra.FixedCompletions([]string{string(alarms.Critical), string(alarms.Warning)}, cobra.ShellCompDirectiveNoFileComp)))
	}
	if kind == alert.Email || kind == alert.Syslog {
		f.BoolVar(&o.r.Heads, "heads", false, "also send the heads of the sealed logs from each member daily")
	}
	if kind != alert.SNMP {
		f.StringVar(&o.ca, "ca", "", "PEM file with CA certificates for verifying the receiver (default: the sending member's trust store)")
		f.StringVar(&o.certificate, "certificate", "", "PEM file with a client certificate; requires --key-file")
		f.StringVar(&o.key, "key-file", "", "PEM file with the private key for --certificate")
	}
	f.BoolVar(&o.r.Replace, "replace", false, "change the existing receiver of this name; omitted settings stay")
	resetFlag(f)
	f.BoolVar(&o.r.KeepSecrets, "keep-secrets", false, "with --replace and --reset: keep passwords and URLs that are not specified")
	dryRunFlag(f, &o.r.DryRun)
	return p.withOutput(cmd)
}

// keepReceiver keeps the omitted settings and secrets of the receiver that --replace changes.
func (p *app) keepReceiver(cmd *cobra.Command, o *alertOptions) error {
	if !o.r.Replace {
		return nil
	}
	old, err := findNamed(cmd.Context(), p.client().Receivers, func(r console.Receiver) bool { return r.Name == o.r.Name && r.Kind == o.r.Kind })
	if old != nil {
		o.kept = keepOmitted(cmd, &o.r.Settings, new(old.KeptWith(o.r.Format)))
		o.r.KeepSecrets = o.r.KeepSecrets || o.kept
		o.r.Revision, o.r.Reset = basedOn(old.Revision)
	}
	return err
}

// hoursOf describes the hours in which a receiver is notified, or returns "" if it always is.
func hoursOf(r *console.Receiver) string {
	if len(r.Hours) == 0 {
		return ""
	}
	return fmt.Sprintf("%s, time zone %s", strings.Join(r.Hours, " and "), cmp.Or(r.Zone, "UTC"))
}

// warnIfUnencrypted prints a warning if messages to a receiver cross the network in plain HTTP.
func warnIfUnencrypted(w io.Writer, r *console.Receiver) {
	if u, err := url.Parse(r.Site); err == nil && u.Scheme == "http" && !alert.IsLoopback(u.Hostname()) {
		fmt.Fprintf(w, "traffic to %s is not encrypted, including the URL: use https://\n", r.Name)
	}
}

// read parses the duration flags and loads the files that the flags name.
func (o *alertOptions) read(cmd *cobra.Command) error {
	if o.r.KeepSecrets && !o.r.Replace {
		return usagef("--keep-secrets requires --replace")
	}
	given := cmd.Flags().Changed
	if given("severity") {
		o.r.Severities = nil
	}
	for _, s := range o.severities {
		o.r.Severities = append(o.r.Severities, alarms.Severity(s))
	}
	for _, t := range []struct {
		flag, text string
		to         *int
	}{{"after", o.after, &o.r.AfterSeconds}, {"remind", o.remind, &o.r.RemindSeconds}} {
		switch {
		case !given(t.flag):
		case t.text == "":
			*t.to = 0
		case t.text == never && t.flag == "remind":
			*t.to = -1
		default:
			d, err := parseDuration(t.text, 7)
			if err != nil || d < time.Second {
				return usagef("--%s %q: expected a duration such as 15m or 2h", t.flag, t.text)
			}
			*t.to = int(d.Seconds())
		}
	}
	if o.r.TakesAlarms() && o.r.Zone == "" && (!o.kept || given("zone")) {
		switch zone := alert.LocalZone(); zone {
		case "":
			if len(o.r.Hours) > 0 {
				return usagef("--hours requires --zone, e.g. Europe/Berlin: the local time zone has no name")
			}
		case "UTC": // the default
		default:
			o.r.Zone = zone
		}
	}
	for _, f := range []struct {
		flag, path, what string
		to               *string
	}{{"ca", o.ca, "the certificates", &o.r.CA}, {"certificate", o.certificate, "the certificate", &o.r.Certificate}, {"key-file", o.key, "the certificate's key", &o.r.Key}} {
		if given(f.flag) {
			*f.to = ""
		}
		if f.path == "" {
			continue
		}
		b, err := readInput(cmd, f.path, f.what)
		if err != nil {
			return err
		}
		*f.to = string(b)
	}
	if o.secret != "" {
		s, err := readValue(cmd, o.secret, "the secret")
		if err != nil {
			return err
		}
		if o.r.Secret = strings.TrimSpace(s); o.r.Secret == "" {
			return usagef("the secret is empty")
		}
	} else if o.secretRequired && !o.r.KeepSecrets {
		return usagef("--password-file is required: a file with the password, or - for standard input")
	}
	return nil
}

func (p *app) alertEmailCommand() *cobra.Command {
	o := &alertOptions{}
	cmd := &cobra.Command{
		Use:   "email NAME --to ADDRESS --server HOST",
		Short: "Send alerts by email",
		Long: `Each address gets a separate email that lists all changes since the previous one.

For SMTP servers that do not accept passwords, such as Microsoft 365, use --token-url (OAuth 2.0 client credentials).`,
	}
	var clientSecret string
	f := cmd.Flags()
	f.StringSliceVar(&o.r.To, "to", nil, "recipient address; repeatable")
	f.StringVar(&o.r.From, "from", "", "sender address (default: --user if it is an address, otherwise the first --to)")
	f.StringVar(&o.r.Server, "server", "", "SMTP server, HOST or HOST:PORT (default port: 587; 465 with --security tls; 25 with none)")
	f.StringVar(&o.r.Security, "security", "", "encryption: starttls, tls or none (default: starttls)")
	f.StringVar(&o.r.User, "user", "", "SMTP user name; requires --password-file or --token-url")
	f.StringVar(&o.secret, "password-file", "", "file with the user's password, - for standard input")
	f.StringVar(&o.r.TokenURL, "token-url", "", "OAuth 2.0 token endpoint, used instead of a password")
	f.StringVar(&o.r.ClientID, "client-id", "", "with --token-url: client ID of the application")
	f.StringVar(&clientSecret, "client-secret-file", "", "with --token-url: file with the client secret, - for standard input")
	f.StringVar(&o.r.Scope, "scope", "", "with --token-url: scope to request (automatic for Microsoft 365)")
	return p.receiverCommand(alert.Email, o, cmd, func(cmd *cobra.Command) error {
		o.secretRequired = o.r.User != "" && o.r.TokenURL == ""
		if clientSecret == "" {
			return nil
		}
		text, err := readValue(cmd, clientSecret, "the client secret")
		o.r.ClientSecret = strings.TrimSpace(text)
		return err
	})
}

// urlFlag adds --url and --url-file. The URL may be a secret, and other users can see a command line.
func urlFlag(cmd *cobra.Command, address, file *string) {
	cmd.Flags().StringVar(address, "url", "", "destination URL; use --url-file if the URL is secret")
	cmd.Flags().StringVar(file, "url-file", "", "file with the URL, - for standard input")
}

func readURL(cmd *cobra.Command, o *alertOptions, file string) error {
	if o.r.KeepSecrets && o.r.URL == "" && file == "" {
		return nil
	}
	if (o.r.URL == "") == (file == "") {
		return usagef("specify either --url or --url-file")
	}
	if file == "" {
		return nil
	}
	if file == "-" && o.secret == "-" {
		return usagef("standard input can supply the URL or the secret, not both")
	}
	text, err := readValue(cmd, file, "the URL")
	o.r.URL = strings.TrimSpace(text)
	return err
}

func (p *app) alertWebhookCommand() *cobra.Command {
	o := &alertOptions{}
	var file, template string
	cmd := &cobra.Command{
		Use:   "webhook NAME --url URL",
		Short: "Send alerts to a webhook or chat",
		Long: `Alerts are sent as HTTP POST requests. The json format is for programs and sends each alarm immediately. The other
formats are for people and batch alarms. The slack format also works with Mattermost, Rocket.Chat and Google Chat, and
text works with ntfy.`,
	}
	urlFlag(cmd, &o.r.URL, &file)
	f := cmd.Flags()
	f.StringVar(&o.r.Format, "format", "", "message format: json, slack, teams, discord or text (default: json)")
	f.StringVar(&template, "template", "", "file with a template for the request body, instead of --format")
	f.StringVar(&o.secret, "secret-file", "", "file with the Authorization header or a bearer token, - for standard input")
	must(cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(alert.Formats[:len(alert.Formats)-1], cobra.ShellCompDirectiveNoFileComp)))
	return p.receiverCommand(alert.Webhook, o, cmd, func(cmd *cobra.Command) error {
		if template != "" {
			if cmd.Flags().Changed("format") {
				return usagef("specify either --format or --template")
			}
			text, err := readValue(cmd, template, "the template")
			if err != nil {
				return err
			}
			o.r.Format, o.r.Template = alert.Template, text
		}
		return readURL(cmd, o, file)
	})
}

func (p *app) alertSyslogCommand() *cobra.Command {
	o := &alertOptions{}
	cmd := &cobra.Command{
		Use:   "syslog NAME --server HOST",
		Short: "Send alerts to a syslog server",
		Long:  `One RFC 5424 message is sent when an alarm is raised and one when it clears.`,
	}
	cmd.Flags().StringVar(&o.r.Server, "server", "", "syslog server, HOST or HOST:PORT (default port: 6514; 514 without TLS)")
	cmd.Flags().StringVar(&o.r.Security, "security", "", "transport: tls, tcp or udp; udp cannot detect lost messages (default: tls)")
	return p.receiverCommand(alert.Syslog, o, cmd, nil)
}

func (p *app) alertSNMPCommand() *cobra.Command {
	o := &alertOptions{secretRequired: true}
	var privacy string
	cmd := &cobra.Command{
		Use:   "snmp NAME --server HOST --user USER --password-file FILE",
		Short: "Send alerts to an SNMP manager",
		Long: `One SNMPv3 notification is sent when an alarm is raised and one when it clears. The MIB is contrib/snmp/POLLUX-MIB.txt.
Notifications are informs, which the manager acknowledges. Use --unconfirmed if it accepts only traps.`,
	}
	f := cmd.Flags()
	f.StringVar(&o.r.Server, "server", "", "SNMP manager, HOST or HOST:PORT (default port: 162)")
	f.StringVar(&o.r.User, "user", "", "SNMPv3 user")
	f.StringVar(&o.secret, "password-file", "", "file with the user's authentication passphrase, - for standard input")
	f.StringVar(&privacy, "privacy-file", "", "file with the user's privacy passphrase (default: the authentication passphrase)")
	f.StringVar(&o.r.Authentication, "authentication", "", "authentication protocol: sha, sha256 or sha512 (default: sha256)")
	f.StringVar(&o.r.Encryption, "encryption", "", "privacy protocol: aes or none (default: aes)")
	f.BoolVar(&o.r.Unconfirmed, "unconfirmed", false, "send traps instead of informs; lost traps are not detected")
	return p.receiverCommand(alert.SNMP, o, cmd, func(*cobra.Command) error {
		if privacy == "" {
			return nil
		}
		text, err := readValue(cmd, privacy, "the privacy passphrase")
		o.r.Privacy = strings.TrimSpace(text)
		return err
	})
}

func (p *app) alertHeartbeatCommand() *cobra.Command {
	o := &alertOptions{}
	var file, every string
	cmd := &cobra.Command{
		Use:   "heartbeat NAME --url URL",
		Short: "Send heartbeats to a monitoring system",
		Long: `Pollux sends periodic HTTP GET requests to the URL. Configure the monitoring system to raise an alarm when they stop,
which means that all members are down or disconnected from the network.`,
	}
	urlFlag(cmd, &o.r.URL, &file)
	cmd.Flags().StringVar(&every, "every", "", "interval between heartbeats (default: 1m)")
	return p.receiverCommand(alert.Heartbeat, o, cmd, func(cmd *cobra.Command) error {
		if cmd.Flags().Changed("every") {
			o.r.EverySeconds = 0
		}
		if every != "" {
			d, err := parseDuration(every, 1)
			if err != nil || d < time.Second {
				return usagef("--every %q: expected a duration such as 5m", every)
			}
			o.r.EverySeconds = int(d.Seconds())
		}
		return readURL(cmd, o, file)
	})
}

func (p *app) alertListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List alert receivers and their delivery status",
		Args:  cobra.NoArgs,
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, _ []string) error {
			all, err := p.client().Receivers(ctx)
			return p.respond(cmd, all, err, func(w io.Writer) { listReceivers(w, all) })
		}),
	}
	return p.withOutput(cmd)
}

func listReceivers(w io.Writer, all []console.Receiver) {
	if len(all) == 0 {
		fmt.Fprintln(w, "no alert receivers are configured: see `pollux help alert add`")
		return
	}
	rows := [][]string{{"NAME", "KIND", "TO", "OPEN", "LAST", "BY", "STATE"}}
	for _, r := range all {
		to, last, state := strings.Join(r.To, ", "), "", "no message yet"
		if to == "" {
			to = r.Server + r.Site
		}
		if !r.Last.IsZero() {
			last, state = r.Last.Local().Format(time.DateTime), "reached"
		}
		if len(r.Failures) > 0 {
			state = "reached, with errors"
		}
		if !r.FailingSince.IsZero() {
			state = "unreachable since " + r.FailingSince.Local().Format(time.DateTime)
		}
		rows = append(rows, []string{r.Name, string(r.Kind), textfmt.Short(to, 50), fmt.Sprint(r.Open), last, r.By, state})
	}
	table(w, rows)
	rows = [][]string{{"NAME", "MEMBER", "LAST ATTEMPT", "ERROR"}}
	for _, r := range all {
		for _, f := range r.Failures {
			rows = append(rows, []string{r.Name, f.Member, f.At.Local().Format(time.DateTime), f.Error})
		}
	}
	if len(rows) > 1 {
		fmt.Fprintln(w)
		table(w, rows)
	}
	for _, r := range all {
		if r.EngineID != "" {
			fmt.Fprintf(w, "\n%s must be configured with this cluster's engine ID: %s\n", r.Name, r.EngineID)
		}
		if r.Waiting > 0 {
			fmt.Fprintf(w, "\n%s has yet to receive %d events from this member\n", r.Name, r.Waiting)
		}
		if at := hoursOf(&r); at != "" {
			fmt.Fprintf(w, "\n%s is notified only during these hours: %s\n", r.Name, at)
		}
		warnIfUnencrypted(w, &r)
	}
}

// alertTestTimeout is longer than the test's own time limit.
const alertTestTimeout = 90 * time.Second

func (p *app) alertTestCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "test RECEIVER",
		Short: "Send a test message to an alert receiver",
		Long: `The member you are connected to sends the message and reports any error. Run the test on every member, because any of
them may have to send alerts.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), alertTestTimeout)
			defer cancel()
			t, err := p.client().TestReceiver(ctx, args[0], console.TestReceiverRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, t, err, "send a test message to "+args[0])
			}
			err = p.write(cmd.OutOrStdout(), t, func(w io.Writer) {
				switch {
				case t.Arrived && t.Error == "":
					fmt.Fprintf(w, "%s reached %s: check that the test message arrived\n", t.Member, t.Name)
				case t.Arrived:
					fmt.Fprintf(w, "%s did not reach all recipients of %s: %s\n", t.Member, t.Name, t.Error)
				default:
					fmt.Fprintf(w, "%s cannot reach %s: %s\n", t.Member, t.Name, t.Error)
				}
			})
			if err == nil && t.Error != "" {
				return &exitError{code: exitFailed}
			}
			return err
		},
	}
	return p.withOutput(withDryRun(cmd))
}

func (p *app) alertRemoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove RECEIVER",
		Short: "Remove an alert receiver",
		Args:  cobra.ExactArgs(1),
		RunE: withRequestTimeout(func(ctx context.Context, cmd *cobra.Command, args []string) error {
			r, err := p.client().RemoveReceiver(ctx, args[0], console.RemoveReceiverRequest{Operator: operator(), DryRun: isDryRun(cmd)})
			return p.respond(cmd, r, err, func(w io.Writer) {
				fmt.Fprintf(w, "%s%s %s removed\n", map[bool]string{true: "dry run: "}[isDryRun(cmd)], r.Kind, r.Name)
			})
		}),
	}
	return p.withOutput(withDryRun(cmd))
}
