package admission

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestWhatAHostLacksToSaveAMemory(t *testing.T) {
	for answer, want := range map[string]string{
		`{"suspends":true,"image_bytes":1140850688}`:                      "",
		`{"suspends":true,"image_bytes":1073741824,"state_dir":"/state"}`: "may need 1.062 GiB, but 1 GiB are left beside its disks in /state",
		`{"free_bytes":1140850688}`:                                       "earlier version",
	} {
		var r capacity
		if err := json.Unmarshal([]byte(answer), &r); err != nil {
			t.Fatal(err)
		}
		if got := r.lacksForImage(raftstate.Spec{MemoryBytes: 1 << 30}); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: %q, want %q", answer, got, want)
		}
	}
}
