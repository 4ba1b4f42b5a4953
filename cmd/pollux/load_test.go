package main

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestLoadTables(t *testing.T) {
	var b strings.Builder
	loadTables(&b, &console.Load{
		Hosts: []console.HostLoad{
			{Name: "a", KnownSeconds: 7200, Values: map[string]float64{"cpu_ratio": 0.5, "cpus": 8, "memory_bytes": 1 << 30, "disk_read_bytes_per_second": 0}}, {Name: "old"},
		},
		Guests: []console.GuestLoad{
			{Name: "ehr", Hosts: []string{"a"}, Replicas: []string{"b"}, Cores: 1.75, Values: map[string]float64{
				"cpu_ratio": 0.25, "overhead_cores": 0.5, "replica_cores": 0.25, "memory_bytes": 1 << 20, "replica_memory_bytes": 5, "net_sent_bytes_per_second": 2048,
			}},
			{Name: "lab", Hosts: []string{"old"}},
		},
	}, 24*60)
	got := strings.Join(strings.Fields(b.String()), " ")
	for _, want := range []string{"a 50 % 8 - - 1 GiB - 0 B/s - - - old - - - - - - - - - - Data for a covers only 2", "ehr a b 1.75 0.75 25 % 1 MiB - - - 2 KiB/s lab old - - - - - - - - -"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, &b)
		}
	}
}

func TestLoadOverTime(t *testing.T) {
	var b strings.Builder
	seriesTable(&b, &console.Series{Values: map[string][]*float64{"cpu_ratio": {new(0.0), nil, new(0.8)}, "pause_ms": {nil, nil, nil}, "disk_read_bytes_per_second": {new(0.0)}}})
	got := strings.Join(strings.Fields(b.String()), " ")
	if !strings.HasSuffix(got, "CPU usage 40 % 80 % ▁·█ disk reads 0 B/s 0 B/s ▁") {
		t.Error(&b)
	}
	for last, want := range map[string]int{"": 0, "90m": 90, "24h": 1440, "30d": 43200, "31d": -1, "721h": -1, "10s": -1, "-1h": -1, "0": -1, "day": -1} {
		if minutes, err := loadMinutes(last); minutes != max(want, 0) || (err != nil) != (want < 0) {
			t.Errorf("--last %q: %d, %v", last, minutes, err)
		}
	}
}
