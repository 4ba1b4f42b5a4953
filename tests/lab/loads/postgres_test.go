package loads

import (
	"strings"
	"testing"
	"time"
)

const pgbenchOutput = `pgbench (15.15 (Debian 15.15-0+deb12u1))
transaction type: <builtin: select only>
scaling factor: 4
query mode: simple
number of clients: 4
number of transactions actually processed: 2000/2000
number of failed transactions: 0 (0.000%)
latency average = 0.926 ms
initial connection time = 31.100 ms
tps = 4321.987654 (without initial connection time)
`

func TestParseRate(t *testing.T) {
	if rate, err := parseRate([]byte(pgbenchOutput)); err != nil || rate != 4321.987654 {
		t.Errorf("rate %v, %v", rate, err)
	}
	for name, benchOutput := range map[string]string{
		"no figure":     strings.ReplaceAll(pgbenchOutput, "tps", "tpm"),
		"a lost client": "pgbench: error: client 3 aborted in command 0 (SQL) of script 0\n" + pgbenchOutput,
	} {
		if rate, err := parseRate([]byte(benchOutput)); err == nil {
			t.Errorf("%s: rate %v and no error", name, rate)
		}
	}
}

func TestParseMedian(t *testing.T) {
	const log = "0 1 9000 0 1798290000 100\n0 2 410 0 1798290000 9100\n0 3 395 0 1798290000 9510\n"
	if median, err := parseMedian([]byte(log)); err != nil || median != 410*time.Microsecond {
		t.Errorf("%v, %v", median, err)
	}
	for _, bad := range []string{"", log + "0 4 failed 0 1798290001 2\n"} {
		if median, err := parseMedian([]byte(bad)); err == nil {
			t.Errorf("%q: %v and no error", bad, median)
		}
	}
}
