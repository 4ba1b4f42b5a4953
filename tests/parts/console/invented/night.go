package invented

import (
	"fmt"
	"time"
)

// Began is the night in which the invented clusters' events take place.
var Began = time.Date(2026, 12, 3, 2, 14, 0, 0, time.UTC)

func guest(name, state, primary, replica string) M {
	return M{"name": name, "state": state, "desired": "running", "mode": "protected", "term": 7, "primary": primary, "replica": replica, "spec": M{
		"memory_bytes": 8 << 30, "cpus": 2, "hosts": []string{"a", "b"}, "firmware": "uefi", "disks": []M{{"size_bytes": 40 << 30}, {"size_bytes": 2 << 40}}, "nets": []M{{"bridge": "lan", "mac": "02:6e:1f:40:7a:03"}},
	}}
}

func backups(guest string) M {
	return M{
		"plan": M{"directory": "/backup/pollux", "when": "daily 02:00", "zone": "Europe/Berlin", "keep": 30, "full_every": 7, "check": true, "overdue_after_seconds": 6 * 3600},
		"last": M{"at": Began.Add(-24 * time.Hour), "host": "a", "directory": "/backup/pollux/" + guest + ".0012.2026-11-29", "number": 4, "bytes": 3 << 30, "checked": true},
		"next": Began.Add(23 * time.Hour),
	}
}

func reason(code, host, text, remedy string) M {
	return M{"code": code, "host": host, "text": text, "remedy": remedy}
}

func members() []M {
	disks := func(path string, free uint64) []M {
		return []M{{"path": path, "for": []string{"state_dir", "guest ehr-web"}, "total_bytes": uint64(4) << 40, "free_bytes": free << 30}}
	}
	return []M{
		{"name": "a", "role": "host", "address": "10.77.1.1:7700", "state": "alive", "version": "1.4.0", "voter": true, "file_systems": disks("/var/lib/pollux", 1500)},
		{"name": "b", "role": "host", "address": "10.77.1.2:7700", "state": "alive", "version": "1.4.0", "voter": true, "file_systems": disks("/var/lib/pollux", 2400)},
		{"name": "w", "role": "witness", "address": "10.77.1.3:7700", "state": "alive", "version": "1.4.0", "voter": true, "leader": true},
	}
}

// survey is what a host has for guests.
func survey(host string, memory, disk uint64, also ...string) M {
	nets := []M{}
	for _, n := range append(also, "lan", "dmz") {
		nets = append(nets, M{"name": n, "bridge": "br-" + n})
	}
	return M{"host": host, "memory_available_bytes": memory << 30, "state_free_bytes": disk << 30, "state_dir": "/var/lib/pollux", "machine": M{"processors": 32}, "networks": nets}
}

// Calm is a cluster in which all is well.
func Calm() *Site { return Many(12) }

// Many is the same with so many guests.
func Many(n int) *Site {
	names := []string{"ehr-db", "ehr-web", "lab-gateway", "lis", "mail", "pacs", "pharmacy", "phone", "reports", "ris", "scheduling", "triage"}
	var guests, ready, months []M
	for i := range n {
		name := fmt.Sprintf("ward-%04d", i)
		if i < len(names) {
			name = names[i]
		}
		on, copied := "b", "a"
		if i%2 == 1 {
			on, copied = "a", "b"
		}
		guests = append(guests, guest(name, "protected", on, copied))
		ready = append(ready, M{"name": name, "state": "protected", "ready": true, "sentence": fmt.Sprintf("%s takes over if %s is lost.", copied, on)})
		months = append(months, M{"guest": name, "month": "2026-12", "since": Began.Truncate(24*time.Hour).AddDate(0, 0, -2), "until": Began, "protected_seconds": 180000, "unprotected_seconds": (i * 37) % 300, "max_seconds": 1800, "left_seconds": 1800 - (i*37)%300, "causes": []M{}})
	}
	guests[3]["tags"], guests[3]["note"] = []string{"laboratory", "maintenance_window_sunday_0300"}, "Ask the laboratory (ext. 4711) before a restart.\nhttps://wiki.hospital.example/systems/laboratory/operations_handbook"
	// One guest is new, and of another one members disagree.
	months[0]["since"], months[0]["protected_seconds"] = Began.Add(-time.Hour), 3600
	// Two have a plan for backups, and one of them is being backed up.
	guests[0]["backups"], guests[1]["backups"] = backups(names[0]), backups(names[1])
	guests[0]["backups"].(M)["running"] = M{"host": "a", "planned": true, "bytes": 500 << 30, "of": 2000 << 30}
	months[1]["disputed_seconds"], months[1]["disputes"] = 37, []M{{"state": "unprotected", "members": []string{"w"}, "others": []string{"a", "b"}, "seconds": 37}}
	return New().
		Set("/members/a/survey", survey("a", 28, 1500)).Set("/members/b/survey", survey("b", 41, 2400, "imaging")).
		Set("/status", M{"host": "b", "role": "host", "version": "1.4.0", "cluster": "c1", "leader": "w", "members": members(), "guests": guests,
			"quorum": M{"voters": 3, "reachable": 3, "needed": 2, "tolerates": 1, "healthy": true}, "alarms": []string{}}).
		Set("/readiness", M{"sentence": fmt.Sprintf("All %d guests are protected.", n), "safe": true, "at_risk": []string{}, "guests": ready, "hosts": []M{
			{"name": "a", "may_end": true, "sentence": "It may be switched off: its guests go on from b."},
			{"name": "b", "may_end": true, "sentence": "It may be switched off: its guests go on from a."},
		}, "losses": []M{
			{"member": "a", "harmless": true, "sentence": "Its guests would go on from b."}, {"member": "b", "harmless": true, "sentence": "Its guests would go on from a."},
			{"member": "w", "harmless": true, "sentence": "Nothing would change for guests."},
		}}).
		Set("/alarms", []M{}).Set("/coverage", months)
}

