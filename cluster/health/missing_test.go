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
		h := Evaluate(facts(assigned(solo), rolledBack, c.also))
		if got := h.Sentence(); h.State != Lost || !strings.Contains(got, "it is from January") || !strings.Contains(got, c.remedy) {
			t.Errorf("%s: %s", h.State, got)
		}
	}
}

func TestACopyThatChangedInUseCannotReturn(t *testing.T) {
	h := Evaluate(facts(assigned(solo), silence("b"), func(f *Facts) {
		f.Guest.Gone = []raftstate.ProcessID{f.Guest.Primary}
		f.Hosts["a"] = Host{Missing: "it was rolled back", Inconsistent: &Inconsistent{ChangedInUse: true}}
	}))
	if got := h.Sentence(); h.State != Lost || strings.Contains(got, "mount") || !strings.Contains(got, "--host a --accept-loss REASON --accept-inconsistent") {
		t.Errorf("%s: %s", h.State, got)
	}
}

func TestASuspendedGuestWithoutItsDiskIsLost(t *testing.T) {
	for state, hosts := range map[string][]string{Lost: {"a"}, Starting: {"a", "b"}} {
		h := Evaluate(facts(assigned(solo), func(f *Facts) {
			f.Guest.Mode, f.Guest.Suspended = raftstate.Stopped, raftstate.Suspension{Term: f.Guest.Term, Hosts: hosts}
			f.Hosts["a"] = Host{Missing: "it is from January"}
		}))
		if got := h.Sentence(); h.State != state || strings.Contains(got, "discard-memory") != (state == Lost) {
			t.Errorf("with the memory on %v: %s: %s", hosts, h.State, got)
		}
	}
}
