package invented

// WithInventory adds networks and storage, some of which fail.
func (s *Site) WithInventory() *Site {
	use := func(guest string, gib uint64) M {
		return M{"guest": guest, "provisioned_bytes": 2088 << 30, "disk_bytes": gib << 30, "snapshot_bytes": gib << 26}
	}
	return s.Set("/networks", []M{
		{"name": "lan", "bridge": "lan", "guests": []string{"ehr-db", "ehr-web"}, "hosts": []M{{"host": "a", "state": "reachable"}, {"host": "b", "state": "unverified"}}},
		{"name": "lan/20", "bridge": "lan", "vlan": 20, "guests": []string{"pacs"}, "hosts": []M{{"host": "a", "state": "reachable"},
			{"host": "b", "state": "failing", "text": "b lacks the network lan/20: it receives no traffic there, while a does"}}},
	}).Set("/storage", []M{
		{"host": "a", "name": "default", "path": "/var/lib/pollux", "total_bytes": 4 << 40, "free_bytes": 1 << 40, "reserve_bytes": 10 << 30,
			"provisioned_bytes": 6 * 2088 << 30, "disk_bytes": 2800 << 30, "snapshot_bytes": 175 << 30, "image_bytes": 60 << 30, "other_bytes": 37 << 30,
			"journal_bytes": 1536 << 20, "deleted_bytes": 20 << 30, "deleted": []M{{"guest": "old-pacs", "folder": "old-pacs-17", "bytes": 20 << 30}},
			"guests": []M{use("ris", 1900), use("ehr-db", 600), use("mail", 200), use("lis", 60), use("ehr-web", 31), use("phone", 9)}},
		{"host": "a", "name": "bulk", "path": "/srv/bulk", "total_bytes": 8 << 40, "free_bytes": 7 << 40, "reserve_bytes": 10 << 30, "other_bytes": 1 << 40,
			"unowned": M{"count": 1, "bytes": 1 << 40, "volumes": []M{{"path": "/srv/bulk/guests/pacs/disk1.5f0c9a1e77b2d403.raw", "bytes": 1 << 40}}}},
		{"host": "b", "name": "bulk", "path": "/srv/bulk", "problem": "no file system is mounted there"},
	})
}
