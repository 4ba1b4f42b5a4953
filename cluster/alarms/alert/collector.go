package alert

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"

	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Collector formats besides JSON.
const (
	ATNA = "atna" // DICOM audit messages, by syslog
	FHIR = "fhir" // AuditEvents of release 4, by HTTP
)

// CollectorFormats lists all collector formats.
var CollectorFormats = []string{JSON, ATNA, FHIR}

// checkCollector validates a collector. Events contain people's names and addresses, so they leave a member only over
// TLS.
func (r *Receiver) checkCollector() error {
	switch {
	case !slices.Contains(CollectorFormats, r.Format):
		return errdefs.At("format", fmt.Errorf("unknown collector format %q; the formats are %v", textfmt.Short(r.Format, maxShownLen), CollectorFormats))
	case len(r.Severities)+len(r.Guests)+len(r.Hours) > 0 || r.AfterSeconds != 0 || r.RemindSeconds != 0:
		return errors.New("a collector gets all events, at all times: it has no severities, guests, hours or reminders")
	case r.HasURL() && r.Server != "", !r.HasURL() && (r.URL != "" || r.Secret != ""):
		return errdefs.At("server", fmt.Errorf("events are sent to a server in the formats %s and %s, or to a URL with an optional secret in the format %s", JSON, ATNA, FHIR))
	case r.HasURL():
		if err := checkURL(r.URL); err != nil {
			return err
		}
		if u, _ := url.Parse(r.URL); u.Scheme != "https" && !IsLoopback(u.Hostname()) {
			return errdefs.At("url", errors.New("sending events requires TLS: use a URL that begins with https://"))
		}
		return nil
	}
	if err := checkServer(r.Server); err != nil {
		return err
	}
	if host, _, _ := net.SplitHostPort(r.Server); r.Security != TLS && (r.Security != TCP || !IsLoopback(host)) {
		return errdefs.At("security", fmt.Errorf("events are sent over %s, or over %s to a local relay, not over %q to %s", TLS, TCP, textfmt.Short(r.Security, maxShownLen), textfmt.Short(host, maxShownLen)))
	}
	return nil
}
