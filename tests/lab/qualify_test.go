package lab

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/qualify"
)

// A host that is fit is called so, and a fault of each kind is named, and nothing else.
func TestQualify(t *testing.T) {
	l := New(t, Options{RealTime: true, Hosts: []HostOptions{{Name: "a"}}})
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	if err := l.PowerOn(ctx); err != nil {
		t.Fatal(err)
	}
	a := l.Host("a")
	config := filepath.Join(t.TempDir(), "pollux.toml")
	if err := os.WriteFile(config, fmt.Appendf(nil, "name = \"a\"\nstate_dir = %q\ncluster_address = \"%v:7700\"\ngossip_address = \"%v:7701\"\nreplication_address = \"%v\"\n[bridges]\nlan = %q\n",
		StateDir, Control.Address(a.Number), Control.Address(a.Number), Replication.Address(a.Number), bridge), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := a.Put(ctx, ConfigFile, config); err != nil {
		t.Fatal(err)
	}
	shell := func(command string) string {
		t.Helper()
		out, err := a.Exec(ctx, "sh", "-c", command)
		if err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		return out
	}
	// The lab has no time server, and a disk that other tests keep busy.
	const accept = ` --accept clock.synchronized="no time server in the lab" --accept disk.flush="shared" `
	check := func(before, options string) (r qualify.Report, code string) {
		t.Helper()
		out := shell(before + "pollux qualify -o json" + options + "; echo EXIT $?")
		document, code, _ := strings.Cut(out, "EXIT ")
		if err := json.Unmarshal([]byte(document), &r); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		for _, c := range r.Checks {
			t.Logf("%-8s %s: %s", c.Result, c.ID, c.Seen)
		}
		return r, strings.TrimSpace(code)
	}

	r, code := check("", accept+"--run-for 20s --report /data/a.html")
	if r.Verdict != qualify.Fit || code != "0" {
		t.Errorf("a fit host is %s, and the exit code %s: %s", r.Verdict, code, r.Summary)
	}
	digest, _, _ := strings.Cut(shell("sha256sum /data/a.html"), " ")
	if events := shell("cat " + StateDir + "/events.jsonl"); !strings.Contains(events, `"kind":"qualification"`) || !strings.Contains(events, digest) {
		t.Errorf("the event log does not know of the report with the digest %s: %s", digest, events)
	}
	if left := shell("ls -A /data " + StateDir); strings.Contains(left, "pollux-qualify") {
		t.Errorf("something is left behind: %s", left)
	}

	// Who interrupts it gets what was found until then, and nothing goes on.
	got := shell(`guests() { cat /proc/[0-9]*/cmdline 2>/dev/null | tr '\0' ' ' | grep -o '[q]ualify guest'; }
pollux qualify --run-for 5m` + accept + `>/out 2>/dev/null & p=$!
until guests >/dev/null || ! kill -0 $p; do sleep 1; done
kill -TERM $p; wait $p; echo "code $?"; guests; grep -E 'NOT RUN.*interrupted' /out`)
	if !strings.HasPrefix(got, "code 13\n  NOT RUN") {
		t.Errorf("interrupted: %s", got)
	}

	// Much is wrong at once: guests' full packets vanish, the disk is slow, the clock can't be right, and there is no KVM.
	if err := a.SlowDisk(5); err != nil {
		t.Fatal(err)
	}
	r, code = check("ifconfig br0 mtu 1400; date -s '2020-02-03 04:05:06' >/dev/null; rmmod kvm_amd; ", ` --accept clock.synchronized="no time server in the lab" --run-for 0`)
	failed := map[string]string{}
	for _, c := range r.Checks {
		if c.Result == qualify.Failed {
			failed[c.ID] = c.Seen
		}
	}
	if r.Verdict != qualify.Unfit || code != "12" {
		t.Errorf("exit code %s: %s", code, r.Summary)
	}
	for id, wantText := range map[string]string{
		"network.bridge-mtu": "1400 bytes", "disk.flush": "the disk is vda", "clock.time": "2020-02-03", "kvm.device": "the kernel module is not loaded",
	} {
		if !strings.Contains(failed[id], wantText) {
			t.Errorf("%s: %q does not contain %q", id, failed[id], wantText)
		}
		delete(failed, id)
	}
	if len(failed) > 0 {
		t.Errorf("what is well is called bad: %v", failed)
	}
}
