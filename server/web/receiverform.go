package web

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
)

// receiverForm returns the form for a receiver. name is that of the one being edited, or empty. Secrets in q are never
// sent back to the browser.
func receiverForm(kind alert.Kind, name string, q url.Values, wrong fieldErrors) (*view, error) {
	i := slices.Index(alert.Kinds, kind)
	if i < 0 {
		return nil, &console.Error{Code: codeNoPage}
	}
	line := func(name, label, help string) input {
		return input{Name: name, Label: label, Help: help, Value: q.Get(name)}
	}
	one := func(name, label string, options ...option) input {
		return input{Name: name, Label: label, Value: q.Get(name), Options: options}
	}
	secret := func(field, label, help string) input {
		if name != "" {
			help = "Leave empty to keep the current value"
		}
		return input{Name: field, Label: label, Help: help, Kind: "secret", Field: map[string]string{"password": "secret"}[field]}
	}
	way := group{}
	if name == "" {
		way.Inputs = []input{{Name: "name", Label: "Name", Value: q.Get("name"), Must: true, Help: "A name for this receiver, such as night"}}
	}
	header := secret("password", "Authorization header or bearer token", "Empty: none")
	if name != "" {
		header.Help += ". To remove it, enter the URL again"
	}
	address := secret("url", "URL", "Never displayed again")
	address.Kind = "unseen"
	certificates := group{Title: "Certificates", Folded: true, Inputs: []input{{Name: "ca", Label: "CA certificates for verifying the receiver (PEM)", Kind: "area", Value: q.Get("ca"), Help: "Empty: the system CAs of the sending member"},
		{Name: "certificate", Label: "Client certificate (PEM)", Kind: "area", Value: q.Get("certificate"), Help: "Only if the receiver requires one"},
		{Name: "key", Label: "Client key (PEM)", Kind: "area", Help: map[bool]string{true: "Leave empty to keep the current value", false: "Never displayed again"}[name != ""]}}}
	more := group{}
	switch kind {
	case alert.Email:
		way.Inputs = append(way.Inputs, line("to", "Recipient addresses", "Comma-separated"), line("server", "Mail server", "For example mail.hospital.example. Append :PORT for a non-default port"),
			one("security", "Encryption", option{"", "STARTTLS"}, option{alert.TLS, "TLS"}, option{alert.Plain, "none (for a server in the same server room)"}),
			line("user", "SMTP user", "Leave empty if the server requires no authentication"), secret("password", "Password", ""), line("from", "Sender", "Empty: the user name if it is a mail address, otherwise the first recipient"))
		more = group{Title: "OAuth 2.0 (for Microsoft 365)", Folded: true, Inputs: []input{
			line("token_url", "Token URL", "For example https://login.microsoftonline.com/TENANT/oauth2/v2.0/token"), line("client_id", "Client ID", ""),
			secret("client_secret", "Client secret", ""), line("scope", "Scope", "Empty: the defaults for Microsoft 365"),
		}}
	case alert.Webhook:
		way.Inputs = append(way.Inputs, address,
			one("format", "Format", option{"", "generic JSON"}, option{alert.Slack, "Slack, Mattermost, Rocket.Chat, Google Chat"}, option{alert.Teams, "Teams"}, option{alert.Discord, "Discord"}, option{alert.Text, "plain text (ntfy)"}, option{alert.Template, "custom template"}),
			header,
			input{Name: "template", Label: "Template", Kind: "area", Value: q.Get("template"), Help: "For the custom template format only"})
	case alert.Syslog:
		way.Inputs = append(way.Inputs, line("server", "Syslog server", "HOST or HOST:PORT"),
			one("security", "Encryption", option{"", "TLS"}, option{alert.TCP, "none (TCP)"}, option{alert.UDP, "none (UDP; lost messages go undetected)"}))
	case alert.SNMP:
		certificates.Inputs = nil
		way.Inputs = append(way.Inputs, line("server", "SNMP manager", "HOST or HOST:PORT"), line("user", "SNMPv3 user", ""),
			secret("password", "Authentication passphrase", "At least 8 characters"), secret("privacy", "Privacy passphrase", "Empty: same as the authentication passphrase"),
			one("authentication", "Authentication", option{"", "SHA-256"}, option{"sha512", "SHA-512"}, option{"sha", "SHA-1"}), one("encryption", "Encryption", option{"", "AES"}, option{alert.Plain, "none"}),
			input{Name: "unconfirmed", Label: "Send traps instead of informs", Kind: "check", Value: q.Get("unconfirmed")})
	case alert.Collector:
		way.Inputs = append(way.Inputs,
			one("format", "Format", option{"", "native log records over syslog"}, option{alert.ATNA, "DICOM audit messages (IHE ATNA) over syslog"}, option{alert.FHIR, "FHIR AuditEvents"}),
			line("server", "Syslog server", "HOST or HOST:PORT"),
			one("security", "Syslog encryption", option{"", "TLS"}, option{alert.TCP, "none (for a local relay on each member)"}),
			input{Name: "url", Label: "FHIR base URL", Kind: "unseen", Help: address.Help}, header,
			line("since", "Only events since", "For example 2026-01-31 (UTC) or 2026-01-31T09:00:00Z. Empty: all stored events"))
	case alert.Heartbeat:
		way.Inputs = append(way.Inputs, address, input{Name: "every", Field: "every_seconds", Label: "Heartbeat interval (minutes)", Kind: "number", Value: q.Get("every"), Help: "Empty: 1"})
	}
	if kind == alert.Email || kind == alert.Syslog {
		way.Inputs = append(way.Inputs, input{Name: "heads", Label: "Also send the heads of the sealed logs daily", Kind: "check", Value: q.Get("heads")})
	}
	f := sheet{Basis: basis(q), Button: "Add receiver", Back: "/receivers", Groups: []group{way}}
	if len(more.Inputs) > 0 {
		f.Groups = append(f.Groups, more)
	}
	if (&alert.Settings{Kind: kind}).TakesAlarms() {
		f.Groups = append(f.Groups, group{Title: "Filters and timing", Inputs: []input{
			one("severity", "Alarms", option{"", "all"}, option{string(alarms.Critical), "urgent alarms only"}, option{string(alarms.Warning), "non-urgent alarms only"}),
			line("guests", "Limit guest alarms to these guests", "Comma-separated names. Empty: all"),
			{Name: "hours", Label: "Only at these times", Kind: "area", Value: q.Get("hours"), Help: "One range per line, such as mon-fri 08:00-18:00 or daily 22:00-06:00. Empty: always"},
			line("zone", "Time zone", "For example Europe/Berlin. Empty: UTC"),
			{Name: "after", Field: "after_seconds", Label: "Escalation delay (minutes)", Kind: "number", Value: q.Get("after"), Help: "Notify only if an alarm is still unacknowledged. Empty: notify immediately"},
			{Name: "remind", Field: "remind_seconds", Label: "Reminder interval (minutes)", Kind: "number", Value: q.Get("remind"), Help: "Empty: hourly. 0: no reminders"},
		}})
	}
	if len(certificates.Inputs) > 0 {
		f.Groups = append(f.Groups, certificates)
	}
	o := &view{Heading: "New receiver: " + receiverKinds[i].Way, Lead: "For " + receiverKinds[i].Explanation + "."}
	if name != "" {
		f.Button = "Save receiver"
		o.Heading, o.Lead = "Edit "+name, "All active alarms are sent to it again."
		if kind == alert.Collector {
			o.Lead = "Changing the server, format or start time resends all events since the start time."
		}
	}
	wrong.assignTo(&f)
	if wrong != nil {
		o.Tone, o.status = toneWarning, http.StatusBadRequest
		o.Lead = "Passwords and URLs must be entered again."
	}
	o.Body = struct {
		Sheet sheet
		Name  string
	}{f, name}
	return o, nil
}

