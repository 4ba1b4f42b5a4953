package main

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

func (p *app) alertCollectorCommand() *cobra.Command {
	o := &alertOptions{}
	var file, since string
	cmd := &cobra.Command{
		Use:   "collector NAME --server HOST",
		Short: "Forward all events to a SIEM or audit repository",
		Long: `Each member sends its event log to the collector: as JSON lines over TLS syslog (RFC 5424), as DICOM audit messages over
TLS syslog (IHE ATNA), or as FHIR AuditEvents over HTTPS (IHE BALP). Undelivered events stay queued in the log with no
time limit.`,
	}
	urlFlag(cmd, &o.r.URL, &file)
	f := cmd.Flags()
	f.StringVar(&o.r.Format, "format", "", "message format: json, atna or fhir (default: json; fhir with a URL)")
	f.StringVar(&o.r.Server, "server", "", "syslog server, HOST or HOST:PORT (default port: 6514)")
	f.StringVar(&o.r.Security, "security", "", "transport: tls, or tcp for a local relay on each member (default: tls)")
	f.StringVar(&o.secret, "secret-file", "", "for fhir: file with the Authorization header or a bearer token, - for standard input")
	f.StringVar(&since, "since", "", "send only events since this date or age, e.g. 2026-01-31 or 30d (default: all)")
	must(cmd.RegisterFlagCompletionFunc("format", cobra.FixedCompletions(alert.CollectorFormats, cobra.ShellCompDirectiveNoFileComp)))
	return p.receiverCommand(alert.Collector, o, cmd, func(cmd *cobra.Command) error {
		from, err := parseTimeOrAge(since, time.Now())
		switch {
		case err != nil:
			return usagef("--since %v", err)
		case from.IsZero() && since != "": // an age of zero
			from = time.Now()
		}
		if cmd.Flags().Changed("since") {
			o.r.Since = from.UTC().Truncate(time.Second)
		}
		if o.r.Format != alert.FHIR && o.r.URL == "" && file == "" {
			return nil
		}
		return readURL(cmd, o, file)
	})
}
