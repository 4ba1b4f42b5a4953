package hostcheck

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/storage/volume"
	"github.com/pollux-ha/pollux/tools/qualify"
	"github.com/pollux-ha/pollux/tools/qualify/hostrules"
	"github.com/pollux-ha/pollux/tools/qualify/steps"
)

// There is no advice to give a witness KVM, or a bridge for guests. What it does need is checked.
func TestAWitnessRunsNoGuests(t *testing.T) {
	cfg := config.Config{Name: "w", StateDir: t.TempDir()}.WithDefaults()
	r := qualify.New("1", "alice", time.Now())
	if err := Qualify(t.Context(), Options{Config: &cfg, Witness: true, RunFor: time.Minute}, steps.New(r, nil), r); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, c := range r.Checks {
		ids = append(ids, c.ID)
		if slices.Contains([]string{hostrules.AreaKVM, hostrules.AreaCPU, hostrules.AreaPower, hostrules.AreaGuests}, c.Area) || !hostrules.MattersToWitness(c) {
			t.Errorf("a witness is asked for %s: %s", c.ID, c.Seen)
		}
	}
	for _, id := range []string{"machine.witness", "memory.ecc", "clock.time", "clock.synchronized", "disk.flush", "disk.room", "limits.files"} {
		if !slices.Contains(ids, id) {
			t.Errorf("%s is not checked: %v", id, ids)
		}
	}
}

func TestNamedStorageIsChecked(t *testing.T) {
	mounted, missing := t.TempDir(), t.TempDir()
	if err := os.WriteFile(filepath.Join(mounted, volume.Marker), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	cfg := config.Config{Name: "a", StateDir: t.TempDir(), Storage: map[string]string{"fast": mounted, "archive": missing}}.WithDefaults()
	r := qualify.New("1", "alice", time.Now())
	if err := Qualify(t.Context(), Options{Config: &cfg}, steps.New(r, nil), r); err != nil {
		t.Fatal(err)
	}
	for id, text := range map[string]string{"disk.flush": mounted, "disk.encryption": mounted, "disk": missing + " is not mounted"} {
		if !slices.ContainsFunc(r.Checks, func(c qualify.Check) bool { return c.ID == id && strings.Contains(fmt.Sprint(c), text) }) {
			t.Errorf("no check %s mentions %q: %v", id, text, r.Checks)
		}
	}
}
