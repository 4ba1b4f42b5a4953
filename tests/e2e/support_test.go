package e2e

import (
	"archive/tar"
	"compress/gzip"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth/sessions"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// planter puts secrets into a cluster, and searches its support bundles for them.
type planter struct {
	t       *testing.T
	stage   *demo.Stage
	secrets map[string]string // their kinds, by their texts
}

func (p *planter) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// known adds a secret that the product has made.
func (p *planter) known(kind, secret string) string {
	p.t.Helper()
	if secret = strings.TrimSpace(secret); len(secret) < 12 {
		p.t.Fatalf("the %s is %q", kind, secret)
	}
	p.secrets[secret] = kind
	p.secrets[secret[len(secret)-12:]] = kind
	return secret
}

func (p *planter) secret(kind string) string { return p.known(kind, rand.Text()) }

func (p *planter) path() string { return filepath.Join(p.stage.Lab.Dir, strings.ToLower(rand.Text())) }

func (p *planter) file(text string) string {
	path := p.path()
	p.must(os.WriteFile(path, []byte(text+"\n"), 0o600))
	return path
}

func (p *planter) read(path string) string {
	p.t.Helper()
	b, err := os.ReadFile(path)
	p.must(err)
	return string(b)
}

func (p *planter) run(args ...string) string {
	p.t.Helper()
	out, err := p.stage.Node("a").Command(p.t.Context(), "", args...)
	p.must(err)
	return out
}

// fails runs a command whose failure may repeat a secret.
func (p *planter) fails(args ...string) {
	p.t.Helper()
	if out, err := p.stage.Node("a").Command(p.t.Context(), "", args...); err == nil {
		p.t.Fatalf("%q has not failed: %s", args, out)
	}
}

// echoServer starts a web server on the cluster's network that refuses all requests by quoting them.
func (p *planter) echoServer() (address string) {
	ip := testbed.Cluster.Address(200)
	bridge, err := netlink.LinkByName(string(testbed.Cluster))
	p.must(err)
	p.must(netlink.AddrAdd(bridge, &netlink.Addr{IPNet: &net.IPNet{IP: ip, Mask: net.CIDRMask(24, 32)}}))
	l, err := net.Listen("tcp4", ip.String()+":0")
	p.must(err)
	p.t.Cleanup(func() { l.Close() })
	go http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, r.URL.String()+" "+r.Header.Get("Authorization"), http.StatusForbidden)
	}))
	return l.Addr().String()
}

// configure gives a host the configuration's secrets, and commands that print them.
func (p *planter) configure(host, other, server string) {
	n := p.stage.Node(host)
	agent := p.file("#!/bin/sh\ncat >&2\nexit 1")
	p.must(os.Chmod(agent, 0o700))
	text := fmt.Sprintf(`api_address = "%s:7702" # %s
%s
[fencing.hosts.%s]
agent = %q
parameters = { ip = "10.77.1.200", hexadecimal_kg = %q }
secrets_file = %q
retries = 0
[drills.commands]
check = ["/bin/sh", "-c", "echo %s; exit 1"]
[login.ldap]
urls = ["ldaps://%[9]s"]
bind_dn = "cn=pollux"
base = "dc=example"
secrets_file = %[10]q
roles = { "cn=it" = "operator" }
[login.oidc]
issuer = "https://%[9]s"
client_id = "pollux"
secrets_file = %[11]q
roles = { it = "operator" }
`, testbed.Cluster.Address(n.Number), p.secret("comment"), p.read(n.ConfigFile), other, agent, p.secret("fence parameter"),
		p.file("password="+p.secret("fence password")), p.secret("drill command"),
		server, p.file("password="+p.secret("LDAP password")), p.file("client_secret="+p.secret("OIDC client secret")))
	p.must(os.WriteFile(n.ConfigFile, []byte(text), 0o600))
	p.must(n.KillDaemon(p.t.Context()))
	p.must(n.Start())
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		status, err := n.Client().Status(p.t.Context())
		if err == nil && status.Quorum.Healthy && status.Quorum.Reachable == 3 {
			return
		}
		if time.Now().After(end) {
			p.t.Fatalf("timed out: %s has not come back: %v", host, err)
		}
	}
}

