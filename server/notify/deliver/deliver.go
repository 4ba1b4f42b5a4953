// Package deliver sends alerts to receivers by mail, webhook, syslog and SNMP. It also sends heartbeats, and events to
// collectors.
//
// The text of an alarm can't inject a header, log line, command or key. Data goes only to the destination that an
// administrator configured: redirects are not followed. Errors contain no secrets.
package deliver

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
)

// Letter is a message with the context needed to deliver it.
type Letter struct {
	alertpolicy.Message
	// Test marks a test message, which has no alarms.
	Test bool
	// Heads are checkpoints of sealed logs. A letter with them has no alarms either.
	Heads []string
	At    time.Time
	// Now is the one-sentence summary of the cluster. It may name any guest.
	Now string
	// From is the member that sends it.
	From string
	// Cluster is the cluster's id.
	Cluster string
	// Pages are the URLs of the members' web consoles, such as "https://10.77.1.1:7702", the sender's first.
	Pages []string
}

const (
	// timeout limits a delivery, or for mail the connection setup.
	timeout = 30 * time.Second
	// mailTimeout limits a mail delivery to all addresses, and mailStepTimeout to one. Servers that scan for viruses
	// are slow, and disconnecting before their reply causes a duplicate. Other members wait longer than mailTimeout
	// before they send too (alertpolicy.SendDelay).
	mailTimeout, mailStepTimeout = 70 * time.Second, 55 * time.Second
)

// Miss is an address that a letter has not reached.
type Miss struct {
	Index   int  // in the receiver's list
	Tried   bool // false if time ran out first
	Refused bool // permanently; otherwise the server may accept it later
	Text    string
}

// partialError is the error of a delivery that did not reach all addresses.
type partialError struct {
	error
	misses  []Miss
	reached bool
}

func (m *partialError) Unwrap() error { return m.error }

// Missed returns the addresses that a letter did not reach, and whether it reached any.
func Missed(err error) (misses []Miss, reached bool) {
	var m *partialError
	if !errors.As(err, &m) {
		return nil, err == nil
	}
	return m.misses, m.reached
}

// IsPartly reports whether a letter reached some addresses and all others were refused, so that an early retry is
// pointless.
func IsPartly(err error) bool {
	misses, reached := Missed(err)
	return err != nil && reached && !slices.ContainsFunc(misses, func(m Miss) bool { return !m.Refused })
}

// Send delivers a letter. An error includes a remedy if one is known.
func Send(ctx context.Context, r alert.Receiver, l Letter) error {
	limit := timeout
	if r.Kind == alert.Email {
		limit = mailTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, list := range []*[]alarms.Alarm{&l.New, &l.Over, &l.Still} {
		*list = redact(*list)
	}
	var err error
	switch r.Kind {
	case alert.Email:
		err = sendMail(ctx, r, l)
	case alert.Webhook:
		err = callWebhook(ctx, r, l)
	case alert.Syslog:
		err = sendSyslog(ctx, r, l)
	case alert.SNMP:
		err = sendSNMP(ctx, r, l)
	case alert.Heartbeat:
		err = sendHeartbeat(ctx, r)
	case alert.Collector:
		return testCollector(ctx, r, l) // it gets no other letters
	default:
		err = fmt.Errorf("unsupported receiver kind %q", r.Kind)
	}
	return explain(err, r)
}

// redact removes what only operators may read.
func redact(all []alarms.Alarm) []alarms.Alarm {
	out := make([]alarms.Alarm, len(all))
	for i, a := range all {
		a.Detail = ""
		out[i] = a
	}
	return out
}

// explain adds a remedy to err, and removes secrets that a library or the server has echoed.
func explain(err error, r alert.Receiver) error {
	if err == nil {
		return nil
	}
	text := textfmt.Text(err.Error())
	for _, secret := range []string{r.Secret, r.Privacy, r.URL, r.ClientSecret} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "(hidden)")
		}
	}
	var unknown x509.UnknownAuthorityError
	var name x509.HostnameError
	var dns *net.DNSError
	var record tls.RecordHeaderError
	var invalid x509.CertificateInvalidError
	advice := ""
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		advice = "its certificate has expired, or this member's clock is wrong: renew the server's certificate"
	case errors.As(err, &name) && len(name.Certificate.DNSNames)+len(name.Certificate.IPAddresses) == 0:
		advice = "its certificate has only a common name: reissue it with the name as subjectAltName"
	case errors.Is(err, errNoClientCert), strings.Contains(text, "tls: certificate required"), strings.Contains(text, "tls: bad certificate"), strings.Contains(text, "tls: unknown certificate authority") && strings.Contains(text, "remote error"):
		advice = "it requires a trusted client certificate: specify one with --certificate and --key-file"
	case errors.As(err, &unknown):
		advice = "its certificate is signed by an unknown CA: specify the CA's certificate file with --ca"
	case errors.As(err, &name):
		advice = "use the server name that is in its certificate"
	case errors.As(err, &record):
		advice = "it does not use TLS on this port: try another port, or another --security"
	case errors.As(err, &dns):
		advice = "check this member's DNS server, or specify an IP address"
	case errors.Is(err, syscall.ECONNREFUSED):
		advice = "nothing listens there: is the port right?"
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, syscall.ETIMEDOUT), errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), isTimeout(err):
		advice = "it is not responding: check the route from this member, and firewalls"
	}
	if advice != "" {
		text += ": " + advice
	}
	return &explainedError{text, err}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// explainedError wraps an error with a different message.
type explainedError struct {
	text string
	err  error
}

func (t *explainedError) Error() string { return t.text }
func (t *explainedError) Unwrap() error { return t.err }

// tlsConfig trusts the receiver's own CA, or those of this member's system.
func tlsConfig(r alert.Receiver, host string) *tls.Config {
	var roots *x509.CertPool
	if r.CA != "" {
		roots = x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(r.CA))
	}
	c := pki.ExternalConfig(roots, host)
	if pair, err := tls.X509KeyPair([]byte(r.Certificate), []byte(r.Key)); err == nil { // validated when the receiver was added
		// Send it even if the server names other CAs: it may pin this certificate.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return c
}
