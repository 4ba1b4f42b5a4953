package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestWhichConsoleAPageShows(t *testing.T) {
	site := invented.Night().Set("/guests/pacs", invented.WithScreen("pacs"))
	for path, want := range map[string][]string{
		"/guests/pacs/console": {"Screen of pacs", `data-screen="/live/screen/pacs"`, `href="/guests/pacs/serial"`},
		"/guests/pacs/serial":  {"Serial console of pacs", `data-screen="/live/console/pacs"`, `href="/guests/pacs/console"`},
	} {
		_, page := get(t, New(site, nil), path)
		for _, text := range want {
			if !strings.Contains(page, text) {
				t.Errorf("%s lacks %s", path, text)
			}
		}
	}
	site.Set("/session", invented.M{"name": "x", "role": "auditor"})
	for _, path := range []string{"/guests/pacs/console", "/live/screen/pacs"} {
		if status, _ := get(t, New(site, nil), path); status != http.StatusForbidden {
			t.Errorf("%s answers an auditor with %d", path, status)
		}
	}
}

func TestFormsGiveAScreen(t *testing.T) {
	for more, want := range map[string]any{"": nil, "screen=on": true, "os=windows": true} {
		site := invented.Calm()
		form, _ := url.ParseQuery("name=pacs&memory=4&cpus=2&disk=40&host=a&copy=b&boot=disk&" + more)
		if post(New(site, nil), "/create", form); len(site.Operations()) != 1 || site.Operations()[0].Body["spec"].(invented.M)["screen"] != want {
			t.Errorf("%s: %v", more, site.Operations())
		}
	}
}
