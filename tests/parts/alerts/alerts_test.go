// Package alerts has Pollux send alarms to real receivers: a mail server, a syslog server with TLS, an SNMP manager.
package alerts

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/server/notify/alertpolicy"
	"github.com/pollux-ha/pollux/server/notify/deliver"
	"github.com/pollux-ha/pollux/tests/parts"
)

const waitTimeout = parts.WaitTimeout

var local = net.IPv4(127, 0, 0, 1)

// letter has texts that try to be more than texts.
func letter() deliver.Letter {
	a := alarms.New(alarms.Alarm{Code: alarms.GuestDown, Guest: "ehr", Text: "guest ehr is down\r\nBcc: everybody@hospital.example\n\n<13>1 forged \u202e", Remedy: "look at host a", Detail: "password x", Since: time.Now().Add(-time.Minute)})
	return deliver.Letter{Message: alertpolicy.Message{New: []alarms.Alarm{a}}, At: time.Now(), From: "w", Cluster: "c1", Pages: []string{"https://10.77.1.1:7702"}}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// port returns a local port that no other caller is given.
func port(t *testing.T) string {
	t.Helper()
	_, p, err := net.SplitHostPort(parts.Address(t))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// eventually is for what a server writes to a file.
func eventually(t *testing.T, path, text string) string {
	t.Helper()
	for end := time.Now().Add(waitTimeout); ; time.Sleep(50 * time.Millisecond) { // a poll
		b, _ := os.ReadFile(path)
		if strings.Contains(string(b), text) {
			return string(b)
		}
		if time.Now().After(end) {
			t.Fatalf("timed out: %q does not come; %s has:\n%s", text, path, b)
		}
	}
}

func has(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(got, w) {
			t.Errorf("%q is missing in:\n%s", w, got)
		}
	}
}

func TestMail(t *testing.T) {
	parts.Need(t, "/usr/bin/python3") // Debian's, which has its packages
	p := port(t)
	s, ca := parts.Mail(t, func(argv ...string) *exec.Cmd { return exec.Command(argv[0], argv[1:]...) }, local, p)
	r := alert.Receiver{Settings: alert.Settings{Name: "night", Kind: alert.Email, Server: "127.0.0.1:" + p, To: []string{"ann@hospital.example"}, CA: ca, User: "pollux"}, Secrets: alert.Secrets{Secret: "right"}}
	r.SetDefaults()
	if err := deliver.Send(t.Context(), r, letter()); err != nil {
		t.Fatal(err)
	}
	got := s.Until(t, "Sent by w", waitTimeout)
	has(t, got, "FOR ann@hospital.example", "Subject: Pollux: ACT NOW: guest ehr is down", "Auto-Submitted: auto-generated", "look at host a", "/guests/ehr")
	for line := range strings.Lines(got) {
		if strings.HasPrefix(line, "Bcc:") || strings.HasPrefix(line, "<13>") || strings.Contains(line, "password x") {
			t.Errorf("the mail has the line %q", line)
		}
	}

	r.To = []string{"gone@hospital.example", "ben@hospital.example"}
	if err := deliver.Send(t.Context(), r, letter()); !deliver.IsPartly(err) || !strings.Contains(err.Error(), "gone@hospital.example") {
		t.Errorf("one of two addresses is refused: %v", err)
	}
	s.Until(t, "FOR ben@hospital.example", waitTimeout)
	r.To = []string{"later@hospital.example", "cem@hospital.example"}
	misses, reached := deliver.Missed(deliver.Send(t.Context(), r, letter()))
	if len(misses) != 1 || misses[0].Refused || !reached || !strings.HasPrefix(misses[0].Text, "451") {
		t.Errorf("one of two addresses is put off: %+v, %v", misses, reached)
	}
	s.Until(t, "FOR cem@hospital.example", waitTimeout)
	if r.To = r.To[:1]; deliver.Send(t.Context(), r, letter()) != nil {
		t.Error("the server takes it the second time")
	}
	s.Until(t, "FOR later@hospital.example", waitTimeout)
	r.Secret = "wrong-one"
	if err := deliver.Send(t.Context(), r, letter()); err == nil || strings.Contains(err.Error(), "wrong-one") || !strings.Contains(err.Error(), "535") {
		t.Errorf("a wrong password: %v", err)
	}
	r.CA = ""
	if err := deliver.Send(t.Context(), r, letter()); err == nil || !strings.Contains(err.Error(), "--ca") {
		t.Errorf("an untrusted server: %v", err)
	}
}

func TestSyslog(t *testing.T) {
	parts.Need(t, "rsyslogd")
	dir := t.TempDir()
	ca, secure, plain, asks := parts.Certificate(t, dir, local), port(t), port(t), port(t)
	write(t, filepath.Join(dir, "rsyslog.conf"), fmt.Sprintf(`
global(workDirectory="%[1]s" defaultNetstreamDriver="gtls" defaultNetstreamDriverCAFile="%[1]s/cert.pem" defaultNetstreamDriverCertFile="%[1]s/cert.pem" defaultNetstreamDriverKeyFile="%[1]s/key.pem")
module(load="imtcp")
module(load="imptcp")
template(name="all" type="string" string="%%pri%% %%hostname%% %%app-name%% %%structured-data%% %%msg%%\n")
ruleset(name="write") { action(type="omfile" file="%[1]s/log" template="all") }
input(type="imtcp" port="%[2]s" address="127.0.0.1" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="anon" ruleset="write")
input(type="imtcp" port="%[4]s" address="127.0.0.1" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid" ruleset="write")
input(type="imptcp" port="%[3]s" address="127.0.0.1" ruleset="write")
`, dir, secure, plain, asks))
	parts.Start(t, exec.Command("rsyslogd", "-n", "-f", filepath.Join(dir, "rsyslog.conf"), "-i", filepath.Join(dir, "pid")))
	key, err := os.ReadFile(filepath.Join(dir, "key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	for p, security := range map[string]string{secure: alert.TLS, asks: alert.TLS, plain: alert.TCP} {
		r := alert.Receiver{Settings: alert.Settings{Name: "siem", Kind: alert.Syslog, Server: "127.0.0.1:" + p, Security: security}}
		if r.SetDefaults(); security == alert.TLS {
			r.CA = ca
		}
		if p == asks { // the server wants to know who comes
			r.Certificate, r.Key = ca, string(key)
		}
		l := letter()
		l.From = "w-" + p
		var err error
		for end := time.Now().Add(waitTimeout); time.Now().Before(end); time.Sleep(100 * time.Millisecond) { // until it listens
			if err = deliver.Send(t.Context(), r, l); err == nil {
				break
			}
		}
		if err != nil {
			t.Fatalf("%s: %v", security, err)
		}
		got := eventually(t, filepath.Join(dir, "log"), l.From)
		has(t, got, `25 `+l.From+` pollux [alarm@32473 event="raised"`, `guest="ehr"`, "Action: look at host a")
		for line := range strings.Lines(got) {
			if !strings.HasPrefix(line, "25 w-") {
				t.Errorf("the log has the line %q", line)
			}
		}
	}
}

func TestSNMP(t *testing.T) {
	parts.Need(t, "snmptrapd")
	dir := t.TempDir()
	p := port(t)
	write(t, filepath.Join(dir, "snmptrapd.conf"), fmt.Sprintf(`
createUser pollux SHA-256 "right authentication" AES "right privacy"
createUser -e 0x%s pollux SHA-256 "right authentication" AES "right privacy"
authUser log pollux priv
`, deliver.EngineID("c1")))
	t.Setenv("SNMP_PERSISTENT_DIR", dir)
	t.Setenv("MIBS", "")
	s := parts.Start(t, exec.Command("snmptrapd", "-f", "-Lo", "-On", "-C", "-c", filepath.Join(dir, "snmptrapd.conf"), "udp:127.0.0.1:"+p))
	s.Until(t, "NET-SNMP version", waitTimeout)
	r := alert.Receiver{Settings: alert.Settings{Name: "nms", Kind: alert.SNMP, Server: "127.0.0.1:" + p, User: "pollux"}, Secrets: alert.Secrets{Secret: "right authentication", Privacy: "right privacy"}}
	r.SetDefaults()
	for _, unconfirmed := range []bool{false, true} {
		r.Unconfirmed = unconfirmed
		if err := deliver.Send(t.Context(), r, letter()); err != nil {
			t.Fatalf("unconfirmed %v: %v", unconfirmed, err)
		}
		has(t, s.Until(t, "/guests/ehr", waitTimeout), ".1.3.6.1.4.1.32473.7702.0.1", `.1.3.6.1.4.1.32473.7702.1.4.0 = STRING: "ehr"`, "look at host a")
	}
	r.Unconfirmed, r.Secret = false, "wrong authentication"
	if err := deliver.Send(t.Context(), r, letter()); err == nil || strings.Contains(err.Error(), r.Secret) {
		t.Errorf("a wrong passphrase: %v", err)
	}
}
