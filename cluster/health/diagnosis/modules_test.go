package diagnosis

import (
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/fencing/edac"
)

func TestMemoryErrors(t *testing.T) {
	now := time.Hour
	m := NewModules(config.Predict{CorrectableErrors: 10, UncorrectableErrors: 2, Within: config.Duration(time.Hour)})
	for i, c := range []struct {
		after time.Duration
		fresh edac.Errors
		want  string
	}{
		{0, edac.Errors{Module: "A1", Corrected: 9}, ""},
		{0, edac.Errors{Module: "B1", Corrected: 9}, ""}, // another module
		{time.Hour + 1, edac.Errors{Module: "A1", Corrected: 9}, ""},
		{time.Minute, edac.Errors{Module: "A1", Corrected: 1}, "A1 has had 10 corrected errors within 1h"},
		{time.Minute, edac.Errors{Module: "A1", Corrected: 1}, ""}, // it begins anew
		{time.Minute, edac.Errors{Module: "A1", Corrected: 1 << 60}, "A1"},
		{time.Minute, edac.Errors{Module: "B1", Uncorrected: 1}, ""},
		{time.Minute, edac.Errors{Module: "B1", Uncorrected: 1}, "B1 has had 2 uncorrectable errors within 1h0m0s"},
	} {
		now += c.after
		if got := m.Count(now, []edac.Errors{c.fresh}); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%d: %q, expected %q", i, got, c.want)
		}
	}
	m.Count(now, []edac.Errors{{Module: "C1", Corrected: 9}})
	m.Forget()
	if why := m.Count(now, []edac.Errors{{Module: "C1", Corrected: 9}}); why != "" {
		t.Errorf("what was forgotten counts: %s", why)
	}
}