// receiverFields converts a receiver's settings to form values.
func receiverFields(r *alert.Settings) url.Values {
	q := url.Values{}
	set := func(name, value, usual string) {
		if value != usual {
			q.Set(name, value)
		}
	}
	inMinutes := func(name string, seconds int) {
		if seconds > 0 {
			q.Set(name, fmt.Sprint(float64(seconds)/60))
		}
	}
	set("to", strings.Join(r.To, ", "), "")
	set("server", r.Server, "")
	set("security", r.Security, map[alert.Kind]string{alert.Email: alert.StartTLS, alert.Syslog: alert.TLS, alert.Collector: alert.TLS}[r.Kind])
	set("user", r.User, "")
	usual := alert.Receiver{Settings: *r}
	usual.From = ""
	usual.SetDefaults()
	set("from", r.From, usual.From)
	set("format", r.Format, alert.JSON)
	set("template", r.Template, "")
	set("authentication", r.Authentication, "sha256")
	set("encryption", r.Encryption, "aes")
	set("ca", r.CA, "")
	set("certificate", r.Certificate, "")
	set("token_url", r.TokenURL, "")
	set("client_id", r.ClientID, "")
	set("scope", r.Scope, "")
	if r.Heads {
		q.Set("heads", "yes")
	}
	if !r.Since.IsZero() {
		q.Set("since", r.Since.Format(time.RFC3339))
	}
	if r.Unconfirmed {
		q.Set("unconfirmed", "yes")
	}
	if len(r.Severities) == 1 {
		q.Set("severity", string(r.Severities[0]))
	}
	set("guests", strings.Join(r.Guests, ", "), "")
	set("hours", strings.Join(r.Hours, "\n"), "")
	set("zone", r.Zone, "")
	inMinutes("every", r.EverySeconds)
	inMinutes("after", r.AfterSeconds)
	inMinutes("remind", r.RemindSeconds)
	if r.RemindSeconds < 0 {
		q.Set("remind", "0")
	}
	return q
}

