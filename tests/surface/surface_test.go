package surface

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/release"
)

// widened maps parts of released declarations to replacements that accept the same code. Each entry needs a use in a program of
// TestReleasedPrograms, in member.
var widened = strings.NewReplacer(
	"console.Serve func(net.Listener, *cluster/daemon.Daemon,", "console.Serve func(net.Listener, net/http.Handler,",
	// The old names are aliases.
	"cluster/coverage.", "cluster/judge/coverage.",
	"cluster/readiness.", "cluster/judge/readiness.",
	"cluster/survey.", "cluster/hostinfo.",
	"cluster/power.DeviceInfo", "cluster/hostinfo.FenceDevice",
	"cluster/power.Report", "cluster/hostinfo.FenceReport",
	"cluster/power.WatchdogInfo", "cluster/hostinfo.Watchdog",
	"cluster/daemon.Move", "console.GuestMove",
)

// The working tree has every route, exported name, JSON key and configuration key of the releases.
// TestCommandsStay in cmd/pollux checks commands and flags.
func TestPromisesAreKept(t *testing.T) {
	now, err := Read("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range release.All() {
		if r.Number == "0.1.0" {
			continue // the lists begin with 0.2.0
		}
		check := func(file string, now []string, compare func(released, now []string) []string) {
			b, err := os.ReadFile(filepath.Join("testdata", r.Number, file))
			if err != nil {
				t.Fatalf("%v: run `go run ./tests/surface/cmd/pollux-surface %s`", err, r.Number)
			}
			for _, broken := range compare(strings.Split(widened.Replace(strings.TrimSpace(string(b))), "\n"), now) {
				t.Errorf("incompatible with %s/%s: %s", r.Number, file, broken)
			}
		}
		check("routes.txt", now.Routes, MissingLines)
		check("exports.txt", now.Exports, MissingLines)
		check("json.txt", now.JSON, BrokenKeys)
		check("config.txt", now.Config, BrokenKeys)
	}
}
