package web

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestEvidenceIsShown(t *testing.T) {
	w := New(invented.Night().WithPast(time.Now()).WithEvidence("ehr-web", time.Now()), nil)
	for page, has := range map[string][]string{
		"/guests/ehr-web":                 {`/do/test-move"`},
		"/guests/ehr-web/history":         {`href="/guests/ehr-web/evidence"`},
		"/guests/ehr-web/evidence":        {"from b to a", "This is not a measurement", "&lt;b&gt;stream", `evidence?term=5"`, "by a drill, which passed"},
		"/guests/ehr-web/evidence?term=5": {"None, by measurement", "released output up to epoch 812003"},
	} {
		_, text := get(t, w, page)
		for _, want := range has {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %s", page, want)
			}
		}
	}
	for _, term := range []string{"6", "0", "x"} {
		if status, _ := get(t, w, "/guests/ehr-web/evidence?term="+term); status != http.StatusNotFound {
			t.Errorf("term %s: %d", term, status)
		}
	}
}
