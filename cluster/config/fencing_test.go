package config

import (
	"strings"
	"testing"
	"time"
)

const fencingTables = `
[fencing]
patience = "3s"
watchdog = "/dev/watchdog"
[fencing.hosts.b]
agent = "/usr/sbin/fence_ipmilan"
secrets_file = "/etc/pollux/fence-b"
parameters = { ip = "10.0.0.2", lanplus = "1" }
retries = 0
[flapping]
faults = 7
[shutdown]
guests = "stay"
`

func TestFencing(t *testing.T) {
	c, err := Parse([]byte(good + fencingTables))
	if err != nil {
		t.Fatal(err)
	}
	f, b := c.Fencing, c.Fencing.Hosts["b"]
	if f.When != FenceAfterDecision || f.Patience.D() != 3*time.Second || f.WatchdogTimeout != DefaultWatchdogTimeout {
		t.Errorf("%+v", f)
	}
	secrets := func(path string) (map[string]string, error) { return map[string]string{"password": path}, nil }
	l, err := b.Open(secrets)
	if err != nil || l.Check() != nil || len(l) != 1 || len(l[0]) != 1 {
		t.Fatalf("%+v %v", l, err)
	}
	if d := l[0][0]; b.Action != FenceActionOff || d.Timeout != time.Minute || d.Retries != 0 || d.Parameters["ip"] != "10.0.0.2" || d.Secrets["password"] != "/etc/pollux/fence-b" {
		t.Errorf("%+v %+v", b, d)
	}
	if c.Flapping.Faults != 7 || c.Flapping.Within != DefaultFlappingWithin || c.Shutdown.Guests != ShutdownStay {
		t.Errorf("%+v %+v", c.Flapping, c.Shutdown)
	}
	c, err = Parse([]byte(good))
	if err != nil || len(c.Fencing.Hosts) > 0 || c.Fencing.Watchdog != "" || c.Flapping.Faults != DefaultFlappingFaults || c.Shutdown.Guests != ShutdownSwitchover {
		t.Errorf("%+v %v", c, err)
	}
}

// A BMC first, and if that does not answer, both outlets of a power strip.
func TestFenceLevels(t *testing.T) {
	const levels = `
[fencing.hosts.b]
timeout = "20s"
[[fencing.hosts.b.levels]]
devices = [ { agent = "/usr/sbin/fence_ipmilan", parameters = { ip = "10.0.0.2" }, secrets_file = "/etc/pollux/fence-b" } ]
[[fencing.hosts.b.levels]]
devices = [ { agent = "/usr/sbin/fence_apc_snmp", parameters = { ip = "10.0.0.9", plug = "3" } },
            { agent = "/usr/sbin/fence_apc_snmp", parameters = { ip = "10.0.0.8", plug = "3" } } ]
`
	c, err := Parse([]byte(good + levels))
	if err != nil {
		t.Fatal(err)
	}
	l, err := c.Fencing.Hosts["b"].Open(func(string) (map[string]string, error) { return nil, nil })
	if err != nil || len(l) != 2 || len(l[0]) != 1 || len(l[1]) != 2 || l[1][1].Parameters["ip"] != "10.0.0.8" || l[1][1].Timeout != 20*time.Second {
		t.Errorf("%+v %v", l, err)
	}
	for _, wrong := range []string{
		strings.Replace(levels, `timeout = "20s"`, `agent = "/usr/sbin/fence_ilo"`, 1),
		strings.Replace(levels, `"/usr/sbin/fence_ipmilan"`, `"fence_ipmilan"`, 1),
		levels + "[[fencing.hosts.b.levels]]\n",
		strings.Replace(levels, `ip = "10.0.0.9"`, `community = "ward"`, 1),
	} {
		if _, err := Parse([]byte(good + wrong)); err == nil || !strings.Contains(err.Error(), "fencing.hosts.b: ") || strings.Contains(err.Error(), "ward") {
			t.Errorf("%s: %v", wrong, err)
		}
	}
}

func TestFencingErrors(t *testing.T) {
	for name, tc := range map[string]struct{ from, to, want string }{
		"before":          {`patience = "3s"`, `when = "before-decision"`, "must follow the cluster's decision"},
		"when":            {`patience = "3s"`, `when = "never"`, "after-decision or off"},
		"no path":         {`"/usr/sbin/fence_ipmilan"`, `"fence_ipmilan"`, "fencing.hosts.b: agent"},
		"itself":          {`hosts.b]`, `hosts.a]`, "does not fence itself"},
		"password":        {`lanplus = "1"`, `password = "hush"`, "secrets_file"},
		"action":          {`retries = 0`, `action = "explode"`, "off or reboot"},
		"retries":         {`retries = 0`, `retries = -1`, "retries"},
		"unknown":         {`retries = 0`, `retry = 1`, "secrets_file"},
		"watchdog":        {`"/dev/watchdog"`, `"watchdog"`, "fencing.watchdog"},
		"one fault":       {`faults = 7`, `faults = 1`, "flapping"},
		"shutdown guests": {`"stay"`, `"leave"`, "switchover or stay"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse([]byte(good + strings.Replace(fencingTables, tc.from, tc.to, 1)))
			if err == nil || !strings.Contains(err.Error(), tc.want) || strings.Contains(err.Error(), "hush") {
				t.Errorf("%v, expected %q", err, tc.want)
			}
		})
	}
}