// Night is a cluster in which a host has come back a quarter of an hour ago, and two copies are not complete yet.
func Night() *Site {
	s := Calm()
	was := s.docs["/status"].(M)
	ready := s.docs["/readiness"].(M)
	change := func(i int, state string, percent, left float64, reasons ...M) {
		was["guests"].([]M)[i]["state"] = state
		was["guests"].([]M)[i]["reasons"] = reasons
		r := ready["guests"].([]M)[i]
		r["state"], r["ready"], r["percent"], r["seconds_left"], r["reasons"] = state, false, percent, left, reasons
		r["sentence"] = "It would not survive the loss of a."
	}
	change(5, "syncing", 62, 340, reason("filling", "b", "its replica on b is synchronizing", "wait until it is complete, and keep a on"))
	change(9, "unprotected", 0, 0, reason("network-lost", "b", "b has lost the guest's network lan", "plug in the cable of eno2, or run `ip link set eno2 up` on b"))
	was["guests"].([]M)[8]["state"], was["guests"].([]M)[8]["primary"], was["guests"].([]M)[8]["replica"] = "stopped", "", ""
	ready["guests"].([]M)[8]["state"], ready["guests"].([]M)[8]["ready"], ready["guests"].([]M)[8]["sentence"] = "stopped", false, "It is stopped."
	probes := M{"address": "10.0.0.5/24", "probes": []string{"tcp:5432", "command:ehr-sql"}}
	was["guests"].([]M)[0]["drill"] = M{"next": Began.Add(24 * time.Hour), "plan": M{"schedule": "daily 03:00", "zone": "Europe/Berlin", "request": probes},
		"last": M{"id": "d1", "host": "a", "began": Began, "state": "probing", "epoch": 48211, "answer_seconds": []float64{0.002}, "request": probes}}
	ready["sentence"], ready["safe"] = "2 of 12 guests would not survive the loss of host a.", false
	was["without_backup_plan"] = []string{"pacs", "ris"}
	ready["at_risk"] = []string{"pacs", "ris"}
	ready["hosts"].([]M)[0]["may_end"], ready["hosts"].([]M)[0]["sentence"] = false, "Keep it on: pacs and ris have no other copy."
	ready["hosts"].([]M)[0]["reasons"] = []M{reason("last-copy", "a", "pacs and ris have no other copy", "wait until both are protected")}
	ready["losses"].([]M)[0]["sentence"] = "2 guests would not survive the loss of a."
	ready["losses"].([]M)[0]["harmless"], ready["losses"].([]M)[0]["guests"] = false, []string{"pacs", "ris"}
	return s.Set("/alarms", []M{
		{"id": "card-a1", "code": "network-lost", "severity": "act", "host": "b", "subject": "lan", "text": "Host b has lost the network lan, which 5 guests use", "remedy": "Plug in the cable of eno2, or run `ip link set eno2 up` on b.", "since": Began.Add(11 * time.Minute), "manual": "troubleshooting.md#a-guest-is-unprotected"},
		{"id": "key-1", "code": "key-copy", "severity": "careful", "text": "No copy of the cluster's key is confirmed", "remedy": "If host a is lost for good, no host can be added. Keep a copy elsewhere and run `pollux cert confirm FILE`.", "since": Began.Add(-48 * time.Hour), "manual": "security.md#certificates"},
		{"id": "disk-b", "code": "disk-suspect", "severity": "careful", "guest": "ehr-db", "host": "b", "subject": "0", "text": "Disk 0 of guest ehr-db on b is suspect, 3 reads have failed", "remedy": "Replace the underlying storage.", "since": Began.Add(-3 * time.Hour),
			"acknowledged": M{"by": "ben", "at": Began.Add(-2 * time.Hour), "note": "new disk comes on Friday"}},
	})
}
