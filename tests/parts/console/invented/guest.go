package invented

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"time"
)

// WithPast gives each guest what its own page shows, and the cluster events, users and a report. now is the time at
// which the pages are viewed.
func (s *Site) WithPast(now time.Time) *Site {
	var st, ready M
	_ = s.Ask(nil, http.MethodGet, "/status", nil, &st)
	_ = s.Ask(nil, http.MethodGet, "/readiness", nil, &ready)
	for _, g := range st["guests"].([]any) {
		g := g.(M)
		name := fmt.Sprint(g["name"])
		if g["assignment"] == nil {
			g["assignment"] = M{"spec": g["spec"]}
		}
		s.Set("/guests/"+name, g).Set("/guests/"+name+"/timeline", day(now, fmt.Sprint(g["primary"])))
		s.Set("/guests/"+name+"/story", M{"at": now.Add(-11 * time.Hour), "sentences": []string{"The other host stopped answering at 15:33.", "The guest resumed 0.14 s later, and no connection was lost.", "It was protected again after 34 minutes."}})
		s.Set("/guests/"+name+"/console", M{"host": g["primary"], "text": "[    1.204211] EXT4-fs (vda1): mounted filesystem\r\n[    2.870031] systemd[1]: Reached target multi-user.target\r\n\r\nDebian GNU/Linux 12 " + name + " ttyS0\r\n\r\n" + name + " login: "})
	}
	s.Set("/guests", st["guests"])
	s.withLoad(now, st)
	event := func(seq int, ago time.Duration, kind, guest, actor string, detail M) M {
		return M{"seq": seq, "time": now.Add(-ago), "host": "b", "kind": kind, "guest": guest, "actor": actor, "detail": detail}
	}
	s.Set("/fence", M{"when": "always", "devices": []M{{"host": "a", "agent": "fence_ipmilan"}}, "kept_out": []M{{"host": "a", "kind": "unreliable", "by": "b", "reason": "it lost guests in faults 3 times in a day"}}})
	s.Set("/members/a", M{"name": "a", "lost_with_it": []string{"guest pacs runs there alone"}}).Set("/fence/test", M{"host": "a", "agent": "fence_ipmilan", "power": "on"})
	s.Set("/tokens", M{"token": "pollux-join-1.eyJhIjoiMTAuNzcuMS4xOjc3MDAifQ.Yx7Vn0c", "name": "c", "role": "host", "expires": now.Add(time.Hour)})
	s.Set("/receivers", receivers(now)).Set("/receivers/night/test", M{"name": "night", "member": "b", "arrived": true})
	s.Set("/encryption", M{"enabled": true, "keys": []M{{"id": "5d1c0a7be3f24986", "added": now.Add(-900 * time.Hour), "current": true}}})
	s.Set("/holds", M{"holds": []M{{"guest": "ehr-db", "by": "admin", "reason": "suspected ransomware", "since": "2026-12-24T18:40:00Z"}}})
	s.Set("/backup-policies", []M{{"name": "gold", "tag": "clinical", "guests": []string{"ehr-db", "ehr-web"}, "plan": M{
		"when": "daily 02:00", "zone": "Europe/Berlin", "directory": "/backup/pollux", "keep": 14, "keep_monthly": 12, "keep_yearly": 10, "full_every": 7, "overdue_after_seconds": 21600,
	}}})
	s.Set("/images", []M{
		{"name": "debian-12.iso", "kind": "iso", "size_bytes": 631 << 20, "sha256": strings.Repeat("5d1c0a7b", 8), "uploaded": now.Add(-50 * time.Hour), "uploaded_by": "user:anna", "hosts": []string{"a", "b"}},
		{"name": "pacs.ova", "kind": "ova", "size_bytes": 9 << 30, "sha256": strings.Repeat("0a7be3f2", 8), "uploaded": now.Add(-time.Hour), "uploaded_by": "user:ben", "hosts": []string{"a"}},
		{"name": "virtio-win.iso", "kind": "iso", "size_bytes": 700 << 20, "sha256": strings.Repeat("e3f24986", 8), "uploaded": now.Add(-time.Minute), "uploaded_by": "user:anna", "hosts": []string{"a"},
			"guests": []string{"ris"}, "pending": []M{{"host": "b", "done_bytes": 280 << 20}}},
	})
	s.Set("/images/pacs.ova/import", M{
		"source_disks":    []M{{"name": "Hard disk 1", "file": "pacs-1.vmdk", "data_bytes": 12 << 30}},
		"source_networks": []string{"VM Network", "imaging"}, "changes": []string{"CD drive: use --cdrom to add a drive", "boot order: --boot-disk overrides this"},
		"spec": M{
			"firmware": "uefi", "memory_bytes": 8 << 30, "cpus": 4, "disks": []M{{"size_bytes": 80 << 30, "bus": "sata", "physical_block": 512}},
			"nets": []M{{"mac": "00:50:56:00:00:01", "model": "e1000", "slot_number": 192}, {"mac": "00:50:56:00:00:02", "model": "e1000", "vlan": 30}},
		},
	})
	s.Set("/sites", []M{
		{
			"name": "north", "from": M{"host": "b", "directory": "/srv/sites", "standby": true, "bridges": M{"lan": "br0"}, "tests": M{"schedule": "sun 03:30"}},
			"copies": []M{{"guest": "lab", "time": now.Add(-40 * time.Hour), "overdue": true}},
			"test":   M{"began": now.Add(-time.Hour), "ended": now, "state": "passed", "guests": []M{{"guest": "lab", "state": "passed", "probes": 2, "answer_seconds": 41.5}}},
		},
		{"name": "south", "to": M{"address": "10.78.1.1:7702", "rpo_seconds": 15, "guest_rpo_seconds": M{"pacs": 0}}, "copies": []M{
			{"guest": "ehr-db", "time": now.Add(-time.Hour), "sending": true, "bytes": 1, "of_bytes": 4, "standby": M{"id": "1", "time": now.Add(-4 * time.Second)}},
		}},
		{"name": "west-return", "return_of": "west", "paused": true, "to": M{"address": "10.79.1.1:7702"}, "copies": []M{{"guest": "ris"}}},
		{"name": "east", "to": M{"address": "10.80.1.1:7702"}, "move": M{"began": now, "phase": "syncing", "waiting": "sending the changes of pacs"}, "copies": []M{{"guest": "pacs"}}},
	}).Set("/sites/south/move", M{"guests": []string{"ehr-db"}, "address": "10.78.1.1:7702"}).Set("/sites/north/test", M{"link": "north"}).
		Set("/sites/west-return/move", M{"guests": []string{"ris"}, "address": "10.79.1.1:7702"}).Set("/sites/east/move", []M{}).
		Set("/sites/north/takeover", M{"guests": []M{{"guest": "lab", "time": "2026-12-03T02:14:00Z"}}})
	return s.Set("/history", History(M{},
		event(4101, 22*time.Minute, "fault", "ehr-web", "", M{"reason": "a is not responding"}),
		event(4102, 22*time.Minute, "takeover", "ehr-web", "", M{"epoch": 1288120}),
		event(4103, 20*time.Minute, "fence", "", "", M{"target": "a", "stage": "off"}),
		event(4104, 12*time.Minute, "operator-order", "pacs", "user:ben", M{"what": "protect"}),
		event(4105, 4*time.Minute, "heal", "ehr-web", "dataplane", M{"reason": "protected again"}),
		event(4106, 3*time.Minute, "fault", "pacs", "daemon", M{"what": "a data-plane process could not be started", "reason": "network card 0: this host has no bridge \"vmbr0\" (for \"vmbr0\"): make it (`ip link add vmbr0 type bridge`), or map \"vmbr0\" to another under [bridges]"}),
		event(4107, 2*time.Minute, "membership", "", "daemon", M{"count": 2, "first": now.Add(-9 * time.Minute), "last": now.Add(-3 * time.Minute), "member": "a", "state": "alive"}),
		event(4108, time.Minute, "order-outcome", "ehr-web", "user:anna", M{"what": "switchover", "from": "a", "to": "b", "address": "10.0.0.7", "order_id": "5f1c2a9be0d47713", "outcome": "done"}),
	)).Set("/users", []M{
		{"name": "anna", "role": "administrator", "logins": []string{"token", "password"}, "created": now.AddDate(0, -8, 0)},
		{"name": "ben", "role": "operator", "logins": []string{"token", "password", "one-time code"}, "created": now.AddDate(0, -8, 0), "expires": now.AddDate(0, 2, 0)},
		{"name": "grafana", "role": "viewer", "logins": []string{"token"}, "created": now.AddDate(-1, 0, 0), "expires": now.AddDate(0, 0, -3)},
	}).withAccount(now)
}

