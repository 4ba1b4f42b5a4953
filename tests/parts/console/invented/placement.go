package invented

// WithPool adds what the loss of each of four hosts would leave, and the steps that are due.
func (s *Site) WithPool() *Site {
	const gib = 1 << 30
	return s.Set("/placement", M{
		"on": false, "patience_seconds": 600, "waits": []string{"no replica moves while guest pacs has none"},
		"forecast": M{
			"sentence": "If a is lost, 2 guests stay without a replica: placement only advises until `pollux placement on`.",
			"hosts": []M{
				{"host": "a", "room": "north", "labels": []string{"licensed"}, "memory_bytes": 240 * gib, "taken_bytes": 176 * gib, "bare": []string{"ehr-db", "ehr-web"}, "missing_bytes": 96 * gib},
				{"host": "b", "room": "south", "memory_bytes": 240 * gib, "taken_bytes": 160 * gib, "fixed": []string{"reports"}},
				{"host": "c", "room": "north", "memory_bytes": 120 * gib, "taken_bytes": 16 * gib},
				{"host": "d", "away": true},
			},
			"broken": []M{{"guest": "ehr-web", "text": "it runs on a with ehr-db"}},
		},
		"steps": []M{
			{"guest": "pacs", "do": "fill", "to": "c", "why": "it has no replica, and d is lost"},
			{"guest": "ehr-web", "do": "switch", "from": "a", "to": "b", "why": "it runs on a with ehr-db"},
		},
	})
}
