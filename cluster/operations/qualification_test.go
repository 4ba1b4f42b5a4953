package operations

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func TestQualificationIsLoggedWithoutADaemon(t *testing.T) {
	cfg := config.Config{Name: "a", StateDir: filepath.Join(t.TempDir(), "new", "state")}.WithDefaults()
	good := Qualification{Verdict: "fit", Summary: "a is fit", Machines: []string{"a"}, Version: "1.2", File: "/root/a.html", SHA256: strings.Repeat("ab", 32)}
	if err := RecordQualificationOffline(t.Context(), &cfg, good, "ann"); err != nil {
		t.Fatal(err)
	}
	for what, spoil := range map[string]func(*Qualification){
		"no digest":         func(q *Qualification) { q.SHA256 = "" },
		"a short digest":    func(q *Qualification) { q.SHA256 = "abab" },
		"two lines":         func(q *Qualification) { q.Summary = "a\nb" },
		"a long text":       func(q *Qualification) { q.File = strings.Repeat("x", maxQualificationText+1) },
		"too many machines": func(q *Qualification) { q.Machines = make([]string, maxQualificationMachines+1) },
	} {
		q := good
		spoil(&q)
		if err := RecordQualificationOffline(t.Context(), &cfg, q, "ann"); !errors.Is(err, errdefs.ErrRefused) {
			t.Errorf("%s: %v", what, err)
		}
	}
	var all []audit.Event
	for e, err := range audit.Read(cfg.EventLog(), audit.Filter{}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	if len(all) != 1 {
		t.Fatalf("%d events", len(all))
	}
	if e := all[0]; e.Kind != audit.Qualification || e.Host != "a" || e.Actor != "ann" || e.Detail["sha256"] != good.SHA256 || e.Detail["file"] != good.File {
		t.Errorf("%+v", e)
	}
}
