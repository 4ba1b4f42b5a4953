package main

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
)

func lastLine(text string) string {
	text = strings.TrimRight(text, "\n")
	return text[strings.LastIndex(text, "\n")+1:]
}

// served stands in for systemd: it runs the machine's real daemon.
type served struct {
	t      *testing.T
	b      *bare
	daemon *console.Client
}

func (*served) usable(context.Context) bool             { return true }
func (s *served) start(context.Context) error           { s.daemon = s.b.serve(s.t); return nil }
func (s *served) client(*config.Config) *console.Client { return s.daemon }

func TestSetupMakesTheFirstUser(t *testing.T) {
	a := newBare(t, 6)
	file := filepath.Join(a.dir, "password")
	refused := func(password, want string, args ...string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(password+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		_, _, err := a.setup(t, "", append(args, "name", "a", "admit", "b=host", "password-file", file)...)
		if exitCode(err) != exitUsage || !strings.Contains(err.Error(), want) || exists(a.config()) {
			t.Fatalf("%v, want %q and nothing written", err, want)
		}
	}
	const good = "a few good words"
	refused(good, "when systemd starts the daemon", "user", "ada")
	service := &served{t: t, b: a}
	a.service = service
	refused("short", "at least 10", "user", "ada")
	refused(good, "--user", "user", "a\tb")
	refused(good, "--password-file requires")

	out, errOut, err := a.setup(t, "", "name", "a", "admit", "b=host", "user", "ada", "password-file", file)
	if err != nil || !strings.Contains(out, "https://"+a.address+":7702. Log in as ada") || strings.Contains(out+errOut, good) {
		t.Fatalf("%v\n%s\n%s", err, errOut, out)
	}
	users, err := service.daemon.Users(t.Context())
	if err != nil || len(users) != 1 || users[0].Name != "ada" || users[0].Role != auth.Administrator || !slices.Equal(users[0].Logins, []string{console.LoginPassword}) {
		t.Errorf("%+v %v", users, err)
	}
}

// What was entered in the appliance's installer is not asked again, and its host uses the watchdog.
func TestSetupOfAnAppliance(t *testing.T) {
	a := newBare(t, 7)
	installed := func(role string) {
		t.Helper()
		dir := filepath.Dir(a.config())
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "appliance"), []byte(role+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	installed("witness")
	if _, errOut, err := a.setup(t, "\n", "name", "a"); exitCode(err) != exitUsage || strings.Contains(errOut, "this is the first host") {
		t.Errorf("a witness founds nothing: %v\n%s", err, errOut)
	}
	installed("host")
	if _, errOut, err := a.setup(t, "\n\n\n\n", "name", "a"); err != nil {
		t.Fatalf("%v\n%s", err, errOut)
	}
	if cfg, err := config.Load(a.config()); err != nil || cfg.Fencing.Watchdog != "/dev/watchdog" {
		t.Errorf("%+v %v", cfg, err)
	}
}
