package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

func TestManyGuestsAreRestoredInOrder(t *testing.T) {
	var mu sync.Mutex
	var restored []string
	mux := http.NewServeMux()
	answer := func(pattern string, body func(*http.Request) any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(body(r))
		})
	}
	answer("GET /api/v1/stored-guests", func(*http.Request) any {
		return console.StoredGuests{Guests: []console.StoredGuest{
			{Name: "broken"}, {Name: "ehr", StartAfter: []string{"sql"}}, {Name: "exists"}, {Name: "old", Stopped: true}, {Name: "print"}, {Name: "sql", DiskBytes: 9},
		}}
	})
	answer("GET /api/v1/guests", func(*http.Request) any { return []console.Guest{{Name: "exists"}} })
	answer("GET /api/v1/disk-jobs", func(*http.Request) any {
		return []console.DiskJob{{ID: "job", Done: true}, {ID: "bad", Done: true, Error: "it is damaged"}}
	})
	answer("POST /api/v1/guests/{name}/restore", func(r *http.Request) any {
		var q console.RestoreRequest
		mu.Lock()
		defer mu.Unlock()
		if _ = json.NewDecoder(r.Body).Decode(&q); !q.DryRun {
			restored = append(restored, fmt.Sprint(r.PathValue("name"), ":", q.Start))
		}
		if r.PathValue("name") == "broken" {
			return console.DiskJobBegun{ID: "bad"}
		}
		return console.DiskJobBegun{ID: "job"}
	})
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: mux}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	for _, c := range []struct {
		args, restored, text string
		code                 int
	}{
		{"ehr --all --start", "sql:true ehr:true broken:true print:true old:false", "1 of 6 guests were not restored", exitFailed},
		{"print sql", "print:false sql:false", "restored", exitDone},
		{"--all --dry-run", "", "skipped: it exists", exitDone},
		{"print typo", "", "no backup of typo", exitFailed},
	} {
		p, out := &app{}, new(bytes.Buffer)
		root := p.rootCommand()
		root.SetOut(out)
		root.SetErr(out)
		code := p.execute(t.Context(), root, append([]string{"--socket", socket, "backup", "restore", "--from", "s3:vault/"}, strings.Fields(c.args)...))
		mu.Lock()
		if got := strings.Join(restored, " "); code != c.code || got != c.restored || !strings.Contains(out.String(), c.text) {
			t.Errorf("%s: exit code %d, restored %q: %s", c.args, code, got, out)
		}
		restored = nil
		mu.Unlock()
	}
}
