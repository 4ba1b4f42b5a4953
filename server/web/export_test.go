package web

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

var exported = invented.M{"name": "exported", "state": "protected", "primary": "a", "replica": "b", "processes": []invented.M{
	{"host": "b", "status": invented.M{"export": invented.M{"since": invented.Began, "until": invented.Began.Add(time.Hour), "kept_bytes": 1 << 20, "room_bytes": 4 << 20}}},
}}

func TestAPageShowsAnExport(t *testing.T) {
	w := New(invented.Calm().WithPast(time.Now()).Set("/guests/exported", exported), nil)
	for _, want := range []string{`<progress max="4194304" value="1048576"`, "served over NBD on b", "/do/export-stop"} {
		_, page := get(t, w, "/guests/exported")
		if _, other := get(t, w, "/guests/ehr-web"); !strings.Contains(page, want) || strings.Contains(other, want) {
			t.Errorf("%s is not on the page of an exported guest alone", want)
		}
	}
}
