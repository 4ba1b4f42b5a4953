package alert

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/mail"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Webhook formats.
const (
	JSON     = "json"
	Slack    = "slack" // also accepted by Mattermost, Rocket.Chat and Google Chat
	Teams    = "teams"
	Discord  = "discord"
	Text     = "text"
	Template = "template"
)

// Formats lists all webhook formats.
var Formats = []string{JSON, Slack, Teams, Discord, Text, Template}

// Limits for a receiver's individual fields. The whole receiver must also fit in a replicated document.
const (
	maxAddresses      = 20
	maxAddressLen     = 254 // RFC 5321
	maxURLLen         = 2000
	maxCALen          = 6 << 10
	maxKeyLen         = 4 << 10
	maxTemplateLen    = 4 << 10
	maxSecretLen      = 1024
	maxGuests         = 100
	maxHourRanges     = 14
	maxDelay          = 7 * 24 * time.Hour
	minReminder       = 5 * time.Minute
	minHeartbeat      = 10 * time.Second
	maxHeartbeat      = 24 * time.Hour
	minSNMPPassphrase = 8 // characters of a passphrase, RFC 3414
	maxShownLen       = 60
)

// Microsoft 365's token endpoint, and the scope that grants all of the application's rights on its mail server.
const (
	microsoftLogin = "login.microsoftonline.com"
	microsoftScope = "https://outlook.office365.com/.default"
)

// SetDefaults fills in the settings that the administrator has left empty.
func (r *Receiver) SetDefaults() {
	setDefault := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	port := func(p string) {
		if _, _, err := net.SplitHostPort(r.Server); err != nil && r.Server != "" {
			r.Server = net.JoinHostPort(strings.Trim(r.Server, "[]"), p)
		}
	}
	r.Site = redactURL(r.URL)
	switch r.Kind {
	case Email:
		setDefault(&r.Security, StartTLS)
		port(map[string]string{StartTLS: "587", TLS: "465"}[r.Security] + map[bool]string{true: "25"}[r.Security == Plain])
		if a, err := mail.ParseAddress(r.User); err == nil && a.Address == r.User { // many servers require the sender to match the login
			setDefault(&r.From, r.User)
		}
		if len(r.To) > 0 {
			setDefault(&r.From, r.To[0])
		}
		if u, err := url.Parse(r.TokenURL); err == nil && u.Host == microsoftLogin {
			setDefault(&r.Scope, microsoftScope)
		}
	case Syslog:
		setDefault(&r.Security, TLS)
		port(map[bool]string{true: "6514", false: "514"}[r.Security == TLS])
	case SNMP:
		setDefault(&r.Authentication, "sha256")
		setDefault(&r.Encryption, "aes")
		if r.Encryption != Plain {
			setDefault(&r.Privacy, r.Secret)
		}
		port("162")
	case Webhook:
		setDefault(&r.Format, JSON)
	case Collector:
		if setDefault(&r.Format, map[bool]string{true: FHIR, false: JSON}[r.URL != ""]); !r.HasURL() {
			setDefault(&r.Security, TLS)
			port(map[bool]string{true: "6514", false: "514"}[r.Security == TLS])
		}
	}
}

// Check validates a receiver.
func (r *Receiver) Check() error {
	if err := names.User(r.Name); err != nil {
		return errdefs.At("name", errors.New(strings.Replace(err.Error(), "a user's name", "a receiver's name", 1)))
	}
	if !slices.Contains(Kinds, r.Kind) {
		return fmt.Errorf("unknown receiver kind %q; the kinds are %v", textfmt.Short(string(r.Kind), maxShownLen), Kinds)
	}
	for _, f := range []struct {
		field, what, value string
		most               int
	}{
		{"user", "the user", r.User, maxAddressLen}, {"secret", "the secret", r.Secret, maxSecretLen}, {"privacy", "the privacy passphrase", r.Privacy, maxSecretLen},
		{"url", "the URL", r.URL, maxURLLen}, {"server", "the server", r.Server, maxAddressLen}, {"template", "the template", r.Template, maxTemplateLen}, {"ca", "the list of certificates", r.CA, maxCALen},
		{"certificate", "the certificate", r.Certificate, maxCALen}, {"key", "its key", r.Key, maxKeyLen}, {"token_url", "the token's URL", r.TokenURL, maxURLLen}, {"client_id", "the client's ID", r.ClientID, maxAddressLen}, {"client_secret", "the client's secret", r.ClientSecret, maxSecretLen}, {"scope", "the scope", r.Scope, maxURLLen},
	} {
		if len(f.value) > f.most {
			return errdefs.At(f.field, fmt.Errorf("%s has %d bytes; the limit is %d", f.what, len(f.value), f.most))
		}
		if !utf8.ValidString(f.value) || !slices.Contains([]string{r.Template, r.CA, r.Certificate, r.Key}, f.value) && textfmt.Text(f.value) != f.value {
			return errdefs.At(f.field, fmt.Errorf("%s has unprintable characters, or is not UTF-8", f.what))
		}
	}
	if r.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(r.CA)) {
		return errdefs.At("ca", errors.New("the certificate file contains no PEM certificate"))
	}
	if r.Heads && r.Kind != Email && r.Kind != Syslog {
		return errors.New("log heads can only be sent by mail or syslog")
	}
	if (r.Certificate == "") != (r.Key == "") {
		return errdefs.At("key", errors.New("a client certificate and its key must be set together"))
	}
	return errors.Join(r.checkTransport(), r.checkPreferences())
}

