package supportbundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A member of 0.3.0 contributes what its API has, and another version's logs are filtered again. No member chooses paths outside its directory.
func TestOldMembersAndBadNames(t *testing.T) {
	mux := http.NewServeMux()
	for route, answer := range map[string]string{
		"GET /api/v1/status":              `{"host":"a","behind":["old"],"members":[{"name":"a"},{"name":"old","version":"0.3.0"}]}`,
		"GET /api/v1/members/a/support":   `{"files":[{"name":"version.txt","text":"new"},{"name":"daemon.log","text":"b is in maintenance (SECRET)"},{"name":"../../escape","text":"x"},{"name":"guests/..","text":"x"}]}`,
		"POST /api/v1/members/old/survey": `{"host":"old","machine":{"vendor":"Example"}}`,
		"GET /api/v1/history":             `{"seq":1,"kind":"operator","detail":{"what":"set-labels","note":"SECRET"}}` + "\n" + `{"end":{"events":1}}` + "\n",
	} {
		mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, answer) })
	}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go http.Serve(l, mux)

	o := Options{Client: console.NewClient(socket), AsViewer: func(v any) any { return v }}
	var out bytes.Buffer
	if _, err := Write(t.Context(), &out, "b", o); err != nil {
		t.Fatal(err)
	}
	zip, err := gzip.NewReader(&out)
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{}
	for r := tar.NewReader(zip); ; {
		h, err := r.Next()
		if err != nil {
			break
		}
		text, _ := io.ReadAll(r)
		if files[h.Name] = string(text); strings.Contains(h.Name, "..") || bytes.Contains(text, []byte("SECRET")) {
			t.Errorf("%s: %s", h.Name, text)
		}
	}
	for name, want := range map[string]string{
		"b/members/a/version.txt": "new", "b/members/old/version.txt": "0.3.0", "b/members/old/survey.json": "Example",
		"b/members/old/events.jsonl": "set-labels", "b/README.txt": "members/old: configuration, logs and hardware details: ",
	} {
		if !strings.Contains(files[name], want) {
			t.Errorf("%s lacks %q: %s", name, want, files[name])
		}
	}
	o.Members = []string{"typo"}
	if _, err := Write(t.Context(), io.Discard, "b", o); !errors.Is(err, ErrNoMember) {
		t.Errorf("an unknown member: %v", err)
	}
}
