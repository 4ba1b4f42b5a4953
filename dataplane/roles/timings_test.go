package roles

import (
	"maps"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
)

func TestFailoverPhases(t *testing.T) {
	phases := func(t failoverTimes) []string {
		m := make(map[string]ipc.Summary)
		t.timings(m, fencing.Boot())
		return slices.Sorted(maps.Keys(m))
	}
	var took failoverTimes
	if p := phases(took); len(p) != 0 {
		t.Errorf("nothing was taken over: %q", p)
	}
	took.proposed(raftstate.Command{ID: "1", Term: 4}, fencing.Boot()-time.Second, fencing.Boot())
	began := took
	took.proposed(raftstate.Command{ID: "1", Term: 4}, fencing.Boot(), fencing.Boot()) // it asks again
	if !reflect.DeepEqual(took, began) {
		t.Error("a question that is put again begins anew")
	}
	given := took
	took.decided(5, fencing.Boot())
	took.activated(fencing.Boot())
	if p := phases(took); !slices.Equal(p, []string{"activate", "announce", "decide", "detect"}) {
		t.Errorf("taken over: %q", p)
	}
	given.decided(6, fencing.Boot())
	given.activated(fencing.Boot())
	if p := phases(given); !slices.Equal(p, []string{"activate", "announce"}) {
		t.Errorf("given away later: %q", p)
	}
}
