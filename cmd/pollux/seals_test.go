package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/availability"
)

// An auditor has an archive and the keys. a had seen its guest unprotected for an hour, and has changed that in its files later.
func TestAnArchiveAtTheAuditors(t *testing.T) {
	a, b := seal.NewSigner("c1", "a", [32]byte{1}), seal.NewSigner("c1", "b", [32]byte{2})
	contents := archive.Contents{ID: "ID", Signer: a}
	add := func(by, other *seal.Signer, kind seal.Kind, number int, records ...string) {
		var tree seal.Tree
		for _, r := range records {
			tree.Add([]byte(r))
		}
		h, text := by.SignHead(by.Log(kind, number), &tree), strings.Join(records, "\n")+"\n"
		contents.Logs = append(contents.Logs, archive.Log{Key: by.Key, Heads: []seal.Head{h.With(other.Cosign(h, time.Now()))}, Bytes: int64(len(text)), Records: seal.Records(strings.NewReader(text))})
	}
	confirms := `{"seq":1,"time":"2026-01-15T12:00:00Z","kind":"log-used","detail":{"what":"archive","archive":"ID","for":"visit"},"prev":""`
	confirms += fmt.Sprintf(`,"hash":"%x"}`, sha256.Sum256([]byte(confirms)))
	add(a, b, seal.Events, 1, confirms)
	add(b, a, seal.Events, 1, confirms)
	observe := func(hour int, state string) string {
		line, _ := json.Marshal(availability.Entry{Observation: &availability.Observation{At: time.Date(2026, 1, 15, hour, 0, 0, 0, time.UTC), Guest: "ehr", State: state, Primary: "a", Visibility: availability.Remote}})
		return string(seal.Report("2026-01", line))
	}
	add(a, b, seal.Reports, 1, observe(8, availability.Protected), observe(9, availability.Unprotected), observe(10, availability.Protected))
	add(a, b, seal.Reports, 2, observe(8, availability.Protected))
	var packed bytes.Buffer
	dir, keys := t.TempDir(), filepath.Join(t.TempDir(), "keys")
	if err := errors.Join(contents.Write(&packed), archive.Unpack(&packed, dir), os.WriteFile(keys, fmt.Appendf(nil, "%v\n%v\n", a, b), 0o600)); err != nil {
		t.Fatal(err)
	}
	interrupted, interrupt := context.WithCancel(t.Context())
	interrupt()
	log := filepath.Join(t.TempDir(), "events.jsonl")
	if l, err := audit.Open(log, "a"); err != nil || errors.Join(l.Append(t.Context(), audit.Event{Kind: audit.Fault}), l.Close()) != nil {
		t.Fatal("the log can't be written", err)
	}
	for _, path := range []string{dir, log} {
		var out strings.Builder
		p := &app{}
		root := p.rootCommand()
		root.SetErr(&out)
		if code := p.execute(interrupted, root, []string{"events", "verify", path}); code != 1 || !strings.Contains(out.String(), "interrupted") || strings.Contains(out.String(), "PROVEN") {
			t.Errorf("%s, interrupted: %d, %s", path, code, &out)
		}
	}
	for _, c := range []struct {
		args []string
		code int
		want []string
	}{
		{[]string{"events", "verify", dir, "--keys", keys, "--for", "visit"}, 0, []string{"confirmed by a, b", "NOTE: a has restarted its reports log", "PROVEN with your keys"}},
		{[]string{"events", "verify", dir}, 0, []string{"only with its own keys", b.String()}},
		{[]string{"events", "verify", dir, "--for", "another"}, 1, []string{"NOT PROVEN"}},
		{[]string{"report", "--archive", dir, "--keys", keys, "-o", "json"}, 0, []string{`"unprotected_seconds": 3600`, `"protected_seconds": 10800`, "restarted its reports log"}},
		{[]string{"report", "--archive", dir, "--for", "another"}, 1, []string{"NOT PROVEN"}},
	} {
		var out bytes.Buffer
		p := &app{}
		root := p.rootCommand()
		root.SetOut(&out)
		root.SetErr(&out)
		code := p.execute(t.Context(), root, c.args)
		for _, want := range c.want {
			if code != c.code || !strings.Contains(out.String(), want) {
				t.Errorf("%q: want %d and %q, got %d: %s", c.args, c.code, want, code, &out)
			}
		}
	}
}
