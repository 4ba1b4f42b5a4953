package collectors

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/server/notify/eventformat"
)

// published returns those files of a package of npm whose names match. The package is kept in .cache.
func published(t *testing.T, name, version, digest string, wanted *regexp.Regexp) map[string][]byte {
	t.Helper()
	dir := filepath.Join("..", "..", "..", ".cache", "parts")
	file := filepath.Join(dir, name+"-"+version+".tgz")
	b, err := os.ReadFile(file)
	if err != nil || fmt.Sprintf("%x", sha256.Sum256(b)) != digest {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("npm", "pack", "--silent", "--ignore-scripts", "--pack-destination", dir, name+"@"+version).CombinedOutput(); err != nil {
			t.Fatalf("get %s: %v: %s", name, err, out)
		}
		if b, err = os.ReadFile(file); err != nil || fmt.Sprintf("%x", sha256.Sum256(b)) != digest {
			t.Fatalf("%s is not the package that this test knows: %v", file, err)
		}
	}
	packed, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		t.Fatal(err)
	}
	files := map[string][]byte{}
	for r := tar.NewReader(packed); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		if err == nil && wanted.MatchString(path.Base(h.Name)) {
			files[path.Base(h.Name)], err = io.ReadAll(r)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// events has each kind of event, with and without a guest and a person, with each outcome, and with texts that try to be more.
func events() (all []eventformat.Event) {
	type m = map[string]any
	add := func(kind audit.Kind, guest, actor string, detail m) {
		e := audit.Event{Seq: uint64(len(all) + 1), Time: time.Now(), Host: "a", Kind: kind, Guest: guest, Actor: actor, Detail: detail, Hash: strings.Repeat("0f", 32)}
		line, _ := json.Marshal(e)
		all = append(all, eventformat.Event{Event: e, Line: line, Cluster: "0123456789abcdef"})
	}
	odd := "  <x y=\"&\">\n\x00\xff\u202e山田  "
	for _, kind := range append(audit.Kinds(), "of a later version") {
		add(kind, "", "daemon", nil)
		add(kind, "ehr", "user:ada", m{"what": "switchover", "outcome": "done", "address": "2001:db8::7", "order_id": "5f3a"})
		add(kind, "ehr", odd, m{"what": odd, "address": odd, "from": odd, "error": odd, "reason": strings.Repeat(odd, 1000), "order_id": " "})
	}
	for _, what := range []string{"create", "delete", "add a user", "remove a user", "log in", "log out", "join"} {
		for _, outcome := range []string{"done", "refused"} {
			add(audit.OrderOutcome, "", "root", m{"what": what, "outcome": outcome, "address": "socket", "name": "ben", "order_id": "5f3a"})
		}
		add(audit.Access, "", "stranger", m{"what": what, "from": "10.0.0.7:4711"})
	}
	return all
}
