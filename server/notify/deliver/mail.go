package deliver

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"
	"golang.org/x/net/idna"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// passwordMechanisms are the SMTP authentication mechanisms to try first. The connection is encrypted, and any password
// backend can verify a plain password. Servers also offer mechanisms that don't work with their accounts, such as NTLM
// in Exchange and CRAM-MD5 in Postfix.
var passwordMechanisms = []mail.SMTPAuthType{mail.SMTPAuthPlain, mail.SMTPAuthLogin, mail.SMTPAuthSCRAMSHA256, mail.SMTPAuthSCRAMSHA1, mail.SMTPAuthCramMD5}

// sendMail sends a separate mail to each address, so that a refused one does not affect the others.
func sendMail(ctx context.Context, r alert.Receiver, l Letter) error {
	r.From = punycodeDomain(r.From)
	letters := make([]*mail.Msg, len(r.To))
	for i, to := range r.To {
		m, err := composeMail(r, l, punycodeDomain(to))
		if letters[i] = m; err != nil {
			return fmt.Errorf("write a mail to %s: %w", textfmt.Text(to), err)
		}
	}
	c, err := mailClient(ctx, r, letters)
	if err != nil {
		return err
	}
	m := &partialError{}
	var server *smtp.Client // nil without a usable connection
	fresh := true           // no mail was attempted on this connection yet
	defer func() {
		if server != nil {
			_ = server.Quit() // the reply does not matter
		}
	}()
	var problems []string
	for i := 0; i < len(letters); i++ {
		letter := letters[i]
		if server == nil {
			fresh = true
			if server, err = c.DialToSMTPClientWithContext(ctx); err != nil {
				err = cmp.Or(ctx.Err(), err)
				for ; i < len(letters); i++ {
					m.misses = append(m.misses, Miss{Index: i, Text: fmt.Sprintf("send mail through %s: %v", r.Server, err)})
				}
				break
			}
		}
		err = c.SendWithSMTPClient(server, letter)
		if letter.IsDelivered() {
			m.reached, fresh = true, false
			if err != nil { // the connection is unusable for the next mail
				server = disconnect(server)
			}
			continue
		}
		code := 0 // 0: the server hung or disconnected
		if refusal, ok := errors.AsType[*mail.SendError](err); ok {
			code = refusal.ErrorCode()
		}
		if code == 0 || code == smtpClosing {
			server = disconnect(server)
			if !fresh && !isTimeout(err) && ctx.Err() == nil { // many servers limit the mails per connection
				i--
				continue
			}
			err = cmp.Or(ctx.Err(), err)
		}
		fresh = false
		text := err.Error()
		if code != 0 { // strip the command and the recipients, which the library adds
			_, text, _ = strings.Cut(text, ": ")
			text, _, _ = strings.Cut(text, ", affected ")
		}
		m.misses = append(m.misses, Miss{Index: i, Tried: true, Refused: code >= 500, Text: text})
		problems = append(problems, r.To[i]+": "+text)
	}
	switch {
	case len(m.misses) == 0:
		return nil
	case m.reached:
		m.error = fmt.Errorf("the mail server %s rejected the mail for %d of %d addresses: %s", r.Server, len(m.misses), len(letters), strings.Join(problems, "; "))
	case len(problems) > 0 && ctx.Err() == nil:
		m.error = fmt.Errorf("the mail server %s rejected the mail: %s", r.Server, problems[0])
	default:
		m.error = fmt.Errorf("send mail through %s: %w", r.Server, err)
	}
	return m
}

// smtpClosing is the reply of a server that closes the connection (RFC 5321, 4.2.3).
const smtpClosing = 421

// needsUnicode reports whether an address of the mail has a non-ASCII local part.
func needsUnicode(m *mail.Msg) bool {
	from, _ := m.GetSender(false)
	to, _ := m.GetRecipients()
	return slices.ContainsFunc(append(to, from), func(a string) bool { return ascii(a) != a })
}

// disconnect closes the connection without QUIT, and returns nil.
func disconnect(server *smtp.Client) *smtp.Client {
	_ = server.Close()
	return nil
}

// punycodeDomain converts an address's domain to ASCII: "münchen.example" becomes "xn--mnchen-3ya.example".
func punycodeDomain(address string) string {
	at := strings.LastIndexByte(address, '@')
	if domain, err := idna.Lookup.ToASCII(address[at+1:]); err == nil {
		return address[:at+1] + domain
	}
	return address
}

