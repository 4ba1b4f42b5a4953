package main

import (
	"bytes"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/console"
)

// Traffic over http:// can be read in transit, unless it does not leave the host.
func TestReadersOnTheWay(t *testing.T) {
	for site, warned := range map[string]bool{"http://chat.hospital.example/…": true, "http://127.0.0.1:8088/…": false, "https://chat.hospital.example/…": false, "": false} {
		var out strings.Builder
		warnIfUnencrypted(&out, &console.Receiver{Settings: alert.Settings{Name: "chat", Site: site}})
		if out.Len() > 0 != warned {
			t.Errorf("%q: %q", site, &out)
		}
	}
}

// Users tend to omit --zone, so hours are in this host's zone, and the output names it. Hours that are stored without a
// zone are in UTC, and the list shows that.
func TestHoursHaveAZone(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	var asked console.AddReceiverRequest
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if r.Method == http.MethodGet {
			_ = json.NewEncoder(w).Encode([]console.Receiver{{Settings: alert.Settings{Name: "old", Kind: alert.Email, Hours: []string{"daily 22:00-06:00"}}}})
			return
		}
		asked = console.AddReceiverRequest{}
		_ = json.NewDecoder(r.Body).Decode(&asked)
		_ = json.NewEncoder(w).Encode(console.Receiver{Settings: asked.Settings})
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	run := func(args ...string) (int, string) {
		p := &app{}
		root := p.rootCommand()
		var out bytes.Buffer
		root.SetOut(&out)
		root.SetErr(&out)
		return p.execute(t.Context(), root, append([]string{"--socket", socket, "alert"}, args...)), out.String()
	}
	add := []string{"add", "email", "day", "--to", "day@hospital.example", "--server", "mail", "--hours", "mon-fri 07:00-19:00"}
	for _, c := range []struct {
		tz             string
		more           []string
		code           int
		zone, wantText string
	}{
		{"Europe/Berlin", nil, 0, "Europe/Berlin", "time zone Europe/Berlin"},
		{"Europe/Berlin", []string{"--zone", "Asia/Tokyo"}, 0, "Asia/Tokyo", "time zone Asia/Tokyo"},
		{"", nil, 0, "", "time zone UTC"},
		{"CET-1CEST", nil, exitUsage, "", "--hours requires --zone"},
	} {
		t.Setenv("TZ", c.tz)
		asked = console.AddReceiverRequest{}
		if code, out := run(append(add, c.more...)...); code != c.code || asked.Zone != c.zone || !strings.Contains(out, c.wantText) {
			t.Errorf("%q %q: exit code %d, zone %q: %s", c.tz, c.more, code, asked.Zone, out)
		}
	}
	if _, out := run("list"); !strings.Contains(out, "old is notified only during these hours: daily 22:00-06:00, time zone UTC") {
		t.Error(out)
	}
}
