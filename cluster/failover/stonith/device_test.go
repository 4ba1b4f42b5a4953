package stonith

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
)

// If one of a host's fence devices can't be used because its password is gone, the next one is still tried.
func TestAWayToThePowerThatCantBeUsed(t *testing.T) {
	agent, err := filepath.Abs("../../../fencing/fenceagent/testdata/fence_fake")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	power, secrets, gone := filepath.Join(dir, "power"), filepath.Join(dir, "secrets"), filepath.Join(dir, "gone")
	for path, text := range map[string]string{power: "on\n", secrets: "password=sesame and more\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	way := func(secrets string) config.FenceLevel {
		return config.FenceLevel{Devices: []config.FencePart{{Agent: agent, Parameters: map[string]string{"dir": dir}, SecretsFile: secrets}}}
	}
	c := device{Timeout: config.Duration(time.Minute), Levels: []config.FenceLevel{way(gone), way(secrets)}}
	if err := c.Cut(t.Context()); err != nil {
		t.Errorf("the second way is good: %v", err)
	}
	if is, err := os.ReadFile(power); err != nil || strings.TrimSpace(string(is)) != "off" {
		t.Errorf("the power is %s, %v", is, err)
	}
	if off, err := c.Cycle(t.Context()); !off || err != nil {
		t.Errorf("off %t, %v", off, err)
	}
	c.Levels = c.Levels[:1]
	if err := c.Cut(t.Context()); err == nil || !strings.Contains(err.Error(), gone) {
		t.Errorf("there is no good way: %v", err)
	}
	if off, err := c.Cycle(t.Context()); off || err == nil {
		t.Errorf("there is no good way: off %t, %v", off, err)
	}
}
