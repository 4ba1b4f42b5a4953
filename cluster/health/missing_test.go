package health

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

func TestAMissingCopyIsReported(t *testing.T) {
	rolledBack := func(f *Facts) {
		f.Guest.Gone = []raftstate.ProcessID{f.Guest.Primary}
		f.Hosts["a"] = Host{Missing: "it is from January"}
	}
	for _, c := range []struct {
		also   func(*Facts)
		remedy string
	}{
		{func(*Facts) {}, "--host b --accept-loss REASON`: everything that the guest wrote since b"},
		{silence("b"), "--host a --accept-loss REASON`: everything that the guest wrote after"},
	} {
		h := Judge(facts(assigned(solo), rolledBack, c.also))
		if got := h.Sentence(); h.State != Lost || !strings.Contains(got, "it is from January") || !strings.Contains(got, c.remedy) {
			t.Errorf("%s: %s", h.State, got)
		}
	}
}
