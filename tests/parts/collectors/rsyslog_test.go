// Package collectors has Pollux send its events to a real syslog server, and checks its messages by the published schemas of FHIR and DICOM.
package collectors

import (
	"bytes"
	"encoding/xml"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/tests/parts"
)

func write(t *testing.T, path, text string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// eventually waits until poll returns no complaint.
func eventually(t *testing.T, poll func() (complaint string)) {
	t.Helper()
	for end := time.Now().Add(3 * parts.WaitTimeout); ; time.Sleep(200 * time.Millisecond) { // a poll
		complaint := poll()
		if complaint == "" {
			return
		}
		if time.Now().After(end) {
			t.Fatal(complaint)
		}
	}
}

// rsyslog takes the log's own lines at one port and audit messages at another, over TLS, from those who show its own certificate.
const rsyslog = `
global(workDirectory="%[1]s" defaultNetstreamDriver="gtls" defaultNetstreamDriverCAFile="%[1]s/cert.pem" defaultNetstreamDriverCertFile="%[1]s/cert.pem" defaultNetstreamDriverKeyFile="%[1]s/key.pem")
module(load="imtcp" streamDriver.name="gtls" streamDriver.mode="1" streamDriver.authMode="x509/certvalid")
template(name="lines" type="string" string="%%msg%%\n")
template(name="atna" type="string" string="%%syslogfacility%% %%msgid%% %%msg%%\n")
ruleset(name="lines") { action(type="omfile" file="%[1]s/lines" template="lines") }
ruleset(name="atna") { action(type="omfile" file="%[1]s/atna" template="atna") }
input(type="imtcp" port="%[2]s" address="127.0.0.1" ruleset="lines")
input(type="imtcp" port="%[3]s" address="127.0.0.1" ruleset="atna")
`

// A daemon's whole log arrives at rsyslog, byte for byte, though first the server is away and then the daemon.
func TestRsyslog(t *testing.T) {
	parts.Need(t, "rsyslogd")
	t.Parallel()
	polluxPath, err := filepath.Abs("../../../bin/pollux")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "px") // short: control sockets have short paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	in := func(name string) string { return filepath.Join(dir, name) }
	config := write(t, in("pollux.toml"), fmt.Sprintf("name = \"a\"\nstate_dir = %q\nrun_dir = %q\ncluster_address = %q\ngossip_address = %q\nreplication_address = \"127.0.0.1\"\n[timeouts]\nstandby = \"1s\"\n",
		in("state"), in("run"), parts.Address(t), parts.Address(t)))
	try := func(args ...string) (string, error) {
		out, err := exec.Command(polluxPath, append([]string{"--socket", in("run/pollux.sock")}, args...)...).CombinedOutput()
		return string(out), err
	}
	// awaitOutput waits until a command succeeds and its output contains, or lacks, a text.
	awaitOutput := func(text string, has bool, args ...string) {
		t.Helper()
		eventually(t, func() string {
			if out, err := try(args...); err != nil || strings.Contains(out, text) != has {
				return fmt.Sprintf("%v: %v, with %q wanted: %t:\n%s", args, err, text, has, out)
			}
			return ""
		})
	}
	start := func(argv ...string) (stop func(syscall.Signal)) {
		cmd := exec.Command(argv[0], argv[1:]...)
		parts.Start(t, cmd)
		return func(s syscall.Signal) { _ = cmd.Process.Signal(s); _ = cmd.Wait() }
	}
	awaitOutput("", true, "init", "--config", config)
	stopDaemon := start(polluxPath, "host", "--config", config)

	parts.Certificate(t, dir, net.IPv4(127, 0, 0, 1))
	lines, atna := parts.Address(t), parts.Address(t)
	port := func(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
	server := []string{"rsyslogd", "-n", "-f", write(t, in("rsyslog.conf"), fmt.Sprintf(rsyslog, dir, port(lines), port(atna))), "-i", in("pid")}
	stopServer := start(server...)
	add := []string{"alert", "add", "collector", "--replace", "--ca", in("cert.pem")}
	shown := []string{"--certificate", in("cert.pem"), "--key-file", in("key.pem")}
	awaitOutput("receives the events", true, slices.Concat(add, shown, []string{"repository", "--format", "atna", "--server", atna})...)
	awaitOutput("reached repository", true, "alert", "test", "repository")
	// The server turns this one away after the handshake, and so nothing counts as sent.
	awaitOutput("receives the events", true, slices.Concat(add, []string{"siem", "--server", lines})...)
	awaitOutput("--certificate", true, "alert", "list")
	awaitOutput("receives the events", true, slices.Concat(add, shown, []string{"siem", "--server", lines})...)

	// arrived waits until both files have all that the log has now.
	arrived := func() {
		t.Helper()
		log, err := os.ReadFile(in("state/events.jsonl"))
		if err != nil {
			t.Fatal(err)
		}
		log = log[:bytes.LastIndexByte(log, '\n')+1]
		eventually(t, func() string {
			got, _ := os.ReadFile(in("lines"))
			messages, _ := os.ReadFile(in("atna"))
			for i, line := range slices.Collect(bytes.Lines(log)) {
				if !bytes.Contains(got, line) || !bytes.Contains(messages, fmt.Appendf(nil, `:a:%d"`, i+1)) && !bytes.Contains(line, []byte(audit.LogUsed)) {
					return fmt.Sprintf("this has not arrived at both: %s", line)
				}
			}
			return ""
		})
	}
	arrived()

	stopServer(syscall.SIGTERM)
	awaitOutput("", true, "user", "add", "ada", "--role", "auditor")
	awaitOutput("the collector siem is missing events of a", true, "alarm", "list")
	stopDaemon(syscall.SIGKILL)
	start(polluxPath, "host", "--config", config)
	awaitOutput("", true, "user", "add", "ben", "--role", "auditor")
	start(server...)
	arrived()
	awaitOutput("is missing events", false, "alarm", "list")

	// What the collector has is a log that can be checked, once each line is taken once.
	got, _ := os.ReadFile(in("lines"))
	bySeq := map[int]string{}
	for line := range strings.Lines(string(got)) {
		var seq int
		if _, err := fmt.Sscanf(line, `{"seq":%d`, &seq); err != nil {
			t.Fatalf("the collector has the line %q", line)
		}
		bySeq[seq] = line
	}
	var again strings.Builder
	for _, seq := range slices.Sorted(maps.Keys(bySeq)) {
		again.WriteString(bySeq[seq])
	}
	t.Logf("%d events have come in %d messages", len(bySeq), bytes.Count(got, []byte("\n")))
	if _, err := audit.Verify(write(t, in("collected.jsonl"), again.String())); err != nil {
		t.Error(err)
	}
	messages, _ := os.ReadFile(in("atna"))
	for line := range strings.Lines(string(messages)) {
		if m := regexp.MustCompile("^10 IHE\\+RFC-3881 \ufeff?(.*)\n").FindStringSubmatch(line); m == nil || xml.Unmarshal([]byte(m[1]), new(struct{})) != nil {
			t.Errorf("the repository has the line %q", line)
		}
	}
}
