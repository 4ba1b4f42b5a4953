package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// The console continues where the last answer ended, even after a short time without answers.
func TestFollowAConsole(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	asked := 0
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after := r.URL.Query().Get("after")
		if asked++; asked == 2 {
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"code":"unavailable","message":"a does not answer"}`)
			return
		}
		_ = json.NewEncoder(w).Encode(console.GuestConsole{Host: "a", Text: "behind " + after + "\n", Next: after + "x"})
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	ctx, cancel := context.WithCancel(t.Context())
	shown := ""
	err = followConsole(ctx, console.NewClient(socket), "g", &console.GuestConsole{Next: "a/1"}, func(b []byte) {
		if shown += string(b); strings.Count(shown, "\n") == 3 {
			cancel()
		}
	})
	if err != nil || shown != "behind a/1\nbehind a/1x\nbehind a/1xx\n" {
		t.Errorf("%q, %v", shown, err)
	}
}

// pieces are what is read, one at a time.
type pieces []string

func (p *pieces) Read(b []byte) (int, error) {
	if len(*p) == 0 {
		return 0, io.EOF
	}
	n := copy(b, (*p)[0])
	*p = (*p)[1:]
	return n, nil
}

func TestKeysAreWholeCharacters(t *testing.T) {
	var sent []string
	forwardKeys(t.Context(), &pieces{"l", "s \xc3", "\xa9\r", "\x03", "\xe2\x82", "\xac"}, func(text string) { sent = append(sent, text) })
	if got := strings.Join(sent, "|"); got != "l|s |é\r|\x03|€" {
		t.Errorf("%q", got)
	}
}
