// Package login has users log in whom a directory or a provider of single sign-on knows: Debian's slapd, and the example of an OpenID provider
// that zitadel's library has.
package login

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/member"
	"github.com/pollux-ha/pollux/tests/parts"
)

const (
	providerModule = "github.com/zitadel/oidc/v3/example/server@v3.55.1"
	inside         = "POLLUX_TEST_NETWORK" // set in the test's own network namespace, to the provider's binary
	waitTimeout    = time.Minute
)

// The provider listens on all addresses, and so it gets a network of its own.
func TestMain(m *testing.M) {
	if os.Getenv(parts.Variable) != "1" || os.Getenv(inside) != "" {
		os.Exit(m.Run())
	}
	if err := enter(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func enter() error {
	dir, err := os.MkdirTemp("", "provider")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	install := exec.Command("go", "install", providerModule)
	install.Env = append(os.Environ(), "GOBIN="+dir, "GOFLAGS=-mod=mod -trimpath") // the standard library is compiled in that way already
	if out, err := install.CombinedOutput(); err != nil {
		return fmt.Errorf("build the provider: %w: %s", err, out)
	}
	run := exec.Command("unshare", append([]string{"-n", "sh", "-c", `ip link set lo up && exec "$0" "$@"`}, os.Args...)...)
	run.Env = append(os.Environ(), inside+"="+filepath.Join(dir, "server"))
	run.Stdout, run.Stderr = os.Stdout, os.Stderr
	return run.Run()
}

// start runs a server until the test ends, and waits until it listens.
func start(t *testing.T, address string, env []string, command string, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(command, args...)
	c.Env, c.Stdout, c.Stderr = append(os.Environ(), env...), log, log
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		if text, _ := os.ReadFile(log.Name()); t.Failed() {
			t.Logf("%s:\n%.4000s", command, text)
		}
	})
	until(t, command+" listens", func() bool {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(waitTimeout); !ok(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("not within %v: %s", waitTimeout, what)
		}
	}
}

// site is a cluster of one host.
type site struct {
	t    *testing.T
	url  string
	tls  *tls.Config
	root *console.Client
}

func openSite(t *testing.T, address string, login config.Login) *site {
	t.Helper()
	dir, err := os.MkdirTemp("", "px")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	cfg := config.Config{
		Name: "a", StateDir: filepath.Join(dir, "state"), RunDir: filepath.Join(dir, "run"), ClusterAddress: parts.Address(t), GossipAddress: parts.Address(t),
		ReplicationAddress: "127.0.0.1", APIAddress: address, Log: config.Log{Level: "error"}, Login: login,
	}.WithDefaults()
	if err := cfg.Validate(); err != nil {
		t.Fatal(err)
	}
	if _, err := member.Init(&cfg); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- member.Program{Version: "test"}.RunHost(ctx, &cfg) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	ca, err := os.ReadFile(filepath.Join(cfg.PKIDir(), "ca.crt"))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	s := &site{t: t, url: "https://" + address, tls: &tls.Config{RootCAs: pool, ServerName: "a"}, root: console.NewClient(cfg.Socket())}
	until(t, "the host is a member of its cluster", func() bool {
		st, err := s.root.Status(t.Context())
		return err == nil && st.Leader != "" && len(st.Members) == 1
	})
	return s
}

// browser keeps cookies, and trusts the cluster's CA.
func (s *site) browser() *http.Client {
	jar, err := cookiejar.New(nil)
	if err != nil {
		s.t.Fatal(err)
	}
	return &http.Client{Jar: jar, Timeout: waitTimeout, Transport: &http.Transport{TLSClientConfig: s.tls, DisableKeepAlives: true}}
}

// form sends a form as a page of this very member does.
func (s *site) form(c *http.Client, path string, fields url.Values) (int, string) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.url+path, strings.NewReader(fields.Encode()))
	if err != nil {
		s.t.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Origin", s.url)
	r.Header.Set("Accept", "text/html")
	return s.do(c, r)
}

func (s *site) do(c *http.Client, r *http.Request) (int, string) {
	s.t.Helper()
	resp, err := c.Do(r)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

// who is whom a browser has logged in as.
func (s *site) who(c *http.Client) (who console.Session) {
	s.t.Helper()
	r, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.url+"/api/v1/session", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if status, text := s.do(c, r); status == http.StatusOK {
		if err := json.Unmarshal([]byte(text), &who); err != nil {
			s.t.Error(err)
		}
	}
	return who
}

func TestSingleSignOn(t *testing.T) {
	parts.Need(t, "unshare")
	_, port, _ := net.SplitHostPort(parts.Address(t))
	address := parts.Address(t)
	start(t, "127.0.0.1:"+port, []string{"PORT=" + port, "REDIRECT_URI=https://" + address + "/login/provider/back"}, os.Getenv(inside))
	secrets := filepath.Join(t.TempDir(), "secrets")
	if err := os.WriteFile(secrets, []byte("client_secret=secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	// This provider knows no groups: the family name stands in for one.
	s := openSite(t, address, config.Login{OIDC: config.OIDC{
		Issuer: "http://localhost:" + port + "/", ClientID: "web", SecretsFile: secrets, RolesClaim: "family_name", Roles: map[string]auth.Role{"User": auth.Operator},
	}})
	login := func(c *http.Client, name string) (int, string) {
		t.Helper()
		status, text := s.form(c, "/login/provider", url.Values{"next": {"/guests"}})
		id := regexp.MustCompile(`name="id" value="([^"]+)"`).FindStringSubmatch(text)
		if status != http.StatusOK || id == nil {
			t.Fatalf("the provider does not ask who it is: %d %s", status, text)
		}
		resp, err := c.PostForm("http://localhost:"+port+"/login/username", url.Values{"id": {id[1]}, "username": {name}, "password": {"verysecure"}})
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		responseBody, _ := io.ReadAll(resp.Body)
		if resp.Header.Get("Refresh") != "" && resp.Header.Get("Refresh") != "0; url=/guests" {
			t.Errorf("it leads to %s", resp.Header.Get("Refresh"))
		}
		return resp.StatusCode, string(responseBody)
	}
	c := s.browser()
	if status, text := login(c, "test-user@localhost"); status != http.StatusOK {
		t.Errorf("%d %s", status, text)
	}
	if who := s.who(c); who.Name != "test-user_localhost" || who.Role != auth.Operator {
		t.Errorf("%+v", who)
	}
	c = s.browser()
	if status, text := login(c, "test-user2"); status != http.StatusUnauthorized || !strings.Contains(text, "None of your groups has a role") || s.who(c).Name != "" {
		t.Errorf("a user without a role: %d %s", status, text)
	}
	// An unsolicited response.
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.url+"/login/provider/back?state=x&code=y", nil)
	if err != nil {
		t.Fatal(err)
	}
	if status, text := s.do(s.browser(), r); status != http.StatusUnauthorized || !strings.Contains(text, "start again") {
		t.Errorf("a login that was not begun: %d %s", status, text)
	}
}
