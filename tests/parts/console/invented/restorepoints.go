package invented

import "time"

// WithRestorePoints gives a guest a damaged backup, a good one, and a snapshot on an unreachable host.
func (s *Site) WithRestorePoints(guest string) *Site {
	ago := func(hours int) time.Time { return Began.Add(-time.Duration(hours) * time.Hour) }
	s.Set("/guests/"+guest+"/restore-points", M{"points": []M{
		{
			"id": "0b7d52e9a1c3", "kind": "backup", "status": "damaged", "time": ago(48), "hosts": []string{"a"}, "directory": "/backup/" + guest + ".0011.2026-11-22", "number": 7,
			"bytes": 1 << 30, "verified": ago(25), "damage": guest + "-disk0.7.qcow2: it is damaged",
		},
		{
			"id": "3f9a1c07b2e4", "kind": "backup", "status": "good", "time": ago(24), "hosts": []string{"a", "b"}, "directory": "/backup/" + guest + ".0012.2026-11-29", "number": 1,
			"bytes": 40 << 30, "verified": ago(23), "guest_state": "frozen",
		},
		{"id": "c41e88d0f675", "kind": "snapshot", "status": "unavailable", "time": ago(2), "hosts": []string{"b"}, "name": "before-upgrade", "memory": true, "bytes": 44 << 30},
	}})
	s.Set("/guests/"+guest+"/list-files", M{"next": "latest", "files": []M{
		{"name": "<b>&Archive #1", "type": "folder", "modified": ago(900)},
		{"name": "Befund Müller 診断.pdf", "type": "file", "size_bytes": 3 << 20, "modified": ago(30)},
		{"name": "CT.1.2.840.113619.2.55.3.604688119.969.1268071029.320.1.2.840.113619.dcm", "type": "file", "size_bytes": 512, "modified": ago(26)},
		{"name": "latest", "type": "link", "detail": "Befund Müller 診断.pdf", "modified": ago(30)},
	}})
	return s
}
