package web

import (
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestPlacement(t *testing.T) {
	site := invented.Night().WithPast(time.Now()).WithPool()
	w := New(site, nil)
	_, page := get(t, w, "/placement")
	for _, want := range []string{"no replica for ehr-db, ehr-web (96 GiB)", "room north, licensed", "gets a replica on c", "it is not responding", "Recommended steps"} {
		if !strings.Contains(page, want) {
			t.Errorf("no %q in %s", want, page)
		}
	}
	post(w, "/placement", url.Values{"on": {"yes"}, "minutes": {"1,5"}})
	post(w, "/placement", nil)
	post(w, "/guests/ehr-web/do/placement", url.Values{"by": {byCluster}, "apart": {"dc1, dc2"}, "rooms": {twoRooms}})
	post(w, "/guests/ehr-web/do/placement", url.Values{"by": {byHand}, "apart": {"dc1"}})
	post(w, "/create", url.Values{"name": {"x"}, "memory": {"1"}, "cpus": {"1"}, "disk": {"1"}, "host": {anyHost}, "copy": {"b"}})
	operations := site.Operations()
	if len(operations) != 5 {
		t.Fatalf("%v", operations)
	}
	for i, want := range []map[string]any{
		{"on": true, "patience_seconds": 90.0}, {"on": false}, {"pool": map[string]any{"apart": []any{"dc1", "dc2"}, "rooms": 2.0}}, {},
	} {
		if got := operations[i].Body; !reflect.DeepEqual(got, want) {
			t.Errorf("operation %d: %v, want %v", i, got, want)
		}
	}
	if made := operations[4].Body; made["pool"] == nil || made["spec"].(map[string]any)["hosts"] != nil {
		t.Errorf("a new guest of the pool: %v", made)
	}

	if _, page := get(t, w, "/"); strings.Contains(page, `href="/placement"`) {
		t.Error("a pair has a forecast")
	}
	site.Set("/status", invented.M{"forecast": invented.M{"sentence": "If a is lost, 2 guests stay without a replica."}})
	if _, page := get(t, New(site, nil), "/"); !strings.Contains(page, "If a is lost, 2 guests stay") || !strings.Contains(page, `href="/placement"`) {
		t.Errorf("the overview lacks the forecast: %s", page)
	}
}
