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
	addressesMax = 20
	addressMax   = 254 // RFC 5321
	urlMax       = 2000
	caMax        = 6 << 10
	keyMax       = 4 << 10
	templateMax  = 4 << 10
	secretMax    = 1024
	guestsMax    = 100
	hoursMax     = 14
	afterMax     = 7 * 24 * time.Hour
	remindLeast  = 5 * time.Minute
	everyLeast   = 10 * time.Second
	everyMost    = 24 * time.Hour
	snmpLeast    = 8 // characters of a passphrase, RFC 3414
	shownMax     = 60
)

// Microsoft 365's token endpoint, and the scope that grants all of the application's rights on its mail server.
const (
	microsoftLogin = "login.microsoftonline.com"
	microsoftScope = "https://outlook.office365.com/.default"
)

// SetDefaults fills in the settings that the administrator has left empty.
func (r *Receiver) Complete() {
	usual := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	port := func(p string) {
		if _, _, err := net.SplitHostPort(r.Server); err != nil && r.Server != "" {
			r.Server = net.JoinHostPort(strings.Trim(r.Server, "[]"), p)
		}
	}
	r.Site = shownURL(r.URL)
	switch r.Kind {
	case Email:
		usual(&r.Security, StartTLS)
		port(map[string]string{StartTLS: "587", TLS: "465"}[r.Security] + map[bool]string{true: "25"}[r.Security == Plain])
		if a, err := mail.ParseAddress(r.User); err == nil && a.Address == r.User { // many servers require the sender to match the login
			usual(&r.From, r.User)
		}
		if len(r.To) > 0 {
			usual(&r.From, r.To[0])
		}
		if u, err := url.Parse(r.TokenURL); err == nil && u.Host == microsoftLogin {
			usual(&r.Scope, microsoftScope)
		}
	case Syslog:
		usual(&r.Security, TLS)
		port(map[bool]string{true: "6514", false: "514"}[r.Security == TLS])
	case SNMP:
		usual(&r.Authentication, "sha256")
		usual(&r.Encryption, "aes")
		if r.Encryption != Plain {
			usual(&r.Privacy, r.Secret)
		}
		port("162")
	case Webhook:
		usual(&r.Format, JSON)
	case Collector:
		if usual(&r.Format, map[bool]string{true: FHIR, false: JSON}[r.URL != ""]); !r.HasURL() {
			usual(&r.Security, TLS)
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
		return fmt.Errorf("unknown receiver kind %q; the kinds are %v", textfmt.Short(string(r.Kind), shownMax), Kinds)
	}
	for _, f := range []struct {
		field, what, value string
		most               int
	}{
		{"user", "the user", r.User, addressMax}, {"secret", "the secret", r.Secret, secretMax}, {"privacy", "the privacy passphrase", r.Privacy, secretMax},
		{"url", "the URL", r.URL, urlMax}, {"server", "the server", r.Server, addressMax}, {"template", "the template", r.Template, templateMax}, {"ca", "the list of certificates", r.CA, caMax},
		{"certificate", "the certificate", r.Certificate, caMax}, {"key", "its key", r.Key, keyMax}, {"token_url", "the token's URL", r.TokenURL, urlMax}, {"client_id", "the client's ID", r.ClientID, addressMax}, {"client_secret", "the client's secret", r.ClientSecret, secretMax}, {"scope", "the scope", r.Scope, urlMax},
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
	return errors.Join(r.checkWay(), r.checkWishes())
}

// CheckNew is Check with further rules that apply only to new receivers. Stored ones keep working.
func (r *Receiver) CheckNew() error {
	if err := r.Check(); err != nil {
		return err
	}
	if u, err := url.Parse(r.URL); err == nil && u.Scheme == "http" && !IsOwn(u.Hostname()) {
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
func IsOwn(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.IsLoopback()
}

func (r *Receiver) checkWay() error {
	switch r.Kind {
	case Email:
		return r.checkEmail()
	case Webhook:
		if !slices.Contains(Formats, r.Format) {
			return errdefs.At("format", fmt.Errorf("unknown format %q; the formats are %v", textfmt.Short(r.Format, shownMax), Formats))
		}
		if (r.Template != "") != (r.Format == Template) {
			return errdefs.At("template", fmt.Errorf("a template must be used with the format %q, and only with it", Template))
		}
		return checkURL(r.URL)
	case Heartbeat:
		if every := r.Every(); every < everyLeast || every > everyMost {
			return errdefs.At("every_seconds", fmt.Errorf("the heartbeat interval must be between %v and %v, not %v", everyLeast, everyMost, every))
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
	if len(r.To) == 0 || len(r.To) > addressesMax {
		return errdefs.At("to", fmt.Errorf("a mail goes to 1 to %d addresses, not to %d", addressesMax, len(r.To)))
	}
	for _, a := range append([]string{r.From}, r.To...) {
		field := "from"
		if slices.Contains(r.To, a) {
			field = "to"
		}
		parsed, err := mail.ParseAddress(a)
		if err != nil || parsed.Address != a || len(a) > addressMax || textfmt.Text(a) != a {
			return errdefs.At(field, fmt.Errorf("%q is not a valid mail address; specify one like ann@hospital.example", textfmt.Short(a, shownMax)))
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
		return errdefs.At("token_url", fmt.Errorf("the token's URL must begin with https:// and a host: %q", textfmt.Short(r.TokenURL, shownMax)))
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
	if len(r.Secret) < snmpLeast || r.Encryption != Plain && len(r.Privacy) < snmpLeast {
		return errdefs.At("secret", fmt.Errorf("an SNMPv3 passphrase has at least %d characters", snmpLeast))
	}
	return nil
}

func (r *Receiver) checkWishes() error {
	for _, s := range r.Severities {
		if s != alarms.Act && s != alarms.Careful {
			return fmt.Errorf("unknown severity %q; use %s or %s", textfmt.Short(string(s), shownMax), alarms.Act, alarms.Careful)
		}
	}
	if len(r.Severities) > 2 || len(r.Guests) > guestsMax || len(r.Hours) > hoursMax {
		return errdefs.At("hours", fmt.Errorf("a receiver has at most 2 severities, %d guests and %d time ranges", guestsMax, hoursMax))
	}
	for _, g := range r.Guests {
		if err := names.Guest(g); err != nil {
			return errdefs.At("guests", err)
		}
	}
	if after := time.Duration(r.AfterSeconds) * time.Second; after < 0 || after > afterMax {
		return errdefs.At("after_seconds", fmt.Errorf("the escalation delay must be between 0 and %v, not %v", afterMax, after))
	}
	if remind := time.Duration(r.RemindSeconds) * time.Second; remind > 0 && (remind < remindLeast || remind > afterMax) {
		return errdefs.At("remind_seconds", fmt.Errorf("the reminder interval must be between %v and %v, not %v", remindLeast, afterMax, remind))
	}
	_, err := r.Schedule()
	return err
}

func oneOf(what, value string, all ...string) error {
	if slices.Contains(all, value) {
		return nil
	}
	return fmt.Errorf("%s %s, not with %q", what, strings.Join(all, ", "), textfmt.Short(value, shownMax))
}

func checkServer(server string) error {
	host, port, err := net.SplitHostPort(server)
	n, perr := strconv.ParseUint(port, 10, 16)
	if err != nil || perr != nil || n == 0 || host == "" || strings.ContainsAny(host, " /@") {
		return errdefs.At("server", fmt.Errorf("%q is not a server address; specify HOST:PORT", textfmt.Short(server, shownMax)))
	}
	return nil
}

func checkURL(text string) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Hostname() == "" {
		return errdefs.At("url", fmt.Errorf("a URL must begin with https:// or http:// and a host: %q", textfmt.Short(shownURL(text), shownMax)))
	}
	return nil
}

// redactURL returns the part of a URL that is not secret.
func shownURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return ""
	}
	if u.Path == "" && u.RawQuery == "" {
		return u.Scheme + "://" + u.Host
	}
	return u.Scheme + "://" + u.Host + "/…"
}