// browser is a client of host a's API and console.
func (p *planter) browser() *http.Client {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(p.read(filepath.Join(p.stage.Node("a").Config.PKIDir(), "ca.crt"))))
	jar, err := cookiejar.New(nil)
	p.must(err)
	return &http.Client{Jar: jar, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "a"}}}
}

// download posts the console's form as a user.
func (p *planter) download(name, password string, form url.Values) (status int, body string) {
	client := p.browser()
	post := func(path string, form url.Values) (int, string) {
		q, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, "https://10.77.1.1:7702"+path, strings.NewReader(form.Encode()))
		p.must(err)
		q.Header = http.Header{"Content-Type": {"application/x-www-form-urlencoded"}, "Sec-Fetch-Site": {"same-origin"}, "Accept": {"text/html"}}
		answer, err := client.Do(q)
		p.must(err)
		defer answer.Body.Close()
		b, err := io.ReadAll(answer.Body)
		p.must(err)
		return answer.StatusCode, string(b)
	}
	post("/login", url.Values{"name": {name}, "password": {password}})
	return post("/support", form)
}

// note has secrets on both sides of the characters at which a sentence might be split.
func (p *planter) note(kind string) string {
	return fmt.Sprintf(`%s) "%s"; %s: %s. %s`, p.secret(kind), p.secret(kind), p.secret(kind), p.secret(kind), p.secret(kind))
}

// plantNotes uses each operation that takes a note. It moves the guest from b to a, and leaves b in maintenance.
func (p *planter) plantNotes(s *sleeper) {
	s.must("", "note", p.note("guest's note"))
	s.must("", "set", "--note", p.note("guest's second note"))
	p.run("guest", "snapshot", "create", s.name, "before", "--note", p.note("snapshot's note"))
	p.run("events", "reviewed", "a:1,b:1,w:1", "--note", p.note("review's note"))
	p.run("events", "export", p.path(), "--for", p.note("archive's purpose"))
	p.fails("events", "accept", "b", "--reason", p.note("reason for accepting a log"))
	for range 2 { // the second event has the first plan
		p.run("host", "maintenance", "plan", "a", "--from", time.Now().AddDate(0, 0, 30).Format("2006-01-02 15:04"), "--for", "4h", "--note", p.note("maintenance plan's note"))
	}
	p.run("host", "maintenance", "on", "b", "--for", "2h", "--note", p.note("maintenance note"))
	s.refused("", "switchover")
	s.await("the alarm was acknowledged", func(*console.Guest) bool {
		all, _ := p.stage.Node("a").Client().Alarms(p.t.Context())
		i := slices.IndexFunc(all, func(a console.Alarm) bool { return a.Code == alarms.HostInMaintenance })
		if i >= 0 {
			p.run("alarm", "acknowledge", all[i].ID, "--note", p.note("acknowledgement"))
		}
		return i >= 0
	})
}

// login returns a session of host a.
func (p *planter) login(name, password string) string {
	answer, err := p.browser().Post("https://10.77.1.1:7702/api/v1/session", "application/json", strings.NewReader(fmt.Sprintf(`{"name":%q,"password":%q}`, name, password)))
	p.must(err)
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	p.must(err)
	_, session, found := strings.Cut(string(text), sessions.Prefix)
	if !found {
		p.t.Fatalf("no session in %s", text)
	}
	session, _, _ = strings.Cut(session, `"`)
	return session
}

// plantFiles adds the members' private keys and the other secrets of their directories of keys.
func (p *planter) plantFiles() {
	found := 0
	for _, member := range []string{"a", "b", "w"} {
		for _, dir := range []string{"pki", "keys"} {
			filepath.WalkDir(filepath.Join(p.stage.Node(member).Config.StateDir, dir), func(path string, e fs.DirEntry, _ error) error {
				if e == nil || !e.Type().IsRegular() || dir == "pki" && !strings.Contains(e.Name(), "key") {
					return nil
				}
				text := p.read(path)
				p.secrets[hex.EncodeToString([]byte(text))] = path
				for line := range strings.Lines(text) {
					if line = strings.TrimSpace(line); len(line) >= 32 && !strings.HasPrefix(line, "#") && !strings.HasPrefix(line, "-----") {
						p.secrets[line] = path
						found++
					}
				}
				return nil
			})
		}
	}
	if found < 6 {
		p.t.Fatalf("only %d lines of keys were found", found)
	}
}

