package config

import (
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func TestDurationsNeedAUnit(t *testing.T) {
	for _, c := range []struct{ text, refused string }{
		{"[timeouts]\nstop = 60", `timeouts.stop = 60 has no unit: write "60s"`},
		{"[fencing]\npatience = 5", "fencing.patience = 5 has no unit"},
		{"[fencing.hosts.b]\nagent = \"/bin/true\"\ntimeout = 30", "fencing.hosts.b.timeout = 30 has no unit"},
		{"[timeouts]\nstop = 60\nsilence = 100", "timeouts.silence = 100 has no unit"},
		{"[timeouts]\nstop = -60", "timeouts.stop = -60 has no unit"},
		{"[timeouts]\nstop = 0", ""},
		{"[timeouts]\nstop = \"60s\"", ""},
	} {
		_, err := Parse([]byte(strings.Replace(good, "[timeouts]\nraft_heartbeat = \"300ms\"", c.text, 1)))
		if c.refused == "" && err != nil || c.refused != "" && (err == nil || !strings.Contains(err.Error(), c.refused)) {
			t.Errorf("%q: %v", c.text, err)
		}
	}
	cfg, err := Parse([]byte(good + "stop = 60_000_000_000"))
	if err != nil {
		t.Fatal(err)
	}
	if cfg.Timeouts.Stop.D() != time.Minute || len(cfg.Warnings) != 1 || !strings.Contains(cfg.Warnings[0], `write "1m0s"`) {
		t.Errorf("%v, warnings %q", cfg.Timeouts.Stop, cfg.Warnings)
	}
}

func TestOnePortForTwoServices(t *testing.T) {
	for _, text := range []string{
		strings.Replace(good, ":7701", ":7700", 1),
		`api_address = "10.77.1.1:7700"` + good,
		`api_address = "10.77.1.1:7701"` + good,
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), "a separate port") {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// Editors on Windows put a mark before the text.
func TestByteOrderMarks(t *testing.T) {
	little, big := []byte{0xff, 0xfe}, []byte{0xfe, 0xff}
	for _, u := range utf16.Encode([]rune(good)) {
		little = append(little, byte(u), byte(u>>8))
		big = append(big, byte(u>>8), byte(u))
	}
	for name, b := range map[string][]byte{"UTF-8": []byte("\ufeff" + good), "UTF-16": little, "UTF-16, big end first": big} {
		if c, err := Parse(b); err != nil || c.Name != "a" {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := Parse(little[2:]); err == nil || !strings.Contains(err.Error(), "save the file as UTF-8") {
		t.Errorf("UTF-16 without a mark: %v", err)
	}
}
