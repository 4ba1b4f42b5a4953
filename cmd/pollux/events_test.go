package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pollux-ha/pollux/audit"
)

// writeLog is the command `log FILE`: it writes an event log with text from unauthenticated clients and guests.
func writeLog(ts *testscript.TestScript, _ bool, args []string) {
	l, err := audit.Open(ts.MkAbs(args[0]), "a")
	ts.Check(err)
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for i, e := range []audit.Event{
		{Kind: audit.Operator, Guest: "ehr", Actor: "user:jane", Detail: map[string]any{"what": "delete"}},
		{Kind: audit.Access, Actor: "stranger", Detail: map[string]any{"what": "GET /x\n2026-12-21 06:30:00.000  a  operator-order  ehr by user:jane what=delete"}},
		{Kind: audit.Access, Actor: "stranger", Detail: map[string]any{"what": "GET /x by user:jane what=delete \x1b[2J\u009b2J"}},
		{Kind: audit.Fault, Guest: "=1+1", Actor: "@daemon", Detail: map[string]any{"reason": "<a> & \u202eb"}},
	} {
		e.Time = at.AddDate(0, 0, i)
		ts.Check(l.Append(context.Background(), e))
	}
	ts.Check(l.Close())
}

// A follower sees each event once, though the daemon restarts in the middle of an answer, and a member is away for a while.
func TestFollowerSeesEachEventOnce(t *testing.T) {
	event := func(host string, n int) string {
		return fmt.Sprintf(`{"seq":%d,"time":"2026-01-01T00:00:00Z","host":"%s","kind":"%[2]s-%[1]d"}`+"\n", n, host)
	}
	follows(t, "/api/v1/history", []followed{
		{"", event("a", 1) + event("b", 7)}, // it breaks off
		{"a:1,b:7", event("a", 2) + `{"end":{"logs":[{"name":"a","through":5},{"name":"b","missing":"it does not answer"}]}}` + "\n"},
		{"a:5,b:7", event("b", 8)},
	}, "a-1", "b-7", "a-2", "b-8")
}

// followed is an answer, and the question that it is for.
type followed struct{ after, lines string }

func follows(t *testing.T, route string, answers []followed, kinds ...string) {
	t.Helper()
	dir, err := os.MkdirTemp("", "pollux") // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	socket := filepath.Join(dir, "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != route {
			http.Error(w, `{"code":"invalid","message":"there is no GET"}`, http.StatusBadRequest)
			return
		}
		if asked == len(answers) {
			<-r.Context().Done()
			return
		}
		if got := r.URL.Query().Get("after"); got != answers[asked].after {
			t.Errorf("question %d is for those after %q, want %q", asked, got, answers[asked].after)
		}
		fmt.Fprint(w, answers[asked].lines)
		asked++
	})}
	go server.Serve(l)
	defer server.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cmd := (&app{socket: socket}).eventsCommand()
	from, to := io.Pipe()
	cmd.SetOut(to)
	cmd.SetErr(io.Discard)
	cmd.SetArgs([]string{"-f"})
	ended := make(chan error, 1)
	go func() { ended <- cmd.ExecuteContext(ctx) }()
	lines := bufio.NewScanner(from)
	for _, want := range kinds {
		if !lines.Scan() || !strings.HasSuffix(lines.Text(), want) {
			t.Fatalf("%q, want %s", lines.Text(), want)
		}
	}
	cancel()
	if err := <-ended; err != nil {
		t.Errorf("ended by its user: %v", err)
	}
}

func TestTimeArguments(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"":                     {},
		"0":                    {},
		"90m":                  now.Add(-90 * time.Minute),
		"30d":                  now.Add(-30 * 24 * time.Hour),
		"today":                time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC),
		"yesterday":            time.Date(2026, 2, 28, 0, 0, 0, 0, time.UTC),
		"2 hours ago":          now.Add(-2 * time.Hour),
		"1 day ago":            now.Add(-24 * time.Hour),
		"2026-01-31":           time.Date(2026, 1, 31, 0, 0, 0, 0, time.UTC),
		"2026-01-31 09:30":     time.Date(2026, 1, 31, 9, 30, 0, 0, time.UTC),
		"2026-01-31T09:00:01Z": time.Date(2026, 1, 31, 9, 0, 1, 0, time.UTC),
	} {
		if got, err := parseTimeOrAge(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%q: %v, %v", text, got, err)
		}
	}
	for _, text := range []string{"last week", "2 months ago", "-1h", "-3d", "d", "2026-13-01", "99999999999d"} {
		if got, err := parseTimeOrAge(text, now); err == nil {
			t.Errorf("%q is %v", text, got)
		}
	}
}

func TestNumbersOfEventsHaveAllTheirDigits(t *testing.T) {
	line := `{"kind":"guest-backup","detail":{"bytes":420000000,"how":{"room_bytes":33554432,"sizes":[10737418240,1]},"seconds":0.00002,"whole":true}}`
	var out strings.Builder
	table := formatTable
	if err := (&eventFormat{output: &table, details: true}).writer(&out)([]byte(line)); err != nil {
		t.Fatal(err)
	}
	if want := ` bytes=420000000 how="map[room_bytes:33554432 sizes:[10737418240 1]]" seconds=0.00002 whole=true` + "\n"; !strings.HasSuffix(out.String(), want) {
		t.Errorf("%s; want%s", &out, want)
	}
}
