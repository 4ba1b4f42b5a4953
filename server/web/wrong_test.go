package web

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// refusing answers queries, and refuses all operations.
type refusing struct{ *invented.Site }

const refusalText = "the cluster <b>says</b> no"

func (s refusing) Ask(r *http.Request, method, path string, body, into any) error {
	if method != http.MethodGet {
		return console.Errorf(console.CodeRefused, "%s", refusalText)
	}
	return s.Site.Ask(r, method, path, body, into)
}

// Whatever is wrong with a form, the response reports that, and not that a page can't be rendered.
func TestEveryFormReportsWhatIsWrong(t *testing.T) {
	for operation, g := range given {
		for what, fields := range map[string]url.Values{"as it should be": g.fields, "empty": {}, "nonsense": nonsense(g.fields)} {
			site := invented.Night().WithPast(time.Now())
			site.Set("/guests/alone", invented.M{"name": "alone", "state": "solo", "primary": "a", "spec": invented.M{"hosts": []string{"a", "b"}}})
			site.Set("/guests/crashed", crashed)
			site.Set("/guests/exported", exported)
			site.Set("/guests/kept", withSnapshot)
			site.Set("/guests/asleep", asleep)
			answer := post(New(refusing{site}, nil), g.post, fields)
			text := answer.Body.String()
			if zip, err := gzip.NewReader(answer.Body); err == nil && g.post == "/support" && what != "nonsense" {
				// A bundle needs no field, and lists refusals in its README.txt.
				if files, err := io.ReadAll(zip); err != nil || len(fields) > 0 && !strings.Contains(string(files), "guest-data/ehr-db: "+refusalText) {
					t.Errorf("%s, %s: the bundle does not report what was refused: %v", operation, what, err)
				}
				continue
			}
			if answer.Code < 400 || answer.Code >= 500 || strings.Contains(text, "template") || strings.Contains(text, refusalText) {
				t.Errorf("%s, %s: %d %.300s", operation, what, answer.Code, text)
			}
			if what == "as it should be" && !strings.Contains(text, "says") {
				t.Errorf("%s: it does not report what was refused: %d %.300s", operation, answer.Code, text)
			}
		}
	}
}

func nonsense(fields url.Values) url.Values {
	all := url.Values{}
	for name := range fields {
		all[name] = []string{"<script>\x00\n💥", "-1e999"}
	}
	return all
}

// A refused form comes back with what was typed, and never as a bare error page.
func TestEveryRefusedFormKeepsItsInput(t *testing.T) {
	for operation, g := range given {
		if g.post == "/support" || strings.Contains(g.post, "/files/") || strings.HasSuffix(g.post, "/keys") && strings.HasPrefix(g.post, "/guests/") || strings.HasSuffix(g.post, "/input") {
			continue // downloads and keystrokes, whose page stays
		}
		site := invented.Night().WithPast(time.Now())
		site.Set("/guests/alone", invented.M{"name": "alone"}).Set("/guests/crashed", crashed).Set("/guests/exported", exported).Set("/guests/kept", withSnapshot).Set("/guests/asleep", asleep)
		_, page, _ := strings.Cut(post(New(refusing{site}, nil), g.post, g.fields).Body.String(), "<main")
		if !strings.Contains(page, "<form") && !strings.HasSuffix(g.post, "/import") { // which is refused before it has a form
			t.Errorf("%s: no form in %s", operation, page)
		}
		for name, values := range g.fields {
			isChoice := strings.Contains(page, `<select name="`+name+`"`)
			if retyped := slices.Contains(strings.Fields("name password again warned opened"), name); !retyped && !isChoice && !strings.Contains(page, `value="`+values[0]+`"`) {
				t.Errorf("%s: %s is lost in %s", operation, name, page)
			}
		}
	}
}
