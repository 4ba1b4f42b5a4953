package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func (p *app) siteCommand() *cobra.Command {
	return commandGroup("site", "Manage disaster recovery to another site", `Keeps off-site copies of guests on another cluster. The receiving site issues a token. It keeps each guest's disks
ready to boot, and retains the scheduled backups. The guests can fail over or move to it, and back.`,
		p.siteAcceptCommand(), p.siteSendCommand(), p.siteListCommand(), p.siteTestCommand(), p.siteFailoverCommand(), p.siteMoveCommand(),
		p.siteOperationCommand("revoke NAME", "Revoke a site's token; its copies remain usable", "can no longer send copies", (*console.Client).RevokeSite),
		p.siteOperationCommand("remove NAME", "Remove a site and stop transfers; no files are deleted", "removed; its files are kept", (*console.Client).RemoveSite))
}

// optionSeconds parses the value of a duration flag.
func optionSeconds(option, text string) (int64, error) {
	d, err := parseDuration(text, uint64(site.MaxTime/(24*time.Hour)))
	if err != nil || d < time.Second {
		return 0, usagef("--%s %s: expected a duration such as 14d or 36h, up to ten years", option, text)
	}
	return int64(d / time.Second), nil
}

// optionBytes parses the value of a size flag.
func optionBytes(option, text string) (int64, error) {
	n, err := parseBytes(text)
	if err != nil || n >= 1<<62 {
		return 0, usagef("--%s %s: expected a size such as 500K, 20M or 2T", option, text)
	}
	return int64(n), nil
}

// siteRequest starts the request for a site with the settings that both directions share. It also returns the current
// settings, which are zero for a new site.
func (p *app) siteRequest(cmd *cobra.Command, name, maxAge string) (r console.SetSiteRequest, current console.SiteSettings, err error) {
	r.Name, r.Operator, r.DryRun = name, operator(), isDryRun(cmd)
	if r.MaxAgeSeconds, err = optionSeconds("max-age", maxAge); err != nil {
		return r, current, err
	}
	t, err := findNamed(cmd.Context(), p.client().Sites, func(t console.Site) bool { return t.Name == name })
	if t == nil {
		return r, current, err
	}
	if r.Revision, r.Reset = basedOn(t.Revision); !cmd.Flags().Changed("max-age") && !isReset(cmd) {
		r.MaxAgeSeconds = t.MaxAgeSeconds
	}
	return r, t.Settings, nil
}

func (p *app) setSite(cmd *cobra.Command, r console.SetSiteRequest) (*console.SiteSet, error) {
	if err := r.Complete(); err != nil {
		return nil, usagef("%w", err)
	}
	return p.client().SetSite(cmd.Context(), r)
}

func maxAgeFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("max-age", fmt.Sprintf("%.0fh", site.DefaultMaxAge.Hours()), "raise an alarm if a guest's newest complete site copy is older than this (RPO)")
}

