package alert

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// LocalZone returns the name of this machine's time zone, like "Europe/Berlin", or "" if it has none that other
// machines would know.
func LocalZone() string {
	name, set := os.LookupEnv("TZ")
	if !set {
		name = zoneOf("/")
	}
	name = strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(name), ":"), "posix/")
	if slices.Contains([]string{"", "Etc/UTC", "Etc/UCT", "Etc/Universal", "Etc/Zulu", "UCT", "Universal", "Zulu"}, name) {
		return "UTC"
	}
	if _, err := time.LoadLocation(name); err != nil || name == localZone {
		return ""
	}
	return name
}

// localZone is Go's name for the system's time zone.
const localZone = "Local"

// zoneOf returns the time zone configured under a root directory. Most systems use a symlink. Some copy the zone file
// and write its name to /etc/timezone.
func zoneOf(root string) string {
	if target, err := os.Readlink(filepath.Join(root, "etc/localtime")); err == nil {
		_, name, _ := strings.Cut(target, "zoneinfo/")
		return cmp.Or(name, localZone)
	}
	if b, err := os.ReadFile(filepath.Join(root, "etc/timezone")); err == nil {
		return string(b)
	}
	if _, err := os.Stat(filepath.Join(root, "etc/localtime")); err == nil {
		return localZone
	}
	return "" // means UTC
}