// CheckNew is Check with further rules that apply only to new receivers. Stored ones keep working.
func (r *Receiver) CheckNew() error {
	if err := r.Check(); err != nil {
		return err
	}
	if u, err := url.Parse(r.URL); err == nil && u.Scheme == "http" && !IsLoopback(u.Hostname()) {
		if _, login := u.User.Password(); login || r.Secret != "" {
			return errdefs.At("url", errors.New("a secret requires an encrypted connection: use a URL that begins with https://, or omit the secret"))
		}
	}
	if r.Certificate == "" {
		return nil
	}
	if (r.Kind == Syslog || r.Kind == Collector && !r.HasURL()) && r.Security != TLS || r.Kind == Email && r.Security == Plain || r.Kind == SNMP {
		return errdefs.At("certificate", errors.New("a client certificate requires TLS"))
	}
	pair, err := tls.X509KeyPair([]byte(r.Certificate), []byte(r.Key))
	if err != nil {
		return errdefs.At("key", fmt.Errorf("the client certificate or its key can't be used: %w", err))
	}
	if end := pair.Leaf.NotAfter; time.Now().After(end) {
		return errdefs.At("certificate", fmt.Errorf("the client certificate expired on %s", end.Format(time.DateOnly)))
	}
	return nil
}

// IsLoopback reports whether host is the sending member itself, so that the connection cannot be intercepted.
func IsLoopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.IsLoopback()
}

func (r *Receiver) checkTransport() error {
	switch r.Kind {
	case Email:
		return r.checkEmail()
	case Webhook:
		if !slices.Contains(Formats, r.Format) {
			return errdefs.At("format", fmt.Errorf("unknown format %q; the formats are %v", textfmt.Short(r.Format, maxShownLen), Formats))
		}
		if (r.Template != "") != (r.Format == Template) {
			return errdefs.At("template", fmt.Errorf("a template must be used with the format %q, and only with it", Template))
		}
		return checkURL(r.URL)
	case Heartbeat:
		if every := r.Every(); every < minHeartbeat || every > maxHeartbeat {
			return errdefs.At("every_seconds", fmt.Errorf("the heartbeat interval must be between %v and %v, not %v", minHeartbeat, maxHeartbeat, every))
		}
		return checkURL(r.URL)
	case Collector:
		return r.checkCollector()
	case Syslog:
		if err := oneOf("syslog is sent with", r.Security, TLS, TCP, UDP); err != nil {
			return err
		}
	case SNMP:
		if err := r.checkSNMP(); err != nil {
			return err
		}
	}
	return checkServer(r.Server)
}

func (r *Receiver) checkEmail() error {
	if err := oneOf("mail is sent with", r.Security, StartTLS, TLS, Plain); err != nil {
		return err
	}
	if len(r.To) == 0 || len(r.To) > maxAddresses {
		return errdefs.At("to", fmt.Errorf("a mail goes to 1 to %d addresses, not to %d", maxAddresses, len(r.To)))
	}
	for _, a := range append([]string{r.From}, r.To...) {
		field := "from"
		if slices.Contains(r.To, a) {
			field = "to"
		}
		parsed, err := mail.ParseAddress(a)
		if err != nil || parsed.Address != a || len(a) > maxAddressLen || textfmt.Text(a) != a {
			return errdefs.At(field, fmt.Errorf("%q is not a valid mail address; specify one like ann@hospital.example", textfmt.Short(a, maxShownLen)))
		}
	}
	if r.TokenURL != "" || r.ClientID != "" || r.ClientSecret != "" {
		if err := r.checkToken(); err != nil {
			return err
		}
	} else if (r.User == "") != (r.Secret == "") {
		return errdefs.At("secret", errors.New("the mail server's user and password must be set together"))
	}
	if r.User != "" && r.Security == Plain {
		return errdefs.At("secret", errors.New("a password requires an encrypted connection: use STARTTLS or TLS"))
	}
	return checkServer(r.Server)
}

