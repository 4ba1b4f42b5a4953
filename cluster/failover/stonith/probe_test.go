package stonith

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
)

// A fence device that does not answer is found before it is needed, and forgotten once it answers. Asking switches nothing.
func TestProbe(t *testing.T) {
	s := newScene(t, &scene{})
	f := s.fencer(t.Context(), t, config.FenceAfterDecision, time.Minute)
	c := f.deps.Config.Hosts["a"]
	if why := f.probe(t.Context(), c); why != "" {
		t.Errorf("a good device: %s", why)
	}
	if power, err := os.ReadFile(filepath.Join(s.dir, "power")); err != nil || string(power) != "on\n" {
		t.Errorf("the host's power is %q after a question, %v", power, err)
	}
	c.Parameters["mode"] = "no-words"
	if why := f.probe(t.Context(), c); why == "" {
		t.Error("a broken device answers")
	}
	begin := time.Unix(1e9, 0)
	f.probes.record("a", "no route", begin)
	f.probes.record("a", "login refused", begin.Add(time.Hour))
	info := f.Info().Devices[0]
	if !info.Since.Equal(begin) || info.Error != "login refused" {
		t.Errorf("%+v", info)
	}
	f.probes.record("a", "", begin.Add(2*time.Hour))
	if info := f.Info().Devices[0]; info.Error != "" || !info.Since.IsZero() {
		t.Errorf("once it answers: %+v", info)
	}
}
