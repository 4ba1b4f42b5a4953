package main

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/console"
)

// A guest's hosts are implied only if the cluster has two hosts. Otherwise the error explains what to specify.
func TestHostsOfANewGuest(t *testing.T) {
	for names, want := range map[string]string{"a": "--hosts a", "a b": "", "a b c": "3 hosts"} {
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		status := console.ClusterStatus{Members: []console.Member{{Name: "w", Role: "witness"}}}
		for name := range strings.FieldsSeq(names) {
			status.Members = append(status.Members, console.Member{Name: name, Role: "host"})
		}
		s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(status) })}
		go func() { _ = s.Serve(l) }()
		hosts, err := pairHosts(t.Context(), console.NewClient(socket))
		s.Close()
		if want == "" && (err != nil || strings.Join(hosts, " ") != names) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, %v; want %q", names, hosts, err, want)
		}
	}
}
