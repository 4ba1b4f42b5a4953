package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// A user who removes a guest's protection at a terminal is asked first. Scripts are not asked, and neither is an
// operation that removes nothing.
func TestProtectionIsNotTakenAwayByAccident(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	requested := ""
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g := console.Guest{Name: "ehr", State: "protected", Assignment: raftstate.Assignment{Guest: "ehr", Spec: raftstate.Spec{Hosts: []string{"a", "b"}}}}
		if strings.Contains(r.URL.Path, "lab") {
			g.Name, g.Assignment.Spec.Hosts = "lab", []string{"b"}
		}
		if r.Method != http.MethodGet {
			b, _ := io.ReadAll(r.Body)
			requested = string(b)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(g)
	})}
	go func() { _ = s.Serve(l) }()
	defer s.Close()
	for _, c := range []struct {
		name, args, typed string
		terminal          bool
		code              int
		asked, done       bool
	}{
		{"confirmed", "ehr a", "ehr\n", true, 0, true, true},
		{"not confirmed", "ehr a", "no\n", true, 8, true, false},
		{"confirmed before", "ehr a --yes", "", true, 0, false, true},
		{"nothing is done", "ehr a --dry-run", "", true, 0, false, true},
		{"two hosts are left", "ehr a,c", "", true, 0, false, true},
		{"it had one before", "lab a", "", true, 0, false, true},
		{"a script", "ehr a", "", false, 0, false, true},
	} {
		for _, line := range []string{"hosts " + c.args, "set " + strings.Replace(c.args, " ", " --hosts ", 1)} {
			requested = ""
			p := &app{}
			root := p.rootCommand()
			var out, errOut bytes.Buffer
			root.SetOut(&out)
			root.SetErr(&errOut)
			root.SetIn(strings.NewReader(""))
			if c.terminal {
				person, tty := openPTY(t)
				root.SetIn(tty)
				if _, err := person.WriteString(c.typed); err != nil {
					t.Fatal(err)
				}
			}
			code := p.execute(context.Background(), root, append(strings.Fields("guest "+line), "--socket", socket))
			if asked := strings.Contains(errOut.String(), "removes the guest's protection"); code != c.code || asked != c.asked || (requested != "") != c.done {
				t.Errorf("%s: exit code %d, requested %q, %s%s", c.name+": "+line, code, requested, &out, &errOut)
			}
		}
	}
}
