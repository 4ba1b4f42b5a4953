package api

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
)

func TestWhatIsNotKnownIsNull(t *testing.T) {
	s := timeseries.Series{From: 1_800_000_000, StepSeconds: 10, Values: map[string][]float64{"pause_ms": {0, -1, 2.5}, "stream_bytes_per_second": {0, -1, 2.5}}}
	text, err := json.Marshal(asSeries(s))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{`"from":"2027-01-15T08:00:00Z"`, `"step_seconds":10`, `"pause_ms":[0,null,2.5]`, `"stream_bytes_per_second":[0,null,2.5]`} {
		if !strings.Contains(string(text), part) {
			t.Errorf("no %s in %s", part, text)
		}
	}
}
