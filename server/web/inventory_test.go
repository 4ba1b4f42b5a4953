package web

import (
	"net/http"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/parts/console/invented"
)

func TestTheFormShowsTheMemoryThatPlacementHasLeft(t *testing.T) {
	site := invented.Calm()
	var status invented.M
	if err := site.Ask(nil, http.MethodGet, "/api/v1/status", nil, &status); err != nil {
		t.Fatal(err)
	}
	buffers := ipc.SizesFor(&raftstate.Spec{MemoryBytes: 2 << 30, CPUs: 4}, 0).ExtraBytes()
	forecast := console.Forecast{Hosts: []placement.Loss{
		{Host: "a", MemoryBytes: 4 << 30, TakenBytes: 2<<30 - placement.ProcessBytes - buffers}, {Host: "b", MemoryBytes: 4 << 30, TakenBytes: 5 << 30},
	}}
	status["forecast"] = forecast
	_, page := get(t, New(site.Set("/status", status).Set("/placement", console.Placement{Forecast: forecast}), nil), "/create")
	for _, want := range []string{"a has " + size(2<<30) + " of memory", "b has no free memory", `name="memory" value="1 GiB"`} {
		if !strings.Contains(page, want) {
			t.Errorf("the form lacks %q", want)
		}
	}
}
