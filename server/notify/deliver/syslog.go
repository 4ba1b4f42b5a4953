package deliver

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

const enterprise = eventformat.Enterprise

// Severities and the facility of RFC 5424.
const (
	facilityDaemon = 3
	sevAlert       = 1
	sevWarning     = 4
	sevNotice      = 5
	sevInfo        = 6
)

const (
	maxDatagram = 2048 // bytes that a receiver should accept (RFC 5424)
	maxLine     = 8192
	closeWait   = 2 * time.Second
)

// event is one alarm's change, for automated receivers.
type event struct {
	alarms.Alarm
	what string // "raised", "cleared", "open" or "test"
}

// events splits a letter into one event per alarm.
func events(l Letter) (all []event) {
	if l.Test {
		all = append(all, event{alarms.Alarm{ID: "test", Code: "test", Severity: alarms.Warning, Text: "This is a test. Nothing has happened."}, "test"})
	}
	for _, a := range l.New {
		all = append(all, event{a, "raised"})
	}
	for _, a := range l.Over {
		all = append(all, event{a, "cleared"})
	}
	for _, a := range l.Still {
		all = append(all, event{a, "open"})
	}
	return all
}

// syslogLine formats an event as an RFC 5424 line.
func syslogLine(e event, l Letter, limit int) string {
	severity := sevWarning
	switch {
	case e.what == "test":
		severity = sevInfo
	case e.what == "cleared":
		severity = sevNotice
	case e.Severity == alarms.Critical:
		severity = sevAlert
	}
	var b strings.Builder
	fmt.Fprintf(&b, "<%d>1 %s %s pollux %d alarm [alarm@%s", facilityDaemon*8+severity, l.At.UTC().Format("2006-01-02T15:04:05.000Z"), token(l.From), os.Getpid(), enterprise)
	for _, p := range [][2]string{
		{"event", e.what}, {"id", e.ID}, {"code", e.Code}, {"severity", string(e.Severity)}, {"guest", e.Guest}, {"host", e.Host}, {"subject", e.Subject}, {"cluster", l.Cluster},
	} {
		if p[1] != "" {
			b.WriteString(eventformat.Parameter(p[0], textfmt.Short(p[1], maxText/4)))
		}
	}
	b.WriteString("] \xef\xbb\xbf") // the BOM marks the message as UTF-8
	text := map[string]string{"cleared": "Cleared: ", "open": "Still open: "}[e.what] + e.Text
	if e.Remedy != "" && e.what != "cleared" {
		text += " Action: " + e.Remedy
	}
	return b.String() + textfmt.Short(text, max(limit-b.Len(), 3))
}

// token converts s to a syslog header field.
func token(s string) string {
	if s = strings.ReplaceAll(ascii(s), " ", "?"); s != "" {
		return s
	}
	return "-"
}

// errNoClientCert is added to an error if the server requested a client certificate and none was sent. The server's own
// alert may be lost: in TLS 1.3 it comes after the handshake, just before the disconnect.
var errNoClientCert = errors.New("it requested a client certificate, and none is configured")

// withSyslog calls talk with a connection to the syslog server.
func withSyslog(ctx context.Context, r alert.Receiver, talk func(net.Conn) error) (err error) {
	network := "tcp"
	if r.Security == alert.UDP {
		network = "udp"
	}
	var c net.Conn
	d := net.Dialer{}
	c, err = d.DialContext(ctx, network, r.Server)
	if err != nil {
		return fmt.Errorf("connect to the syslog server %s: %w", r.Server, err)
	}
	defer c.Close()
	raw := c
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) { // don't delay the daemon's shutdown
			raw.Close()
		}
	})()
	if end, ok := ctx.Deadline(); ok {
		_ = c.SetDeadline(end)
	}
	if r.Security == alert.TLS {
		host, _, _ := net.SplitHostPort(r.Server)
		config := tlsConfig(r, host)
		if r.Certificate == "" {
			asked := false
			config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				asked = true
				return new(tls.Certificate), nil
			}
			defer func() {
				if err != nil && asked {
					err = fmt.Errorf("%w: %w", err, errNoClientCert)
				}
			}()
		}
		secure := tls.Client(c, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			return fmt.Errorf("TLS handshake with the syslog server %s: %w", r.Server, err)
		}
		c = secure
	}
	return talk(c)
}

func sendSyslog(ctx context.Context, r alert.Receiver, l Letter) error {
	return withSyslog(ctx, r, func(c net.Conn) (err error) {
		limit := maxLine
		if r.Security == alert.UDP {
			limit = maxDatagram
		}
		for _, line := range syslogLines(l, limit) {
			if r.Security == alert.UDP {
				_, err = io.WriteString(c, line)
			} else {
				_, err = fmt.Fprintf(c, "%d %s", len(line), line) // RFC 5425 and RFC 6587, 3.4.1
			}
			if err != nil {
				return fmt.Errorf("write to the syslog server %s: %w", r.Server, err)
			}
		}
		if r.Security == alert.UDP {
			return nil
		}
		return closeAndWait(c, r.Server)
	})
}

// closeAndWait half-closes the connection and waits for the server to close it. Syslog has no other confirmation of
// delivery.
func closeAndWait(c net.Conn, server string) error {
	if w, ok := c.(interface{ CloseWrite() error }); ok {
		if err := w.CloseWrite(); err != nil {
			return fmt.Errorf("write to the syslog server %s: %w", server, err)
		}
	}
	_ = c.SetReadDeadline(time.Now().Add(closeWait))
	_, err := io.Copy(io.Discard, io.LimitReader(c, maxLine))
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("the syslog server %s closed the connection: %w", server, err)
	}
	return nil
}