// readReceiver reads the form. The API validates it.
func readReceiver(kind alert.Kind, name string, q url.Values) (r console.AddReceiverRequest, wrong fieldErrors) {
	wrong = fieldErrors{}
	text := func(name string) string { return strings.TrimSpace(q.Get(name)) }
	r.Name, r.Kind = text("name"), kind
	if name != "" {
		r.Name, r.Replace, r.KeepSecrets = name, true, true
	}
	r.To, r.From, r.Server, r.Security, r.User, r.CA = split(q.Get("to")), text("from"), text("server"), q.Get("security"), text("user"), text("ca")
	r.Secret, r.Privacy, r.URL = q.Get("password"), q.Get("privacy"), text("url")
	r.Certificate, r.Key = text("certificate"), text("key")
	r.TokenURL, r.ClientID, r.ClientSecret, r.Scope = text("token_url"), text("client_id"), q.Get("client_secret"), text("scope")
	r.Heads = q.Get("heads") != ""
	r.Format, r.Template = q.Get("format"), text("template")
	r.Authentication, r.Encryption, r.Unconfirmed = q.Get("authentication"), q.Get("encryption"), q.Get("unconfirmed") != ""
	r.EverySeconds, r.AfterSeconds, r.RemindSeconds = minutes(q, "every", wrong), minutes(q, "after", wrong), minutes(q, "remind", wrong)
	if text("remind") != "" && r.RemindSeconds == 0 {
		r.RemindSeconds = -1
	}
	if since := text("since"); since != "" {
		var err error
		if r.Since, err = time.Parse(time.RFC3339, since); err != nil {
			r.Since, err = time.Parse(time.DateOnly, since)
		}
		if err != nil {
			wrong.put("since", "Enter a time such as 2026-01-31 or 2026-01-31T09:00:00Z")
		}
	}
	if s := q.Get("severity"); s != "" {
		r.Severities = []alarms.Severity{alarms.Severity(s)}
	}
	r.Guests, r.Zone = split(q.Get("guests")), text("zone")
	for line := range strings.Lines(q.Get("hours")) {
		if line = strings.TrimSpace(line); line != "" {
			r.Hours = append(r.Hours, line)
		}
	}
	return r, wrong
}
