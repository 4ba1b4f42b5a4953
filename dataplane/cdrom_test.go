package dataplane

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/vmm"
)

func writeISO(t *testing.T, path string, blocks int) {
	t.Helper()
	b := make([]byte, blocks*2048)
	copy(b[32769:], "CD001")
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// A guest starts with the medium of its spec, or without where this host has not got it. What the daemon sends takes its place.
func TestMediumOfAGuest(t *testing.T) {
	dir := t.TempDir()
	a, b, none := filepath.Join(dir, "a.iso"), filepath.Join(dir, "b.iso"), filepath.Join(dir, "none.iso")
	writeISO(t, a, 20)
	writeISO(t, b, 30)
	for _, c := range []struct {
		spec  raftstate.CDROM
		drive bool
		size  int64
		lacks string
	}{
		{raftstate.CDROM{}, false, 0, ""},
		{raftstate.CDROM{Drive: true}, true, 0, ""},
		{raftstate.CDROM{Drive: true, Medium: a}, true, 20 * 2048, ""},
		{raftstate.CDROM{Drive: true, Medium: none}, true, 0, none},
		{raftstate.CDROM{Drive: true, Medium: a, UserFile: true}, true, 0, "does not allow"},
	} {
		var d cdrom
		config := d.open(c.spec, hostfile.Rules{})
		if (config != nil) != c.drive || config != nil && config.Media[0].Size() != c.size || !strings.Contains(d.missing(), c.lacks) || (d.missing() == "") != (c.lacks == "") {
			t.Errorf("%+v: %+v, lacks %q", c.spec, config, d.missing())
		}
		d.close()
	}

	var d cdrom
	size := d.open(raftstate.CDROM{Drive: true, Medium: a}, hostfile.Rules{}).Media[0].Size()
	defer d.close()
	for _, c := range []struct {
		name    string
		command ipc.Command
		send    bool
		size    int64
		lacks   bool
	}{
		{"it was removed from the host, and is still open", ipc.Command{Path: a, Unavailable: "no such file"}, false, 20 * 2048, false},
		{"another", ipc.Command{Path: b}, true, 30 * 2048, false},
		{"one that this host has not got", ipc.Command{Path: none, Unavailable: "no such file"}, false, 0, true},
		{"the same, which is there by now", ipc.Command{Path: b}, true, 30 * 2048, false},
		{"none", ipc.Command{}, false, 0, false},
	} {
		m := ipc.Message{Command: &c.command}
		if c.send {
			var err error
			if m.File, err = os.Open(c.command.Path); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.change(m, func(_ int, m *vmm.Medium) error { size = m.Size(); return nil }); err != nil {
			t.Fatal(err)
		}
		if size != c.size || (d.missing() != "") != c.lacks {
			t.Errorf("%s: %d bytes, lacks %q", c.name, size, d.missing())
		}
	}
}

// Each of two drives has its own medium, by its own rules, and lacks it by itself.
func TestMediaOfTwoDrives(t *testing.T) {
	a := filepath.Join(t.TempDir(), "a.iso")
	writeISO(t, a, 20)
	var d cdrom
	defer d.close()
	config := d.open(raftstate.CDROM{Drive: true, Bus: raftstate.BusSATA, Medium: a, UserFile: true, Second: raftstate.Disc{Medium: a}}, hostfile.Rules{})
	if !config.SATA || config.Media[0] != nil || config.Media[1].Size() != 20*2048 || !strings.Contains(d.missing(), "does not allow") {
		t.Fatalf("%+v, lacks %q", config, d.missing())
	}
	set := func(drive int, m *vmm.Medium) error { config.Media[drive] = m; return nil }
	if err := d.change(ipc.Message{Command: &ipc.Command{Drive: 1}}, set); err != nil || config.Media[1] != nil || d.missing() == "" {
		t.Errorf("drive 1 is emptied: %v, %+v, lacks %q", err, config, d.missing())
	}
	if err := d.change(ipc.Message{Command: &ipc.Command{Drive: 2}}, set); err == nil {
		t.Error("there is a drive 2")
	}
}

// A medium that the replica's host lacks keeps the guest from being protected. Where the guest runs, it is only
// reported.
func TestMissingMediumIsReported(t *testing.T) {
	p := &process{}
	if _, is := p.mediumFact(ipc.RoleReplica); is {
		t.Error("a guest without a drive lacks a medium")
	}
	p.cdrom.drives[0].unavailable = "no such file"
	for role, kind := range map[ipc.Role]string{ipc.RoleReplica: ipc.FactMedium, ipc.RoleWaiting: ipc.FactMedium, ipc.RolePrimary: ipc.FactNotice} {
		if f, is := p.mediumFact(role); !is || f.Kind != kind || !strings.Contains(f.Text, "no such file") {
			t.Errorf("%s: %+v", role, f)
		}
	}
}
