package web

import (
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestLabels(t *testing.T) {
	site := invented.Night()
	db := invented.M{"name": "db", "state": "stopped", "tags": []string{"ward-3"}, "note": "</textarea><b>call</b>\nAda\u202e"}
	site.Set("/guests/db", db)
	site.Set("/status", invented.M{"guests": []invented.M{db, {"name": "other", "state": "stopped"}}})
	w := New(site, nil)
	if _, page := get(t, w, "/guests/db"); !strings.Contains(page, "&lt;b&gt;call&lt;/b&gt;\nAda\\u202e") || !strings.Contains(page, `href="/guests?tag=ward-3"`) {
		t.Errorf("the guest's page: %s", page)
	}
	if _, page := get(t, w, "/guests/db/labels"); strings.Contains(page, "<b>call") || !strings.Contains(page, `value="ward-3"`) {
		t.Errorf("the form: %s", page)
	}
	if _, page := get(t, w, "/guests?tag=ward-3"); !strings.Contains(page, `href="/guests/db"`) || strings.Contains(page, `href="/guests/other"`) {
		t.Errorf("the guests with a tag: %s", page)
	}
	post(w, "/guests/db/labels", url.Values{"tags": {""}, "note": {""}})
	if body := site.Operations()[0].Body; body["tags"] == nil || body["note"] != "" {
		t.Errorf("empty fields have to remove both: %v", body)
	}
	site.Refuse = console.Errorf(console.CodeInvalid, `"DB" can't be a tag`)
	site.Refuse.Field = "tags"
	if again := post(w, "/guests/db/labels", url.Values{"tags": {"DB"}, "note": {"typed"}}); again.Code != http.StatusBadRequest ||
		!strings.Contains(again.Body.String(), `id="tags-wrong"`) || !strings.Contains(again.Body.String(), ">typed</textarea>") {
		t.Errorf("%d %s", again.Code, again.Body)
	}
}
