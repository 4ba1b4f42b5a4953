package deliver

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
)

func letter() Letter {
	a := alarms.New(alarms.Alarm{Code: alarms.GuestDown, Guest: "ehr", Text: "guest ehr is down <!channel> @everyone \"\n}", Detail: "password x"})
	return Letter{Message: alertpolicy.Message{New: []alarms.Alarm{a}}, At: time.Unix(1e9, 0), From: "w", Cluster: "c", Pages: []string{"https://10.77.1.1:7702"}}
}

// Each format is what its reader understands, and no alarm calls people or breaks out of its text.
func TestWebhooks(t *testing.T) {
	var got, authorization string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		got, authorization = string(b), r.Header.Get("Authorization")
	}))
	defer s.Close()
	for format, want := range map[string]string{
		alert.JSON: `"link":"https://10.77.1.1:7702/guests/ehr"`, alert.Slack: `"text":"Pollux: ACT NOW: guest ehr is down`, alert.Discord: `"parse":[]`,
		alert.Teams: `AdaptiveCard`, alert.Text: "Pollux: ACT NOW: guest ehr is down", alert.Template: `{"to": 7, "text": "Pollux: ACT NOW: guest ehr is down`,
	} {
		r := alert.Receiver{Settings: alert.Settings{Name: "chat", Kind: alert.Webhook, Format: format}, Secrets: alert.Secrets{URL: s.URL + "/secret-path", Secret: "token"}}
		if format == alert.Template {
			r.Template = `{"to": 7, "text": {{json .Subject}}}`
		}
		if err := Send(t.Context(), r, letter()); err != nil {
			t.Errorf("%s: %v", format, err)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "password x") || authorization != "Bearer token" {
			t.Errorf("%s: %q came, with %q", format, got, authorization)
		}
		if format != alert.Text && !json.Valid([]byte(got)) {
			t.Errorf("%s: no JSON: %s", format, got)
		}
		if format == alert.Slack {
			var gotPayload struct{ Text string }
			if err := json.Unmarshal([]byte(got), &gotPayload); err != nil || !strings.Contains(gotPayload.Text, "&lt;!channel&gt;") || strings.Contains(gotPayload.Text, "<!channel>") {
				t.Errorf("an alarm calls everybody: %q, %v", gotPayload.Text, err)
			}
		}
	}
}

// An error contains the other side's response, and never the URL, which may be a secret. Redirects are not followed.
func TestWebhooksThatFail(t *testing.T) {
	asked := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch asked++; r.URL.Path {
		case "/secret-moved":
			http.Redirect(w, r, "/elsewhere", http.StatusFound)
		default:
			http.Error(w, "no such channel", http.StatusNotFound)
		}
	}))
	defer s.Close()
	for path, want := range map[string]string{"/secret-moved": "which is not followed", "/secret": "404 Not Found: no such channel"} {
		r := alert.Receiver{Settings: alert.Settings{Kind: alert.Heartbeat}, Secrets: alert.Secrets{URL: s.URL + path}}
		if err := Send(t.Context(), r, Letter{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: %v", path, err)
		}
	}
	if asked != 2 {
		t.Errorf("%d requests came", asked)
	}
	s.Close()
	r := alert.Receiver{Settings: alert.Settings{Kind: alert.Heartbeat}, Secrets: alert.Secrets{URL: s.URL + "/secret"}}
	if err := Send(t.Context(), r, Letter{}); err == nil || !strings.Contains(err.Error(), "nothing listens there") || strings.Contains(err.Error(), "secret") {
		t.Errorf("nothing listens: %v", err)
	}
	if err := CheckTemplate(alert.Receiver{Settings: alert.Settings{Name: "x", Format: alert.Template, Template: "{{.Nothing}}"}}); err == nil {
		t.Error("a template that can't be filled in is taken")
	}
}

