package deliver

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// Document is the body of a webhook in the format "json", and the data for templates.
type Document struct {
	Version  int       `json:"version"` // of this format: 1. Keys may be added
	Event    string    `json:"event"`   // "new", "over", "reminder" or "test"; "new" takes precedence
	Receiver string    `json:"receiver"`
	Cluster  string    `json:"cluster"`
	Member   string    `json:"member"` // the sender
	At       time.Time `json:"at"`
	Subject  string    `json:"subject"` // one-line summary
	Text     string    `json:"text"`    // the full text for people
	New      []Item    `json:"new"`
	Over     []Item    `json:"over"`
	Still    []Item    `json:"still"`
	// OverToo counts further cleared alarms whose text is no longer known.
	OverToo int `json:"over_too,omitempty"`
}

// Item is an alarm with a link to its page.
type Item struct {
	alarms.Alarm
	Link string `json:"link,omitempty"`
}

func newDocument(r alert.Receiver, l Letter) Document {
	items := func(all []alarms.Alarm) []Item {
		out := make([]Item, len(all))
		for i, a := range all {
			out[i] = Item{a, alarmURL(a, l)}
		}
		return out
	}
	event := "new"
	switch {
	case l.Test:
		event = "test"
	case l.Reminder():
		event = "reminder"
	case len(l.New) == 0:
		event = "over"
	}
	limit := map[string]int{alert.Text: maxPlainBytes, alert.Template: maxPlainBytes, alert.Slack: maxChatBytes, alert.Discord: maxChatBytes, alert.Teams: maxChatBytes}[r.Format]
	if limit > 0 {
		limit -= len(subject(l)) + len("\n\n")
	}
	return Document{
		Version: 1, Event: event, Receiver: r.Name, Cluster: l.Cluster, Member: l.From, At: l.At.UTC(), Subject: subject(l), Text: body(r, l, limit),
		New: items(l.New), Over: items(l.Over), Still: items(l.Still), OverToo: l.OverToo,
	}
}

const (
	maxChatBytes      = 1900 // bytes: Discord takes 2,000 characters
	maxPlainBytes     = 4000 // bytes: ntfy takes 4,096, and Telegram as many characters
	maxRenderedBytes  = 1 << 20
	maxQuotedResponse = 200
	maxResponseBytes  = 64 << 10
)

