package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestThePageOfSeals(t *testing.T) {
	site := invented.Calm().WithSeals(time.Now()).Set("/seals/archive", "a tar file")
	status, page := get(t, New(site, nil), "/seals")
	for _, want := range []string{"A member&#39;s log contradicts what it signed earlier", "The events of b, closed", "what it had &lt;b&gt;signed", "<option>b</option>"} {
		if status != http.StatusOK || !strings.Contains(page, want) {
			t.Fatalf("%q is missing: %d %s", want, status, page)
		}
	}
	got := post(New(site, nil), "/seals/archive", url.Values{"for": {" visit 4711 "}})
	if got.Body.String() != "a tar file" || !strings.HasPrefix(got.Header().Get("Content-Disposition"), "attachment") || site.Operations()[0].Body["for"] != "visit 4711" {
		t.Errorf("%v after %+v", got, site.Operations())
	}
}
