package deliver

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

// Events delivers events to a collector in order. It returns how many have certainly arrived; some of the rest may have
// too.
func Events(ctx context.Context, r alert.Receiver, events []eventformat.Event) (arrived int, err error) {
	if r.Format == alert.FHIR {
		arrived, err = postEvents(ctx, r, events)
	} else if err = writeEvents(ctx, r, events); err == nil {
		arrived = len(events)
	}
	return arrived, explain(err, r)
}

// testCollector sends an event that is in no log, and has the number 0.
func testCollector(ctx context.Context, r alert.Receiver, l Letter) error {
	e := audit.Event{Time: l.At.UTC(), Host: l.From, Kind: "test", Actor: "daemon", Detail: map[string]any{"what": "this is a test, and nothing has happened"}}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = Events(ctx, r, []eventformat.Event{{Event: e, Line: line, Cluster: l.Cluster}})
	}
	return err
}

// postEvents creates one AuditEvent at a time. Each response confirms one event.
func postEvents(ctx context.Context, r alert.Receiver, events []eventformat.Event) (int, error) {
	u, err := url.Parse(r.URL)
	if err != nil {
		return 0, errors.New("its URL can't be read")
	}
	if !strings.HasSuffix(strings.TrimRight(u.Path, "/"), "/AuditEvent") {
		r.URL = u.JoinPath("AuditEvent").String()
	}
	for i, e := range events {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		err := doRequest(ctx, r, http.MethodPost, eventformat.FHIR(e), func(h http.Header) {
			h.Set("Content-Type", "application/fhir+json; charset=utf-8")
			h.Set("Accept", "application/fhir+json")
		})
		cancel()
		if err != nil {
			return i, fmt.Errorf("event %d: %w", e.Seq, err)
		}
	}
	return len(events), nil
}

// minCloseWait is the minimum time after the last write in which a disconnect by the syslog server is detected.
const minCloseWait = 200 * time.Millisecond

// writeEvents sends events over a new connection. Syslog has no acknowledgements, and writes to a dead connection are
// lost silently. The events therefore count as delivered only if the server keeps the connection open until this side
// closes it, and then closes it cleanly: TCP resets a connection that is closed with unread data.
func writeEvents(ctx context.Context, r alert.Receiver, events []eventformat.Event) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began := time.Now()
	return withSyslog(ctx, r, func(c net.Conn) error {
		listen := max(minCloseWait, 2*time.Since(began)) // which is more than a round trip
		form := map[string]func(eventformat.Event) []byte{alert.JSON: eventformat.Syslog, alert.ATNA: eventformat.ATNA}[r.Format]
		out := bufio.NewWriter(c)
		for _, e := range events {
			m := form(e)
			fmt.Fprintf(out, "%d %s", len(m), m) // RFC 5425
		}
		if err := out.Flush(); err != nil {
			return fmt.Errorf("write to the syslog server %s: %w", r.Server, err)
		}
		if err := confirmDelivery(ctx, c, listen); err != nil {
			return fmt.Errorf("the syslog server %s may not have read everything: %w", r.Server, err)
		}
		return nil
	})
}

func confirmDelivery(ctx context.Context, c net.Conn, listen time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(listen))
	switch _, err := c.Read(make([]byte, 1)); {
	case err == nil:
		return errors.New("it sends a response, which syslog never does: is the port right?")
	case !errors.Is(err, os.ErrDeadlineExceeded):
		return fmt.Errorf("it closed the connection first: %w", err)
	}
	end, _ := ctx.Deadline()
	_ = c.SetReadDeadline(end)
	layers := []net.Conn{c}
	if secure, is := c.(*tls.Conn); is {
		layers = append(layers, secure.NetConn())
	}
	for _, l := range layers {
		// TCP may already be closed if the server answered the TLS close at once. The reads below show how it ended.
		if err := l.(interface{ CloseWrite() error }).CloseWrite(); err != nil && l == c {
			return err
		}
	}
	for _, l := range layers {
		if _, err := io.Copy(io.Discard, l); err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
			return err
		}
	}
	return nil
}
