// Package deliver brings messages about alarms to receivers: by mail, to webhooks, syslog servers and SNMP managers. It also sends heartbeats,
// and brings events to collectors.
//
// Invariants. Whatever alarms say stays a text: it adds no header, no line of a log, no command and no key. Nothing is sent to any other place than
// the one that an administrator has named: redirects are not followed. An error names no secret.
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

// Letter is what a receiver gets.
type Letter struct {
	alertpolicy.Message
	// Test says that there are no alarms in it: somebody wants to see whether it arrives.
	Test bool
	// Heads are checkpoints of sealed logs. A letter with them has no alarms either.
	Heads []string
	At    time.Time
	// Now is one sentence about the whole cluster, as its pages begin with. It may name any guest.
	Now string
	// From is the member that sends it.
	From string
	// Cluster is the cluster's id.
	Cluster string
	// Pages are the addresses of the members' pages, as "https://10.77.1.1:7702", that of the sender first.
	Pages []string
}

const (
	// timeout bounds a delivery, and in one of mail the way to the server.
	timeout = 30 * time.Second
	// mailTime bounds a delivery of mail to all addresses, and mailStep that to one: servers that look for viruses take their time, and whoever hangs up
	// before they answer sends the same mail again. Other members wait for longer than mailTime before they send it, too (alertpolicy.Turn).
	mailTime, mailStep = 70 * time.Second, 55 * time.Second
)

// Miss is an address that a letter has not reached.
type Miss struct {
	Place   int  // in the receiver's list
	Tried   bool // otherwise there was no time for it
	Refused bool // for good; otherwise the server may take it later
	Text    string
}

// missed is the error of a delivery that has not reached all addresses.
type missed struct {
	error
	misses  []Miss
	reached bool
}

func (m *missed) Unwrap() error { return m.error }

// Missed returns the addresses that a letter has not reached. reached says that it has reached others.
func Missed(err error) (misses []Miss, reached bool) {
	var m *missed
	if !errors.As(err, &m) {
		return nil, err == nil
	}
	return m.misses, m.reached
}

// IsPartly reports that a letter has reached some addresses, and that the others are refused: trying them again soon is of no use.
func IsPartly(err error) bool {
	misses, reached := Missed(err)
	return err != nil && reached && !slices.ContainsFunc(misses, func(m Miss) bool { return !m.Refused })
}

// Send delivers a letter. The error says what went wrong and, where that is known, what to do about it.
func Send(ctx context.Context, r alert.Receiver, l Letter) error {
	limit := timeout
	if r.Kind == alert.Email {
		limit = mailTime
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for _, list := range []*[]alarms.Alarm{&l.New, &l.Over, &l.Still} {
		*list = public(*list)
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
		err = beat(ctx, r)
	case alert.Collector:
		return testCollector(ctx, r, l) // it gets no other letters
	default:
		err = fmt.Errorf("unsupported receiver kind %q", r.Kind)
	}
	return explain(err, r)
}

// public takes away what only operators may read.
func public(all []alarms.Alarm) []alarms.Alarm {
	out := make([]alarms.Alarm, len(all))
	for i, a := range all {
		a.Detail = ""
		out[i] = a
	}
	return out
}

// explain adds what to do, and takes away secrets that a library or the other side has repeated.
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
	case errors.Is(err, errUnknown), strings.Contains(text, "tls: certificate required"), strings.Contains(text, "tls: bad certificate"), strings.Contains(text, "tls: unknown certificate authority") && strings.Contains(text, "remote error"):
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
	return &told{text, err}
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// told is an error in other words.
type told struct {
	text string
	err  error
}

func (t *told) Error() string { return t.text }
func (t *told) Unwrap() error { return t.err }

// tlsConfig trusts the receiver's own CA, or those of this member's system.
func tlsConfig(r alert.Receiver, host string) *tls.Config {
	var roots *x509.CertPool
	if r.CA != "" {
		roots = x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(r.CA))
	}
	c := pki.Outside(roots, host)
	if pair, err := tls.X509KeyPair([]byte(r.Certificate), []byte(r.Key)); err == nil { // it was checked when it was ordered
		// Also where the server names other authorities: it may know this very certificate.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return c
}
