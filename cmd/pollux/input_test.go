package main

import (
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/pollux-ha/pollux/console"
)

// mockDaemon serves h on the socket that commands use.
func mockDaemon(t *testing.T, h http.HandlerFunc) {
	t.Helper()
	dir, err := os.MkdirTemp("", "pollux") // t.TempDir may be too long for a socket
	must(err)
	l, err := net.Listen("unix", filepath.Join(dir, "s"))
	must(err)
	server := &http.Server{Handler: h}
	go server.Serve(l)
	t.Cleanup(func() { server.Close(); os.RemoveAll(dir) })
	t.Setenv(socketVariable, l.Addr().String())
}

func TestSecretsAsWindowsSavesThem(t *testing.T) {
	mockDaemon(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			io.WriteString(w, "[]")
			return
		}
		body, _ := io.ReadAll(r.Body)
		w.WriteHeader(http.StatusConflict)
		json.NewEncoder(w).Encode(console.Errorf(console.CodeRefused, "%s", body))
	})
	const text, sent = "grüne Wiese\r\n", `"grüne Wiese"`
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	file := filepath.Join(t.TempDir(), "secret")
	for saved, want := range map[string]string{
		"\ufeff" + text: sent, wide: sent, "gr\xfcne Wiese": "save the file as UTF-8", "g\x00r\x00": "save the file as UTF-8",
		strings.Repeat("x", maxInputBytes+1): "more than 65536 bytes",
	} {
		must(os.WriteFile(file, []byte(saved), 0o600))
		for _, line := range []string{
			"user add ada --role viewer --password-file", "user password ada --password-file", "site send south --address b:1 --token-file",
			"alert add snmp noc --server b --user u --password-file", "alert add webhook chat --url-file",
		} {
			if strings.HasSuffix(line, "--token-file") && strings.HasPrefix(want, "save") {
				continue // the token's parser rejects that
			}
			for _, path := range []string{file, "-"} {
				var printed strings.Builder
				p := &app{}
				root := p.rootCommand()
				root.SetIn(strings.NewReader(saved))
				root.SetErr(&printed)
				if p.execute(t.Context(), root, append(strings.Fields(line), path)); !strings.Contains(printed.String(), want) {
					t.Errorf("%s %s with %.20q: %.200s", line, path, saved, &printed)
				}
			}
		}
	}
}
