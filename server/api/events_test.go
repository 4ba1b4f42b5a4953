package api

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// The event log has been tampered with. The rest of it can still be viewed, as can the place of the change.
func TestADamagedLogCanBeViewed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "events")
	log, err := audit.Open(path, "a")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range []string{"first", "second", "third", "fourth"} {
		if err := log.Append(t.Context(), audit.Event{Kind: audit.GuestStart, Guest: g}); err != nil {
			t.Fatal(err)
		}
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		changed, seen string
		limit         int
	}{
		{"third", "first second damaged fourth", 10},
		{"third", "damaged fourth", 2},
		{"first", "damaged second third fourth", 10},
	} {
		if err := os.WriteFile(path, bytes.Replace(b, []byte(c.changed), []byte("nobod"), 1), 0o600); err != nil {
			t.Fatal(err)
		}
		q := console.EventQuery{Limit: c.limit}
		events, err := newest(audit.OpenHistory(path).Events(t.Context(), auditQuery(&q)), q.Limit)
		var seen []string
		for _, e := range events {
			if e.Time.IsZero() || e.Host != "a" {
				t.Errorf("%+v", e)
			}
			if e.Kind == "damaged" {
				e.Guest = e.Kind
			}
			seen = append(seen, e.Guest)
		}
		if got := strings.Join(seen, " "); err != nil || got != c.seen {
			t.Errorf("%s was changed: %q, %v, wanted %q", c.changed, got, err, c.seen)
		}
	}
}

func TestAForbiddenDirectoryIsRefused(t *testing.T) {
	dir := t.TempDir()
	if _, err := (hostfile.Targets{Closed: []string{dir}}).OpenDir(dir); err == nil || explain(err).Code != console.CodeRefused {
		t.Errorf("%v is not answered with CodeRefused", err)
	}
}
