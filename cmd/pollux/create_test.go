package main

import "testing"

func TestClockOption(t *testing.T) {
	for _, text := range []string{"utc", "localtime"} {
		var c clockOption
		if err := c.Set(text); err != nil || string(c) != text || c.String() != text {
			t.Errorf("%s: %q, %v", text, c, err)
		}
	}
	if c := new(clockOption); c.String() != "utc" || *c != "" {
		t.Errorf("without the option: %q, shown as %q", *c, c.String())
	}
	if err := new(clockOption).Set("Europe/Berlin"); err == nil {
		t.Error("a time zone is taken")
	}
}

func TestSlowReplicaOption(t *testing.T) {
	for text, want := range map[string]uint32{"throttle": 0, "drop=10s": 10_000, "drop=1m30s": 90_000} {
		s := slowReplica(7)
		if err := s.Set(text); err != nil || uint32(s) != want {
			t.Errorf("%s: %d, %v", text, s, err)
		}
		again := slowReplica(7)
		if err := again.Set(s.String()); err != nil || again != s {
			t.Errorf("%s reads as %d, %v", s.String(), again, err)
		}
	}
	for _, text := range []string{"", "drop", "drop=", "drop=10", "drop=10ms", "drop=-5s", "drop=1000h", "10s"} {
		var s slowReplica
		if err := s.Set(text); err == nil {
			t.Errorf("%q is taken for %d ms", text, s)
		}
	}
}

func TestOSOption(t *testing.T) {
	for typed, want := range map[string]osOption{"windows": true, "Windows": true, "linux": false, "other": false} {
		o := !want
		if err := o.Set(typed); err != nil || o != want {
			t.Errorf("--os %s: %v, %v", typed, o, err)
		}
	}
	if err := new(osOption).Set("win2k22"); err == nil {
		t.Error("a name that is not known is taken")
	}
}