func (r *Receiver) checkToken() error {
	if u, err := url.Parse(r.TokenURL); err != nil || u.Scheme != "https" || u.Hostname() == "" {
		return errdefs.At("token_url", fmt.Errorf("the token's URL must begin with https:// and a host: %q", textfmt.Short(r.TokenURL, maxShownLen)))
	}
	if r.User == "" || r.ClientID == "" || r.ClientSecret == "" || r.Secret != "" {
		return errdefs.At("token_url", errors.New("a token needs a user (the mailbox), a client's ID and the client's secret, and no password"))
	}
	return nil
}

func (r *Receiver) checkSNMP() error {
	if err := oneOf("SNMP authenticates with", r.Authentication, "sha", "sha256", "sha512"); err != nil {
		return err
	}
	if err := oneOf("SNMP encrypts with", r.Encryption, "aes", Plain); err != nil {
		return err
	}
	if r.User == "" || len(r.User) > 32 {
		return errdefs.At("user", errors.New("an SNMPv3 user has a name of 1 to 32 bytes"))
	}
	if len(r.Secret) < minSNMPPassphrase || r.Encryption != Plain && len(r.Privacy) < minSNMPPassphrase {
		return errdefs.At("secret", fmt.Errorf("an SNMPv3 passphrase has at least %d characters", minSNMPPassphrase))
	}
	return nil
}

func (r *Receiver) checkPreferences() error {
	for _, s := range r.Severities {
		if s != alarms.Critical && s != alarms.Warning {
			return fmt.Errorf("unknown severity %q; use %s or %s", textfmt.Short(string(s), maxShownLen), alarms.Critical, alarms.Warning)
		}
	}
	if len(r.Severities) > 2 || len(r.Guests) > maxGuests || len(r.Hours) > maxHourRanges {
		return errdefs.At("hours", fmt.Errorf("a receiver has at most 2 severities, %d guests and %d time ranges", maxGuests, maxHourRanges))
	}
	for _, g := range r.Guests {
		if err := names.Guest(g); err != nil {
			return errdefs.At("guests", err)
		}
	}
	if after := time.Duration(r.AfterSeconds) * time.Second; after < 0 || after > maxDelay {
		return errdefs.At("after_seconds", fmt.Errorf("the escalation delay must be between 0 and %v, not %v", maxDelay, after))
	}
	if remind := time.Duration(r.RemindSeconds) * time.Second; remind > 0 && (remind < minReminder || remind > maxDelay) {
		return errdefs.At("remind_seconds", fmt.Errorf("the reminder interval must be between %v and %v, not %v", minReminder, maxDelay, remind))
	}
	_, err := r.Schedule()
	return err
}

func oneOf(what, value string, all ...string) error {
	if slices.Contains(all, value) {
		return nil
	}
	return fmt.Errorf("%s %s, not with %q", what, strings.Join(all, ", "), textfmt.Short(value, maxShownLen))
}

func checkServer(server string) error {
	host, port, err := net.SplitHostPort(server)
	n, perr := strconv.ParseUint(port, 10, 16)
	if err != nil || perr != nil || n == 0 || host == "" || strings.ContainsAny(host, " /@") {
		return errdefs.At("server", fmt.Errorf("%q is not a server address; specify HOST:PORT", textfmt.Short(server, maxShownLen)))
	}
	return nil
}

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" {
		return errdefs.At("url", fmt.Errorf("a URL must begin with https:// or http:// and a host: %q", textfmt.Short(redactURL(text), maxShownLen)))
	}
	return nil
}

// redactURL returns the part of a URL that is not secret.
func redactURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return ""
	}
	if u.Path == "" && u.RawQuery == "" {
		return u.Scheme + "://" + u.Host
	}
	return u.Scheme + "://" + u.Host + "/…"
}
