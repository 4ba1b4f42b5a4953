package member

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
)

// A cluster notifies a receiver of its alarms, end to end: API, document store, poll, delivery, event log. The
// receiver's secrets are never returned.
func TestAReceiverIsNotified(t *testing.T) {
	t.Parallel()
	a := founder(t)
	came := make(chan string, 100)
	s := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		came <- string(b)
	}))
	defer s.Close()
	r := console.AddReceiverRequest{Receiver: alert.Receiver{Settings: alert.Settings{Name: "hook", Kind: alert.Webhook}, Secrets: alert.Secrets{URL: s.URL + "/secret-path"}}}
	if _, err := a.client.AddReceiver(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	if _, err := a.client.AddReceiver(t.Context(), r); !isCode(err, console.CodeRefused) {
		t.Errorf("a second one of the name: %v", err)
	}
	if test, err := a.client.TestReceiver(t.Context(), "hook", console.TestReceiverRequest{}); err != nil || !test.Arrived || test.Member != "a" {
		t.Errorf("a test: %+v, %v", test, err)
	}
	// A user who does not know its URL changes the receiver, and it is still reached.
	changed := console.AddReceiverRequest{Receiver: alert.Receiver{Settings: alert.Settings{Name: "hook", Kind: alert.Webhook, RemindSeconds: 600}}, Replace: true, KeepSecrets: true}
	if _, err := a.client.AddReceiver(t.Context(), changed); err != nil {
		t.Fatal(err)
	}
	if test, err := a.client.TestReceiver(t.Context(), "hook", console.TestReceiverRequest{}); err != nil || !test.Arrived {
		t.Errorf("a test after a change: %+v, %v", test, err)
	}
	a.eventually("the alarm about the key without a copy is delivered", func() bool {
		select {
		case body := <-came:
			return strings.Contains(body, "key-not-copied")
		default:
			return false
		}
	})
	a.eventually("it is in the document store", func() bool {
		all, err := a.client.Receivers(t.Context())
		return err == nil && len(all) == 1 && all[0].By == "a" && all[0].Open > 0 && strings.HasSuffix(all[0].Site, "/…")
	})
	a.eventually("it is an event, without the URL", func() bool {
		events, err := a.client.Events(t.Context(), 100, "")
		if err != nil {
			return false
		}
		notified := false
		for _, e := range events {
			for _, v := range e.Detail {
				if text, ok := v.(string); ok && strings.Contains(text, "secret-path") {
					t.Errorf("the event log has the URL: %+v", e)
				}
			}
			notified = notified || e.Kind == "alert"
		}
		return notified
	})
	if _, err := a.client.RemoveReceiver(t.Context(), "hook", console.RemoveReceiverRequest{}); err != nil {
		t.Error(err)
	}
}