// History is the response to a query for events. end holds the fields of its last line, besides the log of b.
func History(end M, events ...M) string {
	var b strings.Builder
	for _, e := range events {
		rest := maps.Clone(e)
		delete(rest, "seq")
		text, _ := json.Marshal(rest) // of texts and numbers
		fmt.Fprintf(&b, `{"seq":%v,%s`+"\n", e["seq"], text[1:])
	}
	last := M{"events": len(events), "logs": []M{{"name": "b", "through": 4108, "first": 4101}}}
	maps.Copy(last, end)
	text, _ := json.Marshal(M{"end": last})
	return b.String() + string(text) + "\n"
}

// receivers returns some alarm receivers. One is unreachable.
func receivers(now time.Time) []M {
	return []M{
		{"name": "chat", "kind": "webhook", "site": "https://chat.hospital.example/…", "format": "slack", "last": now.Add(-3 * time.Hour), "by": "b", "open": 1,
			"failing_since": now.Add(-40 * time.Minute), "failures": []M{{"member": "b", "since": now.Add(-40 * time.Minute), "at": now.Add(-9 * time.Minute), "error": "chat.hospital.example answers 403 Forbidden"}}},
		{"name": "night", "kind": "email", "to": []string{"night@hospital.example"}, "from": "night@hospital.example", "server": "mail.hospital.example:587", "security": "starttls", "user": "pollux", "severities": []string{"act"},
			"hours": []string{"daily 19:00-07:00", "sat,sun 07:00-19:00"}, "zone": "Europe/Berlin", "last": now.Add(-11 * time.Minute), "by": "w", "open": 2},
		{"name": "watchdog", "kind": "heartbeat", "site": "https://monitor.hospital.example/…", "every_seconds": 300, "last": now.Add(-2 * time.Minute), "by": "w"},
	}
}

// day is one in which the host of a guest died.
func day(now time.Time, on string) M {
	died := now.Add(-11 * time.Hour)
	other := map[string]string{"a": "b", "b": "a"}[on]
	span := func(from, to time.Time, state, primary, replica, text string) M {
		return M{"from": from, "to": to, "state": state, "primary": primary, "replica": replica, "text": text}
	}
	mark := func(at time.Time, kind, text string) M { return M{"at": at, "kind": kind, "text": text} }
	return M{"spans": []M{
		span(now.Add(-24*time.Hour), died, "protected", other, on, ""),
		span(died, died.Add(34*time.Minute), "unprotected", on, "", "host "+other+" did not answer"),
		span(died.Add(34*time.Minute), now, "protected", on, other, ""),
	}, "marks": []M{
		mark(died, "takeover", fmt.Sprintf("Went on from host %s: host %s had stopped answering.", on, other)),
		mark(died.Add(2*time.Second), "fence", fmt.Sprintf("Host %s was switched off by its power controller, to be certain.", other)),
		mark(died.Add(34*time.Minute), "protect", fmt.Sprintf("Protected again: host %s holds the whole copy.", other)),
	}}
}