// bundle writes one on host a, checks it for secrets, and expects these texts in its files.
func (p *planter) bundle(want map[string]string, options ...string) {
	p.t.Helper()
	path := p.path()
	p.t.Log(p.run(append([]string{"support-bundle", path, "--config", p.stage.Node("a").ConfigFile}, options...)...))
	p.fails("support-bundle", path)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		p.t.Fatalf("the archive: %v, %v", info, err)
	}
	p.check(p.read(path), want, slices.Contains(options, "--guest-data"))
}

func (p *planter) check(archive string, want map[string]string, guestData bool) {
	p.t.Helper()
	zip, err := gzip.NewReader(strings.NewReader(archive))
	p.must(err)
	for r := tar.NewReader(zip); ; {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		p.must(err)
		b, err := io.ReadAll(r)
		p.must(err)
		_, name, _ := strings.Cut(h.Name, "/")
		for secret, kind := range p.secrets {
			if guestData && strings.HasPrefix(name, "guest-data/") {
				break
			}
			for _, form := range []string{secret, base64.RawStdEncoding.EncodeToString([]byte(secret)), hex.EncodeToString([]byte(secret))} {
				if at := strings.Index(string(b), form); at >= 0 {
					p.t.Errorf("%s has the %s: %s", name, kind, b[max(0, at-300):at+len(form)])
				}
			}
		}
		for pattern, text := range want {
			if matches, _ := filepath.Match(pattern, name); matches && strings.Contains(string(b), text) {
				delete(want, pattern)
			}
		}
	}
	if len(want) > 0 {
		p.t.Errorf("the bundle lacks %q", want)
	}
}

