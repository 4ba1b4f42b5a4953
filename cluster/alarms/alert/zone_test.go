package alert

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLocalZone(t *testing.T) {
	for tz, want := range map[string]string{"Europe/Berlin": "Europe/Berlin", ":America/New_York": "America/New_York", "": "UTC", "Etc/UTC": "UTC", "CET-1CEST": "", "/some/file": ""} {
		t.Setenv("TZ", tz)
		if got := LocalZone(); got != want {
			t.Errorf("TZ=%q: %q, want %q", tz, got, want)
		}
	}
	for want, make := range map[string]func(etc string) error{
		"Europe/Berlin": func(etc string) error {
			return os.Symlink("../usr/share/zoneinfo/Europe/Berlin", filepath.Join(etc, "localtime"))
		},
		"Asia/Tokyo\n": func(etc string) error {
			return os.WriteFile(filepath.Join(etc, "timezone"), []byte("Asia/Tokyo\n"), 0o600)
		},
		localZone: func(etc string) error { return os.WriteFile(filepath.Join(etc, "localtime"), nil, 0o600) },
		"":        func(string) error { return nil },
	} {
		root := t.TempDir()
		if err := os.Mkdir(filepath.Join(root, "etc"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := make(filepath.Join(root, "etc")); err != nil {
			t.Fatal(err)
		}
		if got := zoneOf(root); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}
