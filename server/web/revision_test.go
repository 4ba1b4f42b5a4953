package web

import (
	"encoding/json"
	"html"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

// revised gives every object in the API's responses a revision, and refuses requests with another one.
type revised struct {
	*invented.Site
	revision string
	route    string // the end of the paths that it checks
	sent     []string
}

func (s *revised) Ask(r *http.Request, method, path string, body, into any) error {
	if method != http.MethodGet {
		var q struct{ Revision string }
		if recode(body, &q); !strings.HasSuffix(path, s.route) {
			return s.Site.Ask(r, method, path, body, into)
		}
		if s.sent = append(s.sent, q.Revision); q.Revision != s.revision {
			return console.Errorf(console.CodeOutdated, "outdated")
		}
		return s.Site.Ask(r, method, path, body, into)
	}
	var answer any
	err := s.Site.Ask(r, method, path, body, &answer)
	s.stamp(answer)
	recode(answer, into)
	return err
}

func (s *revised) stamp(v any) {
	switch v := v.(type) {
	case []any:
		for _, element := range v {
			s.stamp(element)
		}
	case map[string]any:
		s.stamp(v["members"])
		revisions := map[string]string{}
		for _, o := range api.Routes() {
			revisions[o.Pattern[strings.LastIndex(o.Pattern, "/")+1:]] = s.revision
		}
		v["revision"], v["hardware_revision"], v["maintenance_revision"], v["revisions"] = s.revision, s.revision, s.revision, revisions
	}
}

func recode(from, to any) {
	text, _ := json.Marshal(from)
	_ = json.Unmarshal(text, to)
}

var hiddenBasis = regexp.MustCompile(`<input type="hidden" name="(revision|opened)" value="([^"]*)">`)

// asOpened is what a browser sends for a page's form after some edits.
func asOpened(page string, edits url.Values) url.Values {
	hidden := url.Values{}
	for _, found := range hiddenBasis.FindAllStringSubmatch(page, -1) {
		hidden.Set(found[1], html.UnescapeString(found[2]))
	}
	q, _ := url.ParseQuery(hidden.Get(openedField))
	maps.Copy(q, hidden)
	maps.Copy(q, edits)
	return q
}

func TestEveryReplacingFormSendsItsRevision(t *testing.T) {
	for _, o := range api.Routes() {
		g, hasForm := given[o.Pattern]
		if !hasForm || !o.Request.Has("Revision") {
			continue
		}
		site := &revised{Site: invented.Night().WithPast(time.Now()), revision: "first"}
		site.WithPool()
		page, edits := g.post, maps.Clone(g.fields)
		switch o.Pattern {
		case api.SetMaintenance.Route, api.SetPlacement.Route: // the form is part of a page
			page = g.on
		case api.AddReceiver.Route: // given has the form that only creates
			page, g.post, edits = "/receivers/night", "/receivers/night", nil
		}
		delete(edits, revisionField)
		site.route = o.Pattern[strings.LastIndex(o.Pattern, "/"):]
		_, form := get(t, New(site, nil), page)
		q := asOpened(form, edits)
		site.revision, site.sent = "second", nil
		answer := post(New(site, nil), g.post, q)
		opened := q.Get(revisionField)
		if opened != "first" && opened != console.NoRevision || slices.ContainsFunc(site.sent, func(sent string) bool { return sent != opened }) || answer.Code != http.StatusConflict {
			t.Errorf("%s: the form has the revision %q, sent %q, and got status %d", o.Pattern, opened, site.sent, answer.Code)
		}
		if again := asOpened(answer.Body.String(), nil).Get(revisionField); opened == "first" && again != "second" {
			t.Errorf("%s: the refused form has the revision %q", o.Pattern, again)
		}
	}
}

func TestAnOutdatedFormKeepsWhatWasTyped(t *testing.T) {
	site := &revised{Site: invented.Night(), revision: "first"}
	policy := func(when string, priority int) []console.BackupPolicyStatus {
		plan, _ := console.BackupPlan{Directory: "/srv", When: when}.Complete()
		return []console.BackupPolicyStatus{{Policy: console.BackupPolicy{Name: "all", Priority: priority, Plan: plan}}}
	}
	const path = "/backup-policies/all/do/edit"
	site.Set("/backup-policies", policy("daily 02:00", 0))
	w := New(site, nil)
	_, form := get(t, w, path)
	site.Set("/backup-policies", policy("every 1h", 7))
	site.revision = "second"
	again := post(w, path, asOpened(form, url.Values{"priority": {"5"}})).Body.String()
	for _, want := range []string{`name="priority" value="5"`, `name="when" value="every 1h"`, `name="revision" value="second"`, "their “7” with your “5”"} {
		if !strings.Contains(again, want) {
			t.Errorf("no %s in:\n%s", want, again)
		}
	}
	if len(site.Operations()) > 0 {
		t.Errorf("it was saved: %v", site.Operations())
	}
}
