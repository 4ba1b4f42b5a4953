package lab

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/tools/qualify"
)

// Two hosts are qualified as a pair, each with its own CPU generation, clock and disk. First they pass; then they have
// many faults at once, and each is named; finally one has a CPU from another vendor.
func TestQualifyAPair(t *testing.T) {
	Need(t)
	needEmulation(t)
	ctx := stepTimeout(t)
	// The injected hangs last four times the silence timeout.
	s := try(ctx, t, Options{Silence: 5 * time.Second, Hosts: []HostOptions{{Name: "a", CPU: AMD}, {Name: "b", CPU: Milan}}})
	l, c := s.l, s.c
	a, b := l.Host("a"), l.Host("b")
	// The hosts share their disk with other tests. Their clocks count instructions, so they drift apart under load;
	// tests/e2e qualifies a pair whose clocks agree.
	accept := []string{"--accept", "pair.disk=a shared one", "--accept", "pair.clock=emulated", "--accept", "pair.clock.rate=emulated"}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	on := func(h *Host, command string) {
		t.Helper()
		_, err := h.Exec(ctx, "sh", "-c", command)
		must(err)
	}
	// check compares the checks that did not pass with those expected to fail, by ID, host and observed text.
	check := func(name string, code int, wrong [][3]string, args ...string) (r qualify.Report) {
		t.Helper()
		begun := time.Now()
		page := "/data/" + name + ".html"
		out, err := c.Pollux(ctx, a, append([]string{"qualify", "--with", "b", "-o", "json", "--report", page}, args...)...)
		var exit *emulator.ExitError
		if errors.As(err, &exit) && exit.Code != code || (err != nil) != (code != 0) {
			t.Errorf("%s: exit code %d expected: %v", name, code, err)
		}
		if err := json.Unmarshal([]byte(out), &r); err != nil {
			t.Fatal(err, exit)
		}
		t.Logf("%s, after %.0f s: %s", name, time.Since(begun).Seconds(), r.Summary)
		for _, check := range r.Checks {
			t.Logf("%-8s %s %s: %s", check.Result, check.ID, check.Machine, check.Seen)
			i := slices.IndexFunc(wrong, func(w [3]string) bool { return w[0] == check.ID && w[1] == check.Machine })
			switch bad := check.Result == qualify.Failed || check.Open; {
			case bad != (i >= 0):
				t.Errorf("%s: %+v", name, check)
			case bad && (!strings.Contains(check.Seen, wrong[i][2]) || check.Advice == ""):
				t.Errorf("%s: %+v does not contain %q", name, check, wrong[i][2])
			case bad:
				wrong = slices.Delete(wrong, i, i+1)
			}
		}
		if len(wrong) > 0 {
			t.Errorf("%s: not named are %v", name, wrong)
		}
		s.must("the report "+name+" is saved", a.Get(ctx, page, filepath.Join(l.Dir, name+".html")))
		return r
	}
	warned := func(r qualify.Report, id, wantText string) {
		t.Helper()
		if !slices.ContainsFunc(r.Checks, func(c qualify.Check) bool {
			return c.ID == id && c.Result == qualify.Warning && strings.Contains(c.Seen, wantText)
		}) {
			t.Errorf("%s does not warn of %q", id, wantText)
		}
	}

	// The witness is not emulated, and lies on this machine: what it is like is no matter here.
	out, _ := c.Witness.Command(ctx, l.options.Pollux, "qualify", "--config", filepath.Join(c.Witness.Dir, "pollux.toml"), "-o", "json").Output()
	if report := string(out); !strings.Contains(report, `"machine.witness"`) || strings.Contains(report, `"kvm.device"`) {
		t.Errorf("a witness is taken for a host: %s", report)
	}

	// Guests of --cpu pair go from one generation to the other and back. Others do not.
	r := check("fit", 0, nil, append(accept, "--rounds", "1")...)
	warned(r, "pair.cpu.host", "a lacks the CPU features")
	warned(r, "pair.clock.rate", "by more than NTP can correct")

	must(b.SlowDisk(5))
	now, err := a.Exec(ctx, "date", "+%s")
	must(err)
	on(b, fmt.Sprintf("date -s @$((%s + 3600))", strings.TrimSpace(now)))
	on(b, "ifconfig repl0 mtu 1400; until rmmod kvm_amd 2>/dev/null; do sleep 1; done") // the guest's process may still be ending
	r = check("faults", 12, [][3]string{
		{"pair.kvm", "b", "/dev/kvm"},
		{"pair.clock", "", "the clock of b is 1.0 h ahead of that of a"},
		{"pair.disk", "b", "(vda) is durable after"},
		{"takeover.guest", "", "no test guest was started"},
	})
	warned(r, "pair.link.mtu", "1500 bytes at a, 1400 at b")

	must(b.PowerCut())
	must(b.Replace(ctx, Dhyana))
	must(b.PowerOn(ctx))
	must(until(ctx, "the cluster knows the new CPU", time.Second, func() (bool, error) {
		status, err := c.ClusterStatus(ctx)
		if err != nil {
			return false, err
		}
		for _, m := range status.Members {
			if m.Name == "b" && m.CPU != nil && m.State == "alive" && m.CPU.Vendor == "HygonGenuine" {
				return true, nil
			}
		}
		return false, nil
	}))
	check("makers", 12, [][3]string{
		{"pair.cpu", "", "a has a CPU of AuthenticAMD, b one of HygonGenuine"},
		{"takeover.guest", "", "no test guest was started"},
	}, accept...)
}
