package alert

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// LocalZone is the name of this machine's time zone, as "Europe/Berlin"; empty: it has none that other machines know.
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

// localZone is what Go calls the zone of whatever machine it runs on.
const localZone = "Local"

// zoneOf is the time zone that is set below a root directory. Most systems link to it. Some copy the file, and write its name into another one.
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
	return "" // which is UTC
}
