package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/member"
	"github.com/pollux-ha/pollux/tools/setup"
)

// bare is a machine without anything, whose operator answers questions.
type bare struct {
	dir, address string
	service      daemonService // nil: it has no systemd
}

func newBare(t *testing.T, n int) *bare {
	t.Helper()
	dir, err := os.MkdirTemp("", "px") // short: sockets have short paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &bare{dir: dir, address: fmt.Sprintf("127.99.%d.%d", os.Getpid()%250, n)} // whose ports nothing else uses
}

func (b *bare) config() string { return filepath.Join(b.dir, "etc", "pollux.toml") }

// setup runs the command with these answers at its terminal. With no answers, it runs unattended.
func (b *bare) setup(t *testing.T, answers string, args ...string) (out, errOut string, err error) {
	t.Helper()
	p := &app{}
	s := &setupWizard{p: p, valid: time.Hour, config: b.config(), stateDir: filepath.Join(b.dir, "state"), links: func() ([]setup.Link, error) {
		return []setup.Link{{Name: "eno1", Up: true, Outward: true, Addresses: []netip.Addr{netip.MustParseAddr(b.address)}}, {Name: "br7", Bridge: true, Up: true}}, nil
	}}
	s.service = cmp.Or(b.service, daemonService(systemdService{s}))
	cmd := p.setupCommand()
	var o, e bytes.Buffer
	cmd.SetOut(&o)
	cmd.SetErr(&e)
	cmd.SetContext(t.Context())
	for i := 0; i < len(args); i += 2 {
		switch args[i] {
		case "name":
			s.options.Name = args[i+1]
		case "admit":
			s.admit = append(s.admit, args[i+1])
		case "user":
			s.user.name = args[i+1]
		case "password-file":
			s.user.from.file = args[i+1]
		case "certificate":
			s.options.Certificate, s.options.Key = args[i+1], args[i+1]
		}
	}
	s.prompt = &prompter{in: bufio.NewReader(strings.NewReader(answers)), out: &e, interactive: answers != ""}
	err = s.run(cmd)
	return o.String(), e.String(), err
}

// serve runs the machine's daemon until the test ends.
func (b *bare) serve(t *testing.T) *console.Client {
	t.Helper()
	cfg, err := config.Load(b.config())
	if err != nil {
		t.Fatal(err)
	}
	cfg.RunDir, cfg.Log.Level = filepath.Join(b.dir, "run"), "error"
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- member.Program{Version: "dev"}.RunHost(ctx, cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return console.NewClient(cfg.Socket())
}

// File names are relative to the user's working directory, and a certificate that browsers would reject is reported
// before anything is written.
func TestSetupTriesTheCertificate(t *testing.T) {
	a := newBare(t, 9)
	t.Chdir(a.dir)
	_, _, err := a.setup(t, "", "name", "a", "admit", "b=host", "certificate", "chain.pem")
	if want := filepath.Join(a.dir, "chain.pem") + ": no such file"; err == nil || !strings.Contains(err.Error(), want) || exitCode(err) != exitUsage || exists(a.config()) {
		t.Errorf("%v, want %q", err, want)
	}
}

// Two bare machines become a cluster by the answers of their operator, who types little more than the token that the first has printed.
func TestSetup(t *testing.T) {
	a, b := newBare(t, 1), newBare(t, 2)
	if _, _, err := a.setup(t, "\nb\nw\nno\n", "name", "a"); err == nil || exists(a.config()) {
		t.Errorf("written without consent: %v", err)
	}
	out, errOut, err := a.setup(t, "\n\n\nyes\n", "name", "a")
	if err != nil {
		t.Fatalf("%v\n%s", err, errOut)
	}
	for _, want := range []string{"cluster_address = \"" + a.address + ":7700\"", "br7", "Name of the second host"} {
		if !strings.Contains(errOut, want) {
			t.Errorf("the output does not mention %q:\n%s", want, errOut)
		}
	}
	next := regexp.MustCompile("Next, on b, .*`pollux setup --name b`.*\n\n(pollux1\\S+)\n").FindStringSubmatch(out)
	if next == nil || !strings.Contains(out, "on w, within 1h: run `pollux setup --name w --witness`") || !strings.Contains(out, "ca.key") {
		t.Fatalf("what comes next is missing:\n%s", out)
	}
	if !strings.HasPrefix(lastLine(out), "Next: set up b and w") || !strings.Contains(out, "`pollux user add admin ") {
		t.Errorf("the last line, or how a user is made:\n%s", out)
	}
	if _, _, err := a.setup(t, "\n\n\nyes\n", "name", "a"); err == nil || !strings.Contains(err.Error(), "already host a of a cluster") {
		t.Errorf("once more: %v", err)
	}
	client := a.serve(t)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) { // a poll
		if s, err := client.Status(t.Context()); err == nil && s.Quorum.Healthy {
			break
		} else if time.Now().After(deadline) {
			t.Fatalf("%+v %v", s, err)
		}
	}

	if _, _, err := b.setup(t, "pollux1.nonsense\n", "name", "b"); exitCode(err) != exitUsage {
		t.Errorf("a token that is none: %v", err)
	}
	out, errOut, err = b.setup(t, next[1]+"\nyes\n\n", "name", "b")
	if err != nil || !strings.Contains(out, "b has joined the cluster as a host") || !strings.HasPrefix(lastLine(out), "Next: once `pollux status`") {
		t.Fatalf("%v\n%s\n%s", err, errOut, out)
	}
	cfg, err := config.Load(b.config())
	if err != nil || cfg.Bridge("lan") != "br7" {
		t.Errorf("%+v %v", cfg, err)
	}
	if id, err := pki.Load(cfg.PKIDir()); err != nil || id.Name() != "b" || id.Role() != pki.RoleHost {
		t.Errorf("%+v %v", id, err)
	}
}

