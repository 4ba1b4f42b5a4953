package blackbox

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/incident"
)

func TestCounters(t *testing.T) {
	proc, at := t.TempDir(), time.Unix(0, 0).UTC()
	if err := os.Symlink("1", filepath.Join(proc, "self")); err != nil {
		t.Fatal(err)
	}
	read := func(waited, retransmitted, disk string) counters {
		for name, text := range map[string]string{
			"pressure/io": "some avg10=0.00 avg60=0.00 avg300=0.00 total=" + waited + "\n",
			"1/net/snmp":  "Tcp: RetransSegs\nTcp: " + retransmitted + "\n",
			"diskstats":   "8 0 sda 0 0 0 0 " + disk + " 0 0\n",
		} {
			path := filepath.Join(proc, name)
			if os.MkdirAll(filepath.Dir(path), 0o700) != nil || os.WriteFile(path, []byte(text), 0o600) != nil {
				t.Fatal("write", path)
			}
		}
		c := readCounters(proc)
		at = at.Add(incident.SampleInterval)
		c.at = at
		return c
	}
	idle, slow, hung := read("0", "7", "10 0 0 10 0"), read("1000000", "19", "20 0 0 2510 1"), read("6000000", "19", "20 0 0 2510 1")
	if got, want := slow.since(idle), (incident.Sample{At: slow.at, IOPressure: 20, Retransmissions: 12, DiskLatencyMS: 250}); got != want {
		t.Errorf("slow disk: got %+v, want %+v", got, want)
	}
	if got, want := hung.since(slow), (incident.Sample{At: hung.at, IOPressure: 100, DiskLatencyMS: 5000}); got != want {
		t.Errorf("hung disk: got %+v, want %+v", got, want)
	}
}
