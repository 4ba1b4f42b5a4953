package invented

import "time"

// WithTasks gives the site tasks in each state, and host a a window for maintenance.
func (s *Site) WithTasks(now time.Time) *Site {
	ago := func(minutes int) time.Time { return now.Add(-time.Duration(minutes) * time.Minute) }
	window := M{"from": ago(-300), "until": ago(-420), "by": "user:anna", "note": "new fans"}
	s.docs["/status"].(M)["members"].([]M)[0]["maintenance_window"] = window
	s.Set("/guest-orders", M{"guests": []M{
		{"guest": "ehr-web", "state": "protected", "primary": "a"},
		{"guest": "reports", "error": M{"code": "refused", "message": "the guest is not running (stopped)"}},
	}})
	return s.Set("/tasks", M{"tasks": []M{
		{"id": "3f9c1a0b5d7e2468", "order": "3f9c1a0b5d7e2468", "text": "back up ehr-db to /srv/backup on b", "by": "user:anna", "member": "w", "began": ago(12), "state": "running",
			"percent": 40, "stop": M{"effect": "This backup is cancelled. Earlier backups are kept", "role": "operator"}},
		{"id": "77b0c4d19e3a5f62", "order": "77b0c4d19e3a5f62", "text": "make the clone ehr-test from guest ehr-web", "by": "root", "member": "a", "began": ago(14), "state": "running",
			"detail": "copying the disks", "percent": 85, "stop": M{"effect": "The copied data is discarded", "role": "administrator"}},
		{"id": "a1d24e6f80b3c597", "text": "protect pacs", "state": "running", "detail": "its replica is synchronizing", "percent": 62,
			"unstoppable": "the guest is unprotected until its replica is synchronized"},
		{"id": "5e8f02c7b6a4d913", "text": "maintenance of a", "by": "user:anna", "began": window["from"], "state": "planned", "stop": M{"effect": "The maintenance is cancelled", "role": "operator"}},
		{"id": "c2e4a6081b3d5f79", "order": "c2e4a6081b3d5f79", "text": "move ehr-web from b to a", "by": "user:ben", "member": "b", "began": ago(30), "state": "done"},
		{"id": "b-4711", "text": "delete pacs", "by": "user:ben", "member": "b", "began": ago(45), "state": "refused", "detail": "the guest is protected; stop it first"},
		{"id": "90ab12cd34ef5678", "order": "90ab12cd34ef5678", "text": "restore reports", "by": "root", "member": "b", "began": ago(90), "state": "unknown", "detail": "the daemon of b has stopped meanwhile"},
	}})
}