// payload returns a webhook's body and content type.
func payload(r alert.Receiver, l Letter) (b []byte, contentType string, err error) {
	if r.ForPeople() {
		l = sanitizeForChat(l, r.Format)
	}
	d := newDocument(r, l)
	chat := d.Subject + "\n" + d.Text
	contentType = "application/json"
	switch r.Format {
	case alert.Slack:
		b, err = json.Marshal(map[string]any{"text": escapeSlack.Replace(chat)})
	case alert.Discord:
		b, err = json.Marshal(map[string]any{"content": chat, "allowed_mentions": map[string]any{"parse": []string{}}})
	case alert.Teams:
		lines := []any{map[string]any{"type": "TextBlock", "text": d.Subject, "weight": "bolder", "wrap": true}}
		for line := range strings.SplitSeq(d.Text, "\n") {
			if line != "" {
				lines = append(lines, map[string]any{"type": "TextBlock", "text": line, "wrap": true, "spacing": "none"})
			}
		}
		card := map[string]any{"type": "AdaptiveCard", "$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "version": "1.4", "body": lines}
		b, err = json.Marshal(map[string]any{"type": "message", "attachments": []any{map[string]any{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}}})
	case alert.Text:
		return []byte(d.Subject + "\n\n" + d.Text), plainText, nil
	case alert.Template:
		b, err = renderTemplate(r.Template, d)
		contentType = detectContentType(b)
	default:
		b, err = json.Marshal(d)
	}
	return b, contentType, err
}

const plainText = "text/plain; charset=utf-8"

// form matches a URL-encoded form.
var form = regexp.MustCompile(`^[\w.*%+~-]+=[\w.*%+~-]*(&[\w.*%+~-]+=[\w.*%+~-]*)*$`)

// detectContentType returns the content type of a rendered template. Gateways refuse a correct body with the wrong
// type.
func detectContentType(b []byte) string {
	b = bytes.TrimSpace(b)
	switch {
	case json.Valid(b):
		return "application/json"
	case form.Match(b):
		return "application/x-www-form-urlencoded"
	case bytes.HasPrefix(b, []byte("<?xml")):
		return "text/xml; charset=utf-8"
	}
	return plainText
}

// escapeSlack prevents mentions and links.
var escapeSlack = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

func renderTemplate(text string, d Document) ([]byte, error) {
	t, err := template.New("template").Option("missingkey=error").Funcs(template.FuncMap{
		"json": func(v any) (string, error) {
			b, err := json.Marshal(v)
			return string(b), err
		},
		"query": url.QueryEscape,
		"short": short,
	}).Parse(text)
	if err != nil {
		return nil, err
	}
	w := &bounded{left: maxRenderedBytes}
	err = t.Execute(w, d)
	return w.Bytes(), err
}

// short truncates text to at most limit bytes.
func short(limit int, text string) string {
	const more = "..." // a character outside the GSM alphabet halves the capacity of an SMS
	if len(text) <= limit {
		return text
	}
	return string(textfmt.WholeRunes([]byte(text[:max(0, limit-len(more))]))) + more
}

// CheckTemplate returns an error if the receiver's template can't be rendered.
func CheckTemplate(r alert.Receiver) error {
	if r.Format != alert.Template {
		return nil
	}
	a := alarms.Alarm{ID: "0", Code: "example", Severity: alarms.Critical, Text: "An example."}
	l := Letter{At: time.Unix(0, 0), Test: true}
	l.New, l.Over, l.Still = []alarms.Alarm{a}, []alarms.Alarm{a}, []alarms.Alarm{a}
	if _, _, err := payload(r, l); err != nil {
		return fmt.Errorf("the template can't be rendered: %w", err)
	}
	return nil
}

type bounded struct {
	bytes.Buffer
	left int
}

func (b *bounded) Write(p []byte) (int, error) {
	if b.left -= len(p); b.left < 0 {
		return 0, fmt.Errorf("the output exceeds %d bytes", maxRenderedBytes)
	}
	return b.Buffer.Write(p)
}

func callWebhook(ctx context.Context, r alert.Receiver, l Letter) error {
	b, contentType, err := payload(r, l)
	if err != nil {
		return err
	}
	return doRequest(ctx, r, http.MethodPost, b, func(h http.Header) {
		h.Set("Content-Type", contentType)
		if r.Format == alert.Text { // as ntfy understands it
			h.Set("Title", mime.QEncoding.Encode("utf-8", subject(l)))
		}
	})
}

// sendHeartbeat shows a monitoring system that alerting works.
func sendHeartbeat(ctx context.Context, r alert.Receiver) error {
	return doRequest(ctx, r, http.MethodGet, nil, func(http.Header) {})
}

func doRequest(ctx context.Context, r alert.Receiver, method string, b []byte, headers func(http.Header)) error {
	u, err := url.Parse(r.URL)
	if err != nil {
		return errors.New("its URL can't be read")
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig(r, ""), DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}
	c := http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	for {
		q, err := http.NewRequestWithContext(ctx, method, r.URL, bytes.NewReader(b))
		if err != nil {
			return errors.New("its URL can't be read")
		}
		headers(q.Header)
		q.Header.Set("User-Agent", "Pollux")
		if r.Secret != "" {
			if !strings.Contains(r.Secret, " ") {
				q.Header.Set("Authorization", "Bearer "+r.Secret)
			} else {
				q.Header.Set("Authorization", r.Secret)
			}
		}
		a, err := c.Do(q)
		if err != nil {
			if inner, ok := errors.AsType[*url.Error](err); ok {
				err = inner.Err // the outer one repeats the URL
			}
			return fmt.Errorf("request to %s: %w", u.Host, err)
		}
		respBody, _ := io.ReadAll(io.LimitReader(a.Body, maxResponseBytes))
		a.Body.Close()
		if pause, wants := retryAfter(a, time.Now()); wants && throttle.Sleep(ctx, pause) {
			continue
		}
		if r.Kind == alert.Collector && a.StatusCode == http.StatusOK && strings.HasPrefix(a.Header.Get("Content-Type"), "text/html") {
			return fmt.Errorf("%s returned a web page, possibly a proxy's login page: specify the base URL of the FHIR server", u.Host)
		}
		return checkResponse(u.Host, a, respBody)
	}
}

// maxRetryAfter is the longest Retry-After that a delivery waits for. A longer one is left to the next attempt.
const maxRetryAfter = 10 * time.Second

// retryAfter returns the delay that the server requests (RFC 9110, 10.2.3), and whether it is short enough to wait for.
// Chat services limit the message rate.
func retryAfter(a *http.Response, now time.Time) (time.Duration, bool) {
	text := a.Header.Get("Retry-After")
	if text == "" || a.StatusCode != http.StatusTooManyRequests && a.StatusCode != http.StatusServiceUnavailable {
		return 0, false
	}
	pause := maxRetryAfter + 1
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds <= maxRetryAfter.Seconds() { // Discord sends fractions
		pause = time.Duration(seconds * float64(time.Second))
	} else if at, err := http.ParseTime(text); err == nil {
		pause = at.Sub(now)
	}
	return max(pause, minRetryAfter), pause <= maxRetryAfter
}

// minRetryAfter prevents a busy loop if the server requests no delay.
const minRetryAfter = 500 * time.Millisecond

// checkResponse returns an error unless the response means success.
func checkResponse(host string, a *http.Response, respBody []byte) error {
	excerpt := textfmt.Short(strings.TrimSpace(string(respBody)), maxQuotedResponse)
	var verdict struct {
		OK      *bool `json:"ok"`
		Success *bool `json:"success"`
	}
	switch {
	case a.StatusCode < 300:
		// Slack's API and Rocket.Chat report a rejection in the body.
		if json.Unmarshal(respBody, &verdict) == nil && (verdict.OK != nil && !*verdict.OK || verdict.Success != nil && !*verdict.Success) {
			return fmt.Errorf("%s rejected it: %s", host, excerpt)
		}
		return nil
	case a.StatusCode < 400:
		to := "elsewhere"
		if at, err := a.Location(); err == nil {
			to = "to " + at.Scheme + "://" + at.Host
		}
		return fmt.Errorf("%s returned %s with a redirect %s, which is not followed: specify the final URL", host, a.Status, textfmt.Text(to))
	}
	return fmt.Errorf("%s returned %s: %s", host, a.Status, excerpt)
}

// ascii replaces everything but printable ASCII with "?", for use in a header.
func ascii(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, s)
}
