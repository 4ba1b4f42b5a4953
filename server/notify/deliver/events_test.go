package deliver

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

var threeEvents = []eventformat.Event{{Event: audit.Event{Seq: 1}, Line: []byte("one")}, {Event: audit.Event{Seq: 2}, Line: []byte("two")}, {Event: audit.Event{Seq: 3}, Line: []byte("three")}}

// Writing to a connection succeeds whatever the server does with it.
func TestWhenEventsHaveArrivedAtASyslogServer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		serve   func(*net.TCPConn)
		arrived int
	}{
		"it reads all": {func(c *net.TCPConn) {
			if b, _ := io.ReadAll(c); !bytes.HasSuffix(b, []byte("] three")) {
				t.Errorf("it got %q", b)
			}
		}, 3},
		"it dies with some unread": {func(c *net.TCPConn) { _, _ = c.Read(make([]byte, 10)) }, 0},
		"it resets at the end":     {func(c *net.TCPConn) { _, _ = io.ReadAll(c); _ = c.SetLinger(0) }, 0},
	} {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			defer l.Close()
			if conn, err := l.AcceptTCP(); err == nil {
				c.serve(conn)
				conn.Close()
			}
		}()
		r := alert.Receiver{Settings: alert.Settings{Kind: alert.Collector, Format: alert.JSON, Server: l.Addr().String(), Security: alert.TCP}}
		if n, err := Events(t.Context(), r, threeEvents); n != c.arrived || (err == nil) != (n == 3) {
			t.Errorf("%s: %d have arrived, %v", name, n, err)
		}
	}
}

// A balancer with no server behind it takes the connection, and ends it in an orderly way.
func TestAServerThatHangsUpFirstHasNothing(t *testing.T) {
	ours, theirs := net.Pipe()
	theirs.Close()
	if err := confirmDelivery(t.Context(), ours, timeout); err == nil || !strings.Contains(err.Error(), "closed the connection first") {
		t.Error(err)
	}
}

func TestEventsGoToAFHIRServerOneByOne(t *testing.T) {
	came := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var resource struct{ ResourceType string }
		switch err := json.NewDecoder(r.Body).Decode(&resource); {
		case r.URL.Path != "/fhir/AuditEvent":
			_, _ = io.WriteString(w, "<html>Log in</html>")
		case err != nil, resource.ResourceType != "AuditEvent", !strings.HasPrefix(r.Header.Get("Content-Type"), "application/fhir+json"), r.Header.Get("Authorization") != "Bearer s3cret":
			http.Error(w, "not so", http.StatusBadRequest)
		case came == 5:
			http.Error(w, "the disk is full", http.StatusInternalServerError)
		default:
			came++
			w.WriteHeader(http.StatusCreated)
		}
	}))
	defer s.Close()
	for _, c := range []struct {
		path     string
		arrived  int
		wantText string
	}{{"/fhir/", 3, ""}, {"/fhir/AuditEvent", 2, "event 3: "}, {"/portal", 0, "a web page"}} {
		r := alert.Receiver{Settings: alert.Settings{Kind: alert.Collector, Format: alert.FHIR}, Secrets: alert.Secrets{URL: s.URL + c.path, Secret: "s3cret"}}
		if n, err := Events(t.Context(), r, threeEvents); n != c.arrived || (err == nil) != (c.wantText == "") || err != nil && !strings.Contains(err.Error(), c.wantText) {
			t.Errorf("%s: %d have arrived, %v", c.path, n, err)
		}
	}
}
