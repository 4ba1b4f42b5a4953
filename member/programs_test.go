package member

import (
	"encoding/json"
	"testing"

	"github.com/pollux-ha/pollux/internal/release"
	"github.com/pollux-ha/pollux/tests/versions"
)

// A client program that follows the manual prints the same with the latest release and with the working tree.
func TestReleasedPrograms(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("builds programs")
	}
	check := func(program, want string, run func(t *testing.T, program string) []byte) {
		for name, version := range map[string]func(testing.TB) *versions.Version{
			"now":      versions.Now,
			"released": func(t testing.TB) *versions.Version { return versions.Release(t, release.Latest().Number) },
		} {
			t.Run(program+"/"+name, func(t *testing.T) {
				if got := string(run(t, version(t).Binary(t, program))); got != want {
					t.Errorf("it printed\n%s\nwant\n%s", got, want)
				}
			})
		}
	}
	check("embed", "embedded <nil>\n", func(t *testing.T, program string) []byte {
		cfg, _ := json.Marshal(newMachine(t, "a").cfg)
		return versions.Run(t, cfg, program)
	})
	check("serve", "unix <nil>\n", func(t *testing.T, program string) []byte {
		return versions.Run(t, nil, program, newMachine(t, "a").cfg.RunDir+".sock")
	})
}
