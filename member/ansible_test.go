package member

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/fencing/uplink/uplinktest"
	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/ansible"
)

// Playbooks create and change guests. In check mode, and when they are run again, they issue no operation.
func TestGuestsAreKeptByAnsible(t *testing.T) {
	parts.Need(t, "ansible-playbook")
	t.Parallel()
	if !uplinktest.Alone(t, 2*limit) {
		return
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(netlink.LinkSetUp(uplinktest.Find(t, "lo")))
	for _, name := range []string{"lan", "dmz"} {
		must(netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: name, Flags: net.FlagUp}}))
	}
	a, b, _ := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	admin, err := b.client.AddUser(t.Context(), console.AddUserRequest{Name: "ansible", Role: auth.Administrator})
	must(err)
	viewer, err := b.client.AddUser(t.Context(), console.AddUserRequest{Name: "vera", Role: auth.Viewer})
	must(err)
	backups, err := os.MkdirTemp("/var/tmp", "pollux-backup") // where hosts let people write
	must(err)
	defer os.RemoveAll(backups)

	tokenFile := filepath.Join(t.TempDir(), "token")
	must(os.WriteFile(tokenFile, []byte("\ufeff"+admin.Token+"\r\n"), 0o600)) // as Notepad saves it
	c := ansible.Install(t, "..", []string{
		"POLLUX_API=w@" + freeAddress(t) + ",b@" + b.cfg.APIAddress, // the first one does not answer
		"POLLUX_CA_FILE=" + filepath.Join(a.cfg.PKIDir(), "ca.crt"), "POLLUX_API_TOKEN_FILE=" + tokenFile, "VIEWER=" + viewer.Token,
	}, admin.Token, "hunter2")
	c.Write("vars.yml", fmt.Sprintf("backups: %s\naddress_of_a: %s\nschedule: daily %s\n", backups, a.cfg.APIAddress, time.Now().UTC().Add(12*time.Hour).Format("15:04")))
	other := t.TempDir()
	_, _, err = pki.Found(other, "b")
	must(err)
	ca, err := os.ReadFile(filepath.Join(other, "ca.crt"))
	must(err)
	c.Write("other-ca.crt", string(ca))
	manual, err := os.ReadFile("../docs/automation.md")
	must(err)
	_, inventory, _ := strings.Cut(string(manual), "# pollux.yml\n")
	inventory, _, _ = strings.Cut(inventory, "```")
	c.Write("pollux.yml", inventory)

	countOperations := func() int {
		events, err := b.client.Events(t.Context(), 10000, "")
		must(err)
		return len(slices.DeleteFunc(events, func(e console.Event) bool { return e.Kind != "operator-order" || e.Actor != "user:ansible" }))
	}
	thrice := func(playbook string, changes int) (checked string) {
		t.Helper()
		before := countOperations()
		checked = c.Play(changes, playbook, "-e", "@vars.yml", "--check")
		if n := countOperations() - before; n != 0 {
			t.Errorf("%s has issued %d operations in check mode", playbook, n)
		}
		c.Play(changes, playbook, "-e", "@vars.yml")
		done := countOperations()
		c.Play(0, playbook, "-e", "@vars.yml")
		if again := countOperations() - done; done < before+changes || again != 0 {
			t.Errorf("%s has issued %d operations, and %d more when it was run again", playbook, done-before, again)
		}
		return checked
	}
	is := func(name string, ok func(*console.Guest) bool) {
		t.Helper()
		if g, err := b.client.Guest(t.Context(), name); err != nil || !ok(g) {
			text, _ := json.Marshal(g)
			t.Errorf("%s: %s %v", name, text, err)
		}
	}

	thrice("site.yml", 3)
	is("template", func(g *console.Guest) bool {
		s := g.Spec
		return g.State == "stopped" && s.MemoryBytes == 2<<20 && s.CPUs == 2 && s.Cmdline == "db_password=hunter2" && s.Disks[0].Serial == "first" && s.Disks[1].SizeBytes == 4096 &&
			s.Nets[0].MAC == "52:54:00:ab:cd:ef" && len(s.Nets) == 2 && s.CDROM.Drive && s.StopMS == 90_000 && g.Objective.UnprotectedMaxSeconds == 1800 && len(g.Tags) == 2
	})
	is("g", func(g *console.Guest) bool {
		return protectedBy("a", "b")(g) && g.Backups.Plan.Keep == 3 && g.Backups.Plan.KeepYearly == 10
	})

	// The removal of the first NIC waits for a stop. The playbook lists only the other one.
	_, err = b.client.SetHardware(t.Context(), "g", console.SetHardwareRequest{Hardware: raftstate.Hardware{RemoveCards: []int{0}}})
	must(err)
	if diff := thrice("changes.yml", 4); !strings.Contains(diff, `-    "memory": "1M",`) || !strings.Contains(diff, `+    "memory": "2M",`) {
		t.Errorf("check mode does not show the memory:\n%s", diff)
	}
	is("g", func(g *console.Guest) bool {
		return g.Primary == "b" && g.Spec.MemoryBytes == 1<<20 && g.Assignment.Waiting.MemoryBytes == 2<<20 && g.Spec.OnPanic == raftstate.PanicKeep && len(g.Spec.StartAfter) == 1
	})
	is("g", func(g *console.Guest) bool {
		next := g.Assignment.Next().Nets
		return g.Spec.Nets[0].Bridge == "lan" && len(next) == 1 && next[0].Bridge == "dmz" && next[0].Model == raftstate.NICE1000
	})
	is("copy", func(g *console.Guest) bool {
		s := g.Spec
		return s.Hosts[0] == "b" && s.CPUs == 1 && len(s.Disks) == 3 && s.Disks[0].SizeBytes == 2<<20 && s.Nets[0].Network() == "dmz/20" && s.Nets[1].Bridge == "lan" &&
			s.Nets[0].Model == raftstate.NICE1000 && s.Nets[1].Model == raftstate.NICE1000 && g.Objective.UnprotectedMaxSeconds == 600
	})
	is("template", func(g *console.Guest) bool { return len(g.Snapshots) == 1 })

	c.Play(6, "end.yml", "-e", "@vars.yml", "-i", "pollux.yml")
	is("g", func(g *console.Guest) bool {
		return g.State == "stopped" && g.Spec.MemoryBytes == 2<<20 && g.Spec.CPUs == 3 && (g.Backups == nil || g.Backups.Plan == nil)
	})
	is("template", func(g *console.Guest) bool { return len(g.Snapshots) == 0 })
	if _, err := b.client.Guest(t.Context(), "copy"); !isCode(err, console.CodeNoSuchGuest) {
		t.Errorf("the copy: %v", err)
	}

	c.Play(2, "modes.yml")
	is("pacs", func(g *console.Guest) bool { return g.Spec.Mode == raftstate.Lockstep })

	// The hosts are patched one at a time, each while it is in maintenance.
	work := filepath.Join(t.TempDir(), "work.yml")
	must(os.WriteFile(work, []byte(`- pollux.cluster.info:
  register: now
- ansible.builtin.assert:
    that: now.members.values() | selectattr('maintenance', 'defined') | map(attribute='name') | list == [inventory_hostname]
`), 0o600))
	out := c.Run("ansible-playbook", "pollux.cluster.patch", "-i", "a,b", "-c", "local", "-e", "pollux_hosts=all", "-e", "pollux_work="+work)
	if strings.Count(out, "All assertions passed") != 2 {
		t.Errorf("the patch playbook prints\n%s", out)
	}
}