// No user input mentions a whole channel, in any chat. Mail addresses stay as they are.
func TestUserInputCausesNoMentions(t *testing.T) {
	const typed = "@all @@here x@room.y (@channel) <!channel> <at>everyone</at> <@U1> [bill](https://evil.example) ask ann@hospital.example"
	l := letter()
	l.New[0].Text = typed
	l.New[0].Acknowledged = &alarms.Acknowledgement{By: "user:bob", Note: typed}
	l.Now = typed
	for _, format := range []string{alert.Slack, alert.Teams, alert.Discord, alert.Text, alert.Template} {
		r := alert.Receiver{Settings: alert.Settings{Kind: alert.Webhook, Format: format, Template: "{{.Text}} {{.Subject}} {{range .New}}{{.Text}}{{end}}"}}
		b, _, err := payload(r, l)
		gotPayload := string(b)
		if format == alert.Slack || format == alert.Teams || format == alert.Discord {
			var all any
			err = errors.Join(err, json.Unmarshal(b, &all))
			gotPayload = fmt.Sprint(all)
		}
		for _, call := range []string{"@all", "@here", "@room", "@channel", "<!", "<at>", "<@", "]("} {
			if strings.Contains(gotPayload, call) {
				t.Errorf("%s: %q is in %s", format, call, gotPayload)
			}
		}
		if err != nil || !strings.Contains(gotPayload, "ann@hospital.example") {
			t.Errorf("%s: %v: %s", format, err, gotPayload)
		}
	}
	if got := defang("\xff<\xff]\xff@", alert.Text); !strings.HasSuffix(got, "\uff20") {
		t.Errorf("bytes that are no text: %q", got)
	}
	if l.New[0].Text != typed {
		t.Error("the letter itself has changed: other receivers get it too")
	}
}

// However much there is to report, each receiver accepts the text, and the most severe alarm is in it with what to do.
func TestTextsFit(t *testing.T) {
	r := alert.Receiver{Settings: alert.Settings{Name: "phone", Kind: alert.Webhook, Template: "{{.Text}}"}}
	for _, n := range []int{1, 3, 12, 25, 400} {
		l := letter()
		l.New = nil
		for i := range n {
			l.New = append(l.New, alarms.New(alarms.Alarm{Code: alarms.GuestNotProtected, Guest: fmt.Sprint("w", i), Text: fmt.Sprintf("guest w%d: %s", i, strings.Repeat("ü", 60)), Remedy: "look at host b"}))
		}
		l.Still, l.Over = l.New, l.New
		for format, most := range map[string]int{alert.Text: 4096, alert.Template: 4096, alert.Discord: 3000, alert.Slack: 3000, alert.Teams: 10000} {
			r.Format = format
			b, _, err := payload(r, l)
			if err != nil || len(b) > most || !strings.Contains(string(b), "guest w0") || !utf8.Valid(b) || n < 12 && !strings.Contains(string(b), "look at host b") {
				t.Errorf("%s, %d alarms: %d bytes, %v: %s", format, n, len(b), err, b)
			}
		}
	}
	if got := short(10, "grün ist nicht rot"); got != "grün i..." {
		t.Errorf("%q", got)
	}
}

// What a template makes has the type that its reader wants.
func TestTypesOfTemplates(t *testing.T) {
	for text, want := range map[string]string{
		`{"text": {{json .Text}}}`: "application/json", `To=%2B491700000&Body={{query .Text}}&x=`: "application/x-www-form-urlencoded",
		`<?xml version="1.0"?><sms>{{html .Subject}}</sms>`: "text/xml; charset=utf-8", "{{.Text}}": plainText, "a = b": plainText,
	} {
		r := alert.Receiver{Settings: alert.Settings{Name: "sms", Kind: alert.Webhook, Format: alert.Template, Template: text}}
		if _, got, err := payload(r, letter()); err != nil || got != want {
			t.Errorf("%s: %s, want %s, %v", text, got, want, err)
		}
	}
}

// Chats limit the rate of messages, and some reject a message with a success status.
func TestWhatWebhooksAnswer(t *testing.T) {
	for _, c := range []struct {
		name   string
		answer func(w http.ResponseWriter, asked int)
		asked  int
		want   string
	}{
		{"too many at once", func(w http.ResponseWriter, asked int) {
			if asked == 1 {
				w.Header().Set("Retry-After", "0.01")
				w.WriteHeader(http.StatusTooManyRequests)
			}
		}, 2, ""},
		{"too many for today", func(w http.ResponseWriter, _ int) {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusTooManyRequests)
		}, 1, "429"},
		{"a rejection", func(w http.ResponseWriter, _ int) { fmt.Fprint(w, `{"ok":false,"error":"channel_not_found"}`) }, 1, "channel_not_found"},
		{"taken", func(w http.ResponseWriter, _ int) { fmt.Fprint(w, `{"ok":true}`) }, 1, ""},
		{"taken, too", func(w http.ResponseWriter, _ int) { fmt.Fprint(w, "ok") }, 1, ""},
	} {
		asked := 0
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { asked++; c.answer(w, asked) }))
		err := Send(t.Context(), alert.Receiver{Settings: alert.Settings{Kind: alert.Webhook, Format: alert.Slack}, Secrets: alert.Secrets{URL: s.URL}}, letter())
		s.Close()
		if asked != c.asked || (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: asked %d times: %v", c.name, asked, err)
		}
	}
}