// mailClient returns a client configured to send the given mails.
func mailClient(ctx context.Context, r alert.Receiver, letters []*mail.Msg) (*mail.Client, error) {
	host, port, err := net.SplitHostPort(r.Server)
	if err != nil {
		return nil, err
	}
	number, err := strconv.Atoi(port)
	if err != nil {
		return nil, err
	}
	options := []mail.Option{
		mail.WithPort(number), mail.WithTimeout(mailStepTimeout), mail.WithHELO(heloName(r.Server)), mail.WithTLSConfig(tlsConfig(r, host)), mail.WithoutNoop(),
		mail.WithDialContextFunc(func(dial context.Context, network, address string) (net.Conn, error) {
			return connect(dial, ctx, network, address, r, host)
		}),
	}
	if !slices.ContainsFunc(letters, needsUnicode) {
		// Requesting SMTPUTF8 needlessly bounces the mail at any relay that lacks it.
		options = append(options, mail.WithoutSMTPUTF8())
	}
	switch r.Security {
	case alert.TLS:
		options = append(options, mail.WithTLSPolicy(mail.TLSOpportunistic)) // the connection has it from the beginning
	case alert.Plain:
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	default:
		options = append(options, mail.WithTLSPolicy(mail.TLSMandatory))
	}
	if r.TokenURL != "" {
		token, err := fetchToken(ctx, r)
		if err != nil {
			return nil, err
		}
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthXOAUTH2), mail.WithUsername(r.User), mail.WithPassword(token))
	} else if r.User != "" {
		options = append(options, mail.WithOpportunisticSMTPAuth(passwordMechanisms...), mail.WithUsername(r.User), mail.WithPassword(r.Secret))
	}
	c, err := mail.NewClient(host, options...)
	if err != nil {
		return nil, fmt.Errorf("prepare a mail to %s: %w", r.Server, err)
	}
	return c, nil
}

// connect dials a mail server. The connection is closed when whole is done: the library's timeout is per step, so a
// hung server would use it up for each address.
func connect(dial, whole context.Context, network, address string, r alert.Receiver, host string) (net.Conn, error) {
	dial, cancel := context.WithTimeout(dial, timeout)
	defer cancel()
	var d net.Dialer
	c, err := d.DialContext(dial, network, address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(whole, func() { c.Close() })
	if r.Security != alert.TLS {
		return c, nil
	}
	t := tls.Client(c, tlsConfig(r, host))
	if err := t.HandshakeContext(dial); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return t, nil
}

func composeMail(r alert.Receiver, l Letter, to string) (*mail.Msg, error) {
	m := mail.NewMsg()
	if err := errors.Join(m.FromFormat("Pollux", r.From), m.To(to)); err != nil {
		return nil, err
	}
	m.Subject(subject(l))
	m.SetDateWithValue(l.At)
	// Suppress out-of-office replies and read receipts.
	m.SetGenHeader("Auto-Submitted", "auto-generated")
	m.SetGenHeader("X-Auto-Response-Suppress", "All")
	_, domain, _ := strings.Cut(r.From, "@")
	m.SetMessageIDWithValue(fmt.Sprintf("%d.%s.%s@%s", l.At.UnixNano(), l.From, r.Name, domain))
	if first := firstOf(l); first.ID != "" {
		// Lets mail clients thread the messages of an alarm.
		m.SetGenHeader(mail.HeaderReferences, fmt.Sprintf("<%s.%s@%s>", textfmt.Shell(first.ID), l.Cluster, domain))
	}
	if urgent(l.New) {
		m.SetImportance(mail.ImportanceHigh)
	}
	m.SetBodyString(mail.TypeTextPlain, body(r, l, 0))
	return m, nil
}

func firstOf(l Letter) alarms.Alarm {
	for _, list := range [][]alarms.Alarm{l.New, l.Over, l.Still} {
		if len(list) > 0 {
			return list[0]
		}
	}
	return alarms.Alarm{}
}

// heloName returns this machine's fully qualified name, or else its address literal (RFC 5321). Many servers refuse a
// name without a domain.
func heloName(server string) string {
	if name, err := os.Hostname(); err == nil && strings.Contains(strings.Trim(name, "."), ".") && !strings.HasPrefix(name, "localhost") {
		return name
	}
	c, err := net.DialTimeout("udp", server, time.Second) // sends nothing
	if err != nil {
		return "[127.0.0.1]"
	}
	defer c.Close()
	host, _, _ := net.SplitHostPort(c.LocalAddr().String())
	if strings.Contains(host, ":") {
		host = "IPv6:" + host
	}
	return "[" + host + "]"
}