// A script specifies what it wants. What already exists is used, and never overwritten.
func TestSetupByAScript(t *testing.T) {
	a := newBare(t, 3)
	if _, _, err := a.setup(t, "", "name", "a"); exitCode(err) != exitUsage || exists(a.config()) {
		t.Errorf("it was not specified whether it founds a cluster: %v", err)
	}
	own := fmt.Sprintf("name = \"mine\"\ncluster_address = \"%s:7800\"\ngossip_address = \"%[1]s:7801\"\nreplication_address = \"%[1]s\"\nstate_dir = %q\n", a.address, filepath.Join(a.dir, "state"))
	if err := os.MkdirAll(filepath.Dir(a.config()), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(a.config(), []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	foreign := strings.Replace(own, a.address+":7800", "192.0.2.1:7800", 1) // copied from another machine
	if err := os.WriteFile(a.config(), []byte(foreign), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := a.setup(t, "", "admit", "b=host"); exitCode(err) != exitUsage || !strings.Contains(err.Error(), "192.0.2.1:7800 is not a local address") || exists(filepath.Join(a.dir, "state", "pki")) {
		t.Errorf("another machine's configuration: %v", err)
	}
	if err := os.WriteFile(a.config(), []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	out, errOut, err := a.setup(t, "", "name", "other", "admit", "b=host")
	now, _ := os.ReadFile(a.config())
	if err != nil || string(now) != own || !strings.Contains(out, "mine is the first host") || !strings.Contains(errOut, "is left unchanged") {
		t.Errorf("%v\n%s\n%s\n%s", err, now, out, errOut)
	}
}

// A configuration is valid only if the daemon can run with it and every setting has an effect. The daemon reports the
// same at startup.
func TestWhetherAConfigurationFits(t *testing.T) {
	a := newBare(t, 5)
	text := func(name, more string) string {
		return fmt.Sprintf("name = %q\ncluster_address = \"%s:7700\"\ngossip_address = \"%[2]s:7701\"\nreplication_address = \"%[2]s\"\nstate_dir = %[3]q\nrun_dir = %[4]q\n%[5]s",
			name, a.address, filepath.Join(a.dir, "state"), filepath.Join(a.dir, "run"), more)
	}
	parse := func(text string) *config.Config {
		t.Helper()
		cfg, err := config.Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return cfg
	}
	if _, err := member.Init(parse(text("a", ""))); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct{ text, out, errOut, wrong string }{
		"good":      {text: text("a", ""), out: "a.toml is valid\n"},
		"idle":      {text: text("a", "[flapping]\noff = true\nfaults = 9\n"), out: "a.toml can be used, but check the warnings", errOut: "flapping.off"},
		"renamed":   {text: text("pollux-a", ""), wrong: `certificate is "a"`},
		"no way in": {text: text("a", "api_address = \"192.0.2.1:7702\"\n"), out: "a.toml can be used", errOut: "but its API and web console are not remotely reachable"},
	} {
		for _, check := range []bool{true, false} {
			var o, e bytes.Buffer
			cmd := (&app{}).roleCommand()
			cmd.SetOut(&o)
			cmd.SetErr(&e)
			cmd.SetContext(t.Context())
			err := checkDaemonConfig(cmd, "a.toml", "daemon", parse(c.text), check)
			code := map[bool]int{true: exitUsage, false: exitFailed}[check]
			if c.wrong != "" && (err == nil || !strings.Contains(err.Error(), c.wrong) || exitCode(err) != code) || c.wrong == "" && err != nil {
				t.Errorf("%s, check %v: %v, want %q", name, check, err, c.wrong)
			}
			if !strings.Contains(e.String(), c.errOut) || check && !strings.Contains(o.String(), c.out) || !check && o.Len() > 0 {
				t.Errorf("%s, check %v: %q %q", name, check, o.String(), e.String())
			}
		}
	}
}