func (p *app) siteAcceptCommand() *cobra.Command {
	var from console.SiteFrom
	var quota, keep, file string
	var allowDeletion bool
	var bridges, storage []string
	cmd := &cobra.Command{
		Use: "accept NAME --directory DIRECTORY --quota SIZE --token-file FILE", Short: "Accept site copies from another site on this host",
		Long: `This host receives the copies at its api_address. The token permits only uploading copies and cannot be retrieved later.
For an existing site, omitted settings stay, and only --token-file replaces the token.`,
		Args: cobra.ExactArgs(1),
	}
	maxAge := maxAgeFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		r, current, err := p.siteRequest(cmd, args[0], *maxAge)
		if err != nil {
			return err
		}
		kept := keepOmitted(cmd, &from, current.From)
		if from.Directory == "" || quota == "" && !kept || file == "" && current.From == nil {
			return usagef("--directory, --quota and --token-file are required")
		}
		if current.From == nil && !cmd.Flags().Changed("standby") {
			keys, err := p.client().Encryption(cmd.Context())
			if err != nil {
				return err
			}
			from.Standby = !keys.Enabled
		}
		if err := cmp.Or(changeMapping(&from.Bridges, "bridge", bridges), changeMapping(&from.Storage, "storage", storage)); err != nil {
			return err
		}
		if from.Directory = filepath.Clean(from.Directory); from.ReuseBackups != "" {
			from.ReuseBackups = filepath.Clean(from.ReuseBackups)
		}
		if quota != "" {
			if from.QuotaBytes, err = optionBytes("quota", quota); err != nil {
				return err
			}
		}
		if !kept || cmd.Flags().Changed("keep") {
			if from.KeepSeconds, err = optionSeconds("keep", keep); err != nil {
				return err
			}
		}
		if r.From, r.AllowDeletion, r.KeepToken = &from, allowDeletion, file == ""; r.KeepToken {
			set, err := p.setSite(cmd, r)
			if err != nil || r.DryRun {
				return p.wouldDo(cmd, set, err, "change the settings of site "+args[0])
			}
			return p.write(cmd.OutOrStdout(), set, func(w io.Writer) {
				fmt.Fprintf(w, "site %s: settings changed; only --token-file issues a new token\n", textfmt.Text(args[0]))
			})
		}
		to, err := newTokenFile(file)
		if err != nil {
			return err
		}
		set, err := p.setSite(cmd, r)
		if err != nil {
			return errors.Join(err, to.discard())
		}
		if isDryRun(cmd) {
			return p.wouldDo(cmd, &set.SiteSettings, to.discard(), "accept copies from site "+args[0]+" and write its token to "+file)
		}
		if err := to.save(set.Token, cmd.OutOrStdout()); err != nil {
			return err
		}
		return p.write(cmd.OutOrStdout(), &set.SiteSettings, func(w io.Writer) {
			fmt.Fprintf(w, "this host accepts copies from %s. Transfer %s there securely for `pollux site send`\n", textfmt.Text(args[0]), textfmt.Text(file))
		})
	}
	f := cmd.Flags()
	f.StringVar(&from.Directory, "directory", "", "existing directory for the site copies, or s3:NAME/PREFIX")
	f.StringVar(&quota, "quota", "", "disk space limit for the site copies, e.g. 2T")
	f.StringVar(&keep, "keep", fmt.Sprintf("%.0fd", site.DefaultKeep.Hours()/24), "minimum retention of the site copies")
	calendarFlags(f, &from.Calendar)
	lockFlag(f, &from.LockSeconds)
	f.BoolVar(&from.Standby, "standby", false, "keep each guest's disks ready to boot, unencrypted (default for a new site, unless encryption is enabled)")
	f.StringSliceVar(&bridges, "bridge", nil, "map a guest bridge to a local bridge, e.g. lan=br0, or one VLAN, e.g. lan/20=br0/120; lan= removes it")
	f.StringSliceVar(&storage, "storage", nil, "map a storage to a local one, e.g. bulk=pool or default=pool")
	f.StringVar(&from.CPU, "cpu", "", "CPU policy for the guests here, instead of their own")
	f.BoolVar(&allowDeletion, "allow-deletion", false, "confirm a shorter retention or lock")
	f.BoolVar(&from.ReuseDisks, "reuse-disks", false, "for failback: reuse data from the disks of deleted guests with the same names on this host")
	f.StringVar(&from.ReuseBackups, "reuse-backups", "", "for failback: reuse data from the guests' newest backups in this directory or s3:NAME/PREFIX")
	f.StringVar(&file, "token-file", "", "write the token to this new file")
	resetFlag(f)
	return p.withOutput(withDryRun(cmd))
}

// changeMapping applies the values of an option: THERE=HERE sets an entry, and THERE= removes it.
func changeMapping(m *map[string]string, option string, values []string) error {
	for _, value := range values {
		there, here, valid := strings.Cut(value, "=")
		if !valid {
			return usagef("--%s %s: expected THERE=HERE", option, value)
		}
		if *m == nil {
			*m = map[string]string{}
		}
		if (*m)[there] = here; here == "" {
			delete(*m, there)
		}
	}
	return nil
}

