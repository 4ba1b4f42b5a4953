package names_test

import (
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

func mac(s string) error { _, err := names.MAC(s); return err }

func TestRefusals(t *testing.T) {
	for _, c := range []struct {
		check      func(string) error
		name, want string
	}{
		{names.Guest, "Patient Records", `"Patient Records" can't be a guest's name: character 1 is 'P'; give lower-case letters, digits and hyphens, a letter or digit first and last, like "patient-records"`},
		{names.Guest, "ehr\n2", `character 4 is a line end`},
		{names.Guest, "ehr-", `it ends with '-'; give lower-case letters, digits and hyphens, a letter or digit first and last, like "ehr"`},
		{names.Guest, "..", `like "ehr-1"`},
		{names.Guest, "", `a guest's name is missing; `},
		{names.Guest, strings.Repeat("x", 10000), "it has 10000 bytes, and at most 63 are possible"},
		{names.Machine, "host_a", `character 5 is '_'`},
		{names.User, "jane doe", `character 5 is a space`},
		{names.Interface, "lan;reboot #", `"lan;reboot #" can't be the name of a network interface: character 11 is a space; give what ` + "`ip link`" + ` shows, without spaces, like "lan-reboot"`},
		{names.Interface, "br0/1", `character 4 is '/'`},
		{names.Interface, "br0:1", `character 4 is ':'`},
		{names.Interface, "br\x1b[2J", `character 3 is '\x1b'`},
		{names.Interface, "réseau-à", `character 8 is 'à'`},
		{names.Interface, "..", "it has a meaning of its own"},
		{names.Interface, "-br0", "it begins with a hyphen"},
		{names.Interface, "clinical-network", `it has 16 bytes, and at most 15 are possible; give what ` + "`ip link`" + ` shows, without spaces, like "clinical-networ"`},
		{names.Network, "lan;reboot #", `character 4 is ';'; give letters, digits, spaces and . _ - + @ : ( ), like "lan-reboot"`},
		{names.Network, "lan ", `it begins or ends with a space`},
		{names.Serial, "disk 1", `character 5 is a space`},
		{names.Serial, strings.Repeat("1", 21), `it has 21 bytes, and at most 20 are possible`},
		{names.File, "/boot/vm\nguest ehr: protected", `character 9 is a line end; rename the file`},
		{names.File, "/boot/\u202eznilmv", `character 7 is '\u202e'`},
		{names.File, "/boot/\xff", `character 7 is the byte 0xff, which is not UTF-8`},
		{mac, "01:00:5e:00:00:01", "00:00:5e:00:00:01 would do"},
		{mac, "00:00:00:00:00:00", "guests take it for none"},
		{mac, "52:54:00:12:34", "give six bytes like 52:54:00:12:34:56"},
		{mac, "$(reboot)", "give six bytes"},
	} {
		err := c.check(c.name)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%.60q: %v, want %s", c.name, err, c.want)
			continue
		}
		if s := err.Error(); textfmt.Text(s) != s || len(s) > 500 {
			t.Errorf("%.60q: the error itself is not plain: %q", c.name, s)
		}
	}
}

func TestAccepted(t *testing.T) {
	for _, c := range []struct {
		check func(string) error
		all   []string
	}{
		{names.Guest, []string{"ehr", "a", "0", "pacs-2"}},
		{names.Interface, []string{"br0", "lan", "bond0.12", "br-lan", "x;y", "é", "virbr0-nic", "123456789012345"}},
		{names.Network, []string{"lan", "VM Network", "Réseau à", "DPortGroup (3)", "می\u200cخواهم", strings.Repeat("n", 64)}},
		{names.Serial, []string{"", "WD-WCC4N5", "a=b"}},
		{names.File, []string{"/boot/vmlinuz", "builtin:ledger", "/srv/Röntgen Bilder/it's.img", "relative"}},
		{mac, []string{"52:54:00:12:34:56", "52-54-00-AB-CD-EF", "5254.0012.3456"}},
	} {
		for _, name := range c.all {
			if err := c.check(name); err != nil {
				t.Errorf("%q: %v", name, err)
			}
		}
	}
}

// Names of the rules are a part of Raft's state or of certificates elsewhere, by rules that never change. What comes in must satisfy these.
func FuzzRulesAgree(f *testing.F) {
	for _, s := range []string{"ehr", "a-", "-a", "A", "a.b", "a_b", "", strings.Repeat("a", 63), strings.Repeat("a", 64), "a\n", "é", "a\xff", ".", "x y", "br0"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, c := range []struct {
			what        string
			ours, there bool
		}{
			{"guest", names.Guest(s) == nil, raftstate.ValidGuestName(s)},
			{"machine", names.Machine(s) == nil, config.ValidName(s)},
			{"user", names.User(s) == nil, auth.ValidName(s)},
			{"serial", names.Serial(s) == nil, raftstate.ValidSerial(s)},
		} {
			if c.ours != c.there {
				t.Errorf("%q as a %s: %v here, %v there", s, c.what, c.ours, c.there)
			}
		}
		for _, check := range []func(string) error{names.Guest, names.Machine, names.User, names.Interface, names.Network, names.Serial, names.File, mac} {
			err := check(s)
			if err == nil {
				if textfmt.Text(s) != s {
					t.Errorf("%q is taken, and is not plain", s)
				}
				continue
			}
			// What the error proposes would do.
			if _, near, ok := strings.Cut(err.Error(), `, like "`); ok {
				if near = strings.TrimSuffix(near, `"`); check(near) != nil {
					t.Errorf("%q: %v; and of that: %v", s, err, check(near))
				}
			}
		}
	})
}