// A bundle has no secret of any kind and no guest data: in a whole cluster, without quorum, and without a daemon.
func TestSupportBundle(t *testing.T) {
	if !session(t) {
		return
	}
	stage := newStageWith(t, demo.Options{NoGuest: true, Verbose: true, Silence: 2 * time.Second})
	p, a := &planter{t: t, stage: stage, secrets: map[string]string{}}, stage.Node("a")
	server := p.echoServer()
	p.configure("a", "b", server)

	p.known("join token", p.run("token", "c"))
	p.known("API token", p.run("user", "add", "jane", "--role", "operator"))
	password := p.secret("user's password")
	p.run("user", "add", "ada", "--role", "administrator", "--password-file", p.file(password))
	p.known("session", p.login("ada", password))
	codes, err := a.Client().SetCodes(t.Context(), "ada", console.SetCodesRequest{})
	p.must(err)
	uri, err := url.Parse(codes.URI)
	p.must(err)
	p.known("TOTP secret", uri.Query().Get("secret"))

	key := p.path()
	p.run("encryption", "new-key", key)
	p.run("encryption", "enable", "--key-file", key, "--yes")
	_, recovery, _ := strings.Cut(p.read(key), "AGE-SECRET-KEY-1")
	p.known("recovery key", recovery[:58])

	token, copies := p.path(), p.path()
	p.must(os.Mkdir(copies, 0o700))
	p.run("site", "accept", "north", "--directory", copies, "--quota", "1G", "--token-file", token)
	p.known("site token", p.read(token))

	p.run("alert", "add", "webhook", "chat", "--url-file", p.file("http://"+server+"/"+p.secret("webhook URL")))
	p.run("alert", "add", "webhook", "pager", "--url", "https://"+server+"/", "--secret-file", p.file(p.secret("bearer token")),
		"--template", p.file(`{"key":"`+p.secret("webhook template")+`"}`),
		"--certificate", filepath.Join(a.Config.PKIDir(), "host.crt"), "--key-file", filepath.Join(a.Config.PKIDir(), "host.key"))
	p.run("alert", "add", "heartbeat", "beat", "--url-file", p.file("http://"+server+"/?key="+p.secret("heartbeat URL")))
	p.run("alert", "add", "email", "mail", "--to", "it@example.org", "--server", server, "--user", "pollux", "--password-file", p.file(p.secret("SMTP password")))
	p.run("alert", "add", "email", "oauth", "--to", "it@example.org", "--server", server, "--user", "pollux", "--token-url", "https://"+server+"/token",
		"--client-id", "pollux", "--client-secret-file", p.file(p.secret("OAuth client secret")))
	p.run("alert", "add", "snmp", "nms", "--server", server, "--user", "pollux", "--password-file", p.file(p.secret("SNMP password")), "--privacy-file", p.file(p.secret("SNMP privacy key")))
	p.run("alert", "add", "collector", "fhir", "--format", "fhir", "--url", "https://"+server+"/fhir", "--secret-file", p.file(p.secret("collector's token")))
	p.fails("alert", "test", "chat")
	p.fails("fence", "test", "b")

	s := &sleeper{t: t, stage: stage, name: demo.GuestName}
	s.must("", "create", "--hosts", "b,a", "--kernel", "builtin:ledger", "--memory", "128M", "--cpus", "1", "--disk", "size=16M", "--net", "lan",
		"--cmdline", "ip=10.77.0.10/24 pw="+p.secret("kernel command line"), "--smbios", "serial="+p.secret("SMBIOS string"), "--start")
	s.protected()
	s.conn = connect(t, stage)
	s.learn(p.secret("guest's memory and disk"))
	s.refused("", "drill", append(drillOptions, "--probe", "command:check", "--timeout", "3s")...)
	serial, _, _ := strings.Cut(p.read(s.file("b", "console.log")), "\n")
	p.known("serial console", serial)
	p.plantFiles()

	p.bundle(map[string]string{
		"cluster/status.json": `"protected"`, "members/a/config.toml": "10.77.1.200", "members/b/guests/ledger-*.log": `"msg"`, "members/w/daemon.log": "daemon is up",
		"members/a/events.jsonl": `"kind":"drill"`, "members/b/cpu.txt": "model name", "members/b/interfaces.txt": "br0", "members/w/version.txt": "",
	})
	p.plantNotes(s)
	p.bundle(map[string]string{"cluster/tasks.json": "with the note (withheld)", "cluster/alarms.json": "b is in maintenance"})

	p.run("user", "add", "ida", "--role", "administrator", "--password-file", p.file(password))
	_, archive := p.download("ida", password, nil)
	p.check(archive, map[string]string{"README.txt": "no guest data", "cluster/tasks.json": "with the note", "members/w/daemon.log": "daemon is up"}, false)
	withData := url.Values{"guest-data": {s.name}}
	_, archive = p.download("ida", password, withData)
	p.check(archive, map[string]string{"README.txt": "CONTAINS GUEST DATA of ledger", "guest-data/ledger/b.serial.txt": strings.TrimSpace(serial), "guest-data/ledger/a.*.machine.txt": "rax="}, true)
	for _, host := range []string{"a", "b"} {
		if !regexp.MustCompile(`"user:ida".*"support-guest-data"`).MatchString(p.read(stage.Node(host).Config.EventLog())) {
			t.Errorf("%s has not logged who took guest data", host)
		}
	}
	if events := p.run("events", "--about", "data"); !strings.Contains(events, "collect the screen") {
		t.Errorf("the events about guest data are %s", events)
	}
	p.run("user", "add", "otto", "--role", "operator", "--password-file", p.file(password))
	if status, page := p.download("otto", password, withData); status != http.StatusForbidden {
		t.Errorf("an operator gets %d: %.200q", status, page)
	}

	for _, name := range []string{"b", "w"} {
		stage.Ignore(name, true)
		p.must(stage.Node(name).PowerOff())
	}
	s.await("quorum was lost", func(*console.Guest) bool {
		status, err := a.Client().Status(t.Context())
		return err == nil && !status.Quorum.Healthy
	})
	p.bundle(map[string]string{"cluster/status.json": `"healthy": false`, "members/a/daemon.log": "daemon is up", "README.txt": "members/b: configuration, logs"})
	p.must(a.KillDaemon(t.Context()))
	p.bundle(map[string]string{"members/a/config.toml": "10.77.1.200", "members/a/events.jsonl": `"kind":"drill"`, "members/a/guests/ledger-*.log": `"msg"`, "README.txt": "the cluster's status and other members"})
}
