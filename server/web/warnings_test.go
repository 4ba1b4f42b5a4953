package web

import (
	"net/url"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestReplaceShowsLossesFirst(t *testing.T) {
	for warned, carriedOut := range map[string]bool{"": false, "by=c": false, "by=b": true} {
		site := invented.Calm().Set("/members/a/replace", invented.M{"lost_with_it": []string{"snapshot s"}, "warnings": []string{"a plan stops"}})
		page := post(New(site, nil), "/hosts/a/do/replace", url.Values{"name": {"a"}, "by": {"b"}, "warned": {warned}}).Body.String()
		if sent := site.Operations(); len(sent) != 1 || (sent[0].Body["dry_run"] == nil) != carriedOut {
			t.Errorf("warned of %q: sent %v", warned, sent)
		}
		for _, want := range []string{"snapshot s", "a plan stops", `name="warned" value="by=b"`} {
			if !carriedOut && !strings.Contains(page, want) {
				t.Errorf("warned of %q: the page lacks %q", warned, want)
			}
		}
	}
}
