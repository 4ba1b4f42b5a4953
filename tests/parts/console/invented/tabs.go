package invented

import "time"

// WithBusyTabs adds the guest "archive", which has something in every list of its hardware and backups tabs.
func (s *Site) WithBusyTabs(now time.Time) *Site {
	return s.WithRestorePoints("archive").Set("/guests/archive", M{
		"name": "archive", "state": "protected", "desired": "running", "primary": "a", "replica": "b",
		"spec": M{
			"hosts": []string{"a", "b"}, "memory_bytes": 8 << 30, "cpus": 4, "firmware": "uefi",
			"disks": []M{{"size_bytes": 40 << 30}, {"size_bytes": 2 << 40, "bus": "nvme", "read_only": true}},
			"nets":  []M{{"bridge": "lan", "mac": "02:6e:1f:40:7a:03"}, {"bridge": "imaging", "mac": "02:6e:1f:40:7a:04", "mtu": 9000, "pulled": true}},
		},
		"assignment": M{"spec": M{"cpus": 4}, "waiting": M{"cpus": 8}},
		"old_copies": []M{{"host": "c", "path": "/var/lib/pollux/guests/archive"}},
		"snapshots": []M{
			{"name": "before-update", "host": "b", "time": now.Add(-50 * time.Hour), "bytes": 31 << 30, "memory": true, "note": "Vendor update, ticket 4711"},
			{"name": "nightly", "host": "b", "time": now.Add(-5 * time.Hour), "bytes": 24 << 30, "expires": now.Add(72 * time.Hour)},
		},
		"snapshot_schedule": M{"plan": M{"when": "daily 02:00", "zone": "UTC", "keep_seconds": 3 * 86400}, "next": now.Add(19 * time.Hour)},
	})
}