func (p *app) siteSendCommand() *cobra.Command {
	var to console.SiteTo
	var rate, file, rpo string
	var guestRPO []string
	var all bool
	cmd := &cobra.Command{
		Use: "send NAME --address ADDRESS --token-file FILE", Short: "Send guests to another site",
		Long: `Sends every scheduled backup to the site that issued the token with "pollux site accept", and with --rpo also the guests'
current changes. Interrupted transfers resume. For an existing site, omitted settings and the token stay.`,
		Args: cobra.ExactArgs(1),
	}
	maxAge := maxAgeFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if all == (len(to.Guests) > 0) && (all || cmd.Flags().Changed("guest")) { // an empty variable must not select all guests
			return usagef("specify either --guest with names, or --all-guests")
		}
		r, current, err := p.siteRequest(cmd, args[0], *maxAge)
		if err != nil {
			return err
		}
		keepOmitted(cmd, &to, current.To)
		if r.To = &to; all {
			to.Guests = nil
		}
		if rate == "0" {
			to.RateBytes = 0
		} else if rate != "" {
			if to.RateBytes, err = optionBytes("rate", rate); err != nil {
				return err
			}
		}
		if err := setRPO(&to, rpo, guestRPO); err != nil {
			return err
		}
		if file != "" {
			if r.Token, err = readToken(cmd, file); err != nil {
				return err
			}
		}
		set, err := p.setSite(cmd, r)
		if err != nil || isDryRun(cmd) {
			return p.wouldDo(cmd, set, err, "send scheduled backups to site "+args[0])
		}
		return p.write(cmd.OutOrStdout(), set, func(w io.Writer) {
			fmt.Fprintf(w, "scheduled backups are now sent to %s: see `pollux site list`\n", textfmt.Text(args[0]))
		})
	}
	f := cmd.Flags()
	f.StringVar(&to.Address, "address", "", "api_address of the receiving host, as reachable from this site")
	f.StringVar(&file, "token-file", "", "file with the token from the receiving site")
	f.StringVar(&rate, "rate", "", "bandwidth limit in bytes per second, e.g. 2M; 0 is unlimited")
	f.StringVar(&rpo, "rpo", "", "send changes continuously, so that standby disks are at most this far behind, e.g. 15s; 0 sends only scheduled backups")
	f.StringSliceVar(&guestRPO, "guest-rpo", nil, "set the RPO of single guests, e.g. ehr=15s,archive=0; ehr= removes the exception")
	f.StringVar(&to.ReturnAddress, "return-address", "", "api_address of this host as the other site reaches it, for a move back (default: any host's)")
	f.StringSliceVar(&to.Guests, "guest", nil, "send only these guests")
	f.BoolVar(&all, "all-guests", false, "send all guests with a backup plan or an RPO, as a new site does by default")
	resetFlag(f)
	return p.withOutput(withDryRun(cmd))
}

// setRPO applies --rpo and --guest-rpo to a site's settings.
func setRPO(to *console.SiteTo, all string, byGuest []string) (err error) {
	parse := func(option, text string) (int64, error) {
		if text == "0" {
			return 0, nil
		}
		return optionSeconds(option, text)
	}
	if all != "" {
		if to.RPOSeconds, err = parse("rpo", all); err != nil {
			return err
		}
	}
	if to.GuestRPOSeconds == nil {
		to.GuestRPOSeconds = map[string]int64{}
	}
	for _, value := range byGuest {
		if guest, text, valid := strings.Cut(value, "="); !valid {
			return usagef("--guest-rpo %s: expected GUEST=DURATION, such as ehr=15s", value)
		} else if text == "" {
			delete(to.GuestRPOSeconds, guest)
		} else if to.GuestRPOSeconds[guest], err = parse("guest-rpo", text); err != nil {
			return err
		}
	}
	return nil
}

func (p *app) siteOperationCommand(use, short, done string, send func(*console.Client, context.Context, string, console.SiteOrder) (*[]console.Site, error)) *cobra.Command {
	return p.withOutput(withDryRun(&cobra.Command{
		Use: use, Short: short, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := send(p.client(), cmd.Context(), args[0], console.SiteOrder{Operator: operator(), DryRun: isDryRun(cmd)})
			if err != nil || isDryRun(cmd) {
				return p.wouldDo(cmd, all, err, "site "+args[0]+" "+done)
			}
			return p.write(cmd.OutOrStdout(), all, func(w io.Writer) { fmt.Fprintf(w, "site %s %s\n", textfmt.Text(args[0]), done) })
		},
	}))
}

func (p *app) siteListCommand() *cobra.Command {
	return p.withOutput(&cobra.Command{
		Use: "list", Short: "List sites and the age of each guest's newest site copy", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := p.client().Sites(cmd.Context())
			return p.respond(cmd, &all, err, func(w io.Writer) { table(w, siteRows(all, time.Now())) })
		},
	})
}

func siteRows(all []console.Site, now time.Time) [][]string {
	rows := [][]string{{"SITE", "GUEST", "NEWEST COPY", "AGE", "STANDBY", "NOW"}}
	for _, t := range slices.DeleteFunc(slices.Clone(all), console.Site.Idle) {
		name := "to " + t.Name
		if t.From != nil {
			name = "from " + t.Name
		}
		copies := t.Copies
		if len(copies) == 0 {
			copies = []site.Copy{{Guest: "-", Overdue: t.Empty}}
		}
		for _, c := range copies {
			newest, age := "none", "-"
			if !c.Time.IsZero() {
				newest, age = minuteText(c.Time), now.Sub(c.Time).Round(time.Second).String()
			}
			rows = append(rows, []string{name, c.Guest, newest, age, c.Standby.Age(now), t.Description(c)})
		}
	}
	return rows
}
