package demo

import "testing"

func TestParseRate(t *testing.T) {
	const out = `"test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"
"SET","17391.30","2.790","0.384","2.735","3.423","4.831","9.663"
`
	if v, err := parseRate([]byte(out), "SET"); err != nil || v != 17391.30 {
		t.Errorf("%v, %v", v, err)
	}
	for _, bad := range []string{"", "Could not connect to Redis", `"SET"`, `"SET","fast"`} {
		if v, err := parseRate([]byte(bad), "SET"); err == nil {
			t.Errorf("%q: %v", bad, v)
		}
	}
}
