package config

import (
	"strings"
	"testing"
	"time"
)

// A setting that is interpreted differently from how it is written, or has no effect, is reported. It is not an error
// if an earlier version accepted it.
func TestSettingsWithoutEffect(t *testing.T) {
	const top = "name = \"a\"\ncluster_address = \"10.77.1.1:7700\"\ngossip_address = \"10.77.1.1:7701\"\nreplication_address = \"10.77.2.1\"\n"
	const fence = "[fencing.hosts.b]\nagent = \"/usr/sbin/fence_ipmilan\"\n"
	const ldap = "[login.ldap]\nurls = [\"ldaps://ldap.example.org\"]\nbase = \"dc=example\"\n"
	const roles = "[login.ldap.roles]\n\"cn=staff\" = \"viewer\"\n"
	for text, want := range map[string]string{ // nothing: no warning
		top + "[bridges]\nlan = \"br0\"\n":                                                      "",
		top + "[bridges]\nlan = \"br0\"\nstate_dir = \"/data\"\n":                               "bridges.state_dir: state_dir is read as a name here, not as a setting. If you mean the setting of that name, move it up: it belongs above the first [table]",
		top + "[bridges]\nnetwork = \"br0\"\nlog = \"br1\"\n":                                   "", // tables can't be meant
		top + fence + "[fencing.hosts.b.parameters]\nip = \"::1\"\nsecrets_file = \"/etc/b\"\n": "it belongs in [fencing.hosts.b]",
		top + fence + "[fencing.hosts.b.parameters]\ntimeout = \"30\"\n":                        "", // agents have one, too
		top + fence + "[fencing.hosts.b.parameters]\ntimeout = \"30s\"\n":                       "parameters.timeout: timeout is read as a name",
		top + "Name = \"b\"\n":                                                               "Name and name are the same key",
		top + "[Timeouts]\nSilence = 200_000_000\n":                                          `write "200ms"`,
		top + "[timeouts]\nstop = \"60ms\"\n":                                                "Is the unit right?",
		top + "[timeouts]\nraft_heartbeat = \"500s\"":                                        "timeouts.raft_heartbeat",
		top + "peers = [\"10.77.1.1:07700\"]\n":                                              "this member's own address",
		top + "run_dir = \"/var/lib/pollux/\"\n":                                             "use separate directories, because",
		top + "[files]\ndumps = [\"/var/lib/pollux/dumps\"]":                                 "so no dump can be written there",
		top + "[files]\ndumps = [\"/var/lib/pollux-dumps\"]":                                 "",
		top + "[files]\nboot = [\"/run/pollux\"]":                                            "so no guest can boot from there",
		strings.Replace(top, "10.77.2.1", "127.0.0.1", 1):                                    "no guest can be replicated to it",
		strings.Replace(top, "10.77.1.1:7701", "127.0.1.1:7701", 1):                          "other members can't reach",
		strings.NewReplacer("10.77.1.1", "127.0.0.1", "10.77.2.1", "127.0.0.1").Replace(top): "", // a trial on one machine
		top + "[fencing]\nwatchdog_timeout = \"1m\"":                                         "without fencing.watchdog",
		top + "[fencing]\nwatchdog_timeout = \"30s\"":                                        "", // which is so anyway
		top + "[fencing]\npatience = \"9s\"":                                                 "[fencing.hosts.NAME]",
		top + "[flapping]\noff = true\nfaults = 9":                                           "flapping.off",
		top + "[network]\noff = true\nprobe = { lan = \"10.0.0.1\" }":                        "network.off",
		top + "[network]\nprobe = { br0 = \"10.0.0.1\" }\n[bridges]\nlan = \"br0\"":          `"lan", by [bridges]`,
		top + "[network]\nprobe = { br0 = \"10.0.0.1\" }":                                    "", // guests may name the bridge itself
		top + "[predict]\noff = true\nwithin = \"1h\"":                                       "predict.off",
		top + "[dataplane]\nconfine = \"off\"\nstrict = true":                                "dataplane.confine",
		top + "[login.ldap]\nca_file = \"/etc/ca.pem\"\n":                                    "without urls",
		top + "[login.oidc]\nbutton = \"Log in\"\n":                                          "without issuer",
		top + ldap + roles: "",
		top + strings.Replace(ldap, "example.org", "example.org:389", 1) + roles:             "write ldap://ldap.example.org:389",
		top + strings.Replace(ldap, "ldaps://ldap.example.org", "ldap://dc1:636", 1) + roles: "write ldaps://dc1:636",
		top + strings.Replace(ldap, "example.org", "example.org/dc=example", 1) + roles:      "the part after the server",
	} {
		c, err := Parse([]byte(text))
		if err != nil {
			t.Errorf("%s: %v", text, err)
			continue
		}
		if got := strings.Join(c.Warnings, "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s\nwarnings %q, want %q", text, got, want)
		}
	}
}

// The error for a key in the wrong table names the right one.
func TestWhereKeysBelong(t *testing.T) {
	for text, want := range map[string]string{
		good + "api_address = \"10.77.1.1:7702\"\n":                                                        "api_address\"; allowed in [timeouts]",
		"name\u00a0= \"a\"\n":                                                                              "Character 5 of the line is a no-break space",
		"name = \u201ca\u201d\n":                                                                           "Character 8 of the line is a typographic quotation mark: type \"",
		good + "[log]\napi_address = \"10.77.1.1:7702\"\n":                                                 "it belongs above the first [table]",
		good + "[fencing.hosts.b]\nagent = \"/a\"\npatience = \"1s\"\n":                                    "it belongs in [fencing], above",
		good + "[network.probe]\nlan = \"10.0.0.1\"\npatience = \"9s\"\n":                                  "it belongs in [network], above",
		good + "[login.ldap]\nurls = [\"ldap://a\"]\nbase = \"a\"\n[login.ldap.roles]\nca_file = \"/b\"\n": "it belongs in [login.ldap], above",
	} {
		if _, err := Parse([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

// Of the two times of a checkpoint stream one can be given alone: a guest's process refuses them where they don't go together.
func TestSilenceAndHeartbeats(t *testing.T) {
	for text, want := range map[string][2]time.Duration{
		"silence = \"40ms\"":           {40 * time.Millisecond, 10 * time.Millisecond},
		"stream_heartbeat = \"100ms\"": {400 * time.Millisecond, 100 * time.Millisecond},
		"silence = \"1s\"":             {time.Second, 0}, // the default
	} {
		c, err := Parse([]byte(good + text))
		if err != nil || c.Timeouts.Silence.D() != want[0] || c.Timeouts.StreamHeartbeat.D() != want[1] {
			t.Errorf("%s: %v %v", text, c, err)
		}
	}
}

// A file that can't be a configuration is not read to its end.
func TestEndlessFile(t *testing.T) {
	if _, err := Load("/dev/zero"); err == nil || !strings.Contains(err.Error(), "is it the right file?") {
		t.Error(err)
	}
}

func TestATimeWithoutAUnitIsRefusedInAnyCase(t *testing.T) {
	for _, key := range []string{"stop", "Stop"} {
		if _, err := Parse([]byte("name = \"a\"\n[timeouts]\n" + key + " = 60\n")); err == nil || !strings.Contains(err.Error(), `write "60s"`) {
			t.Errorf("%s: %v", key, err)
		}
	}
}
