package health

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// An alarm's advice is a command that root pastes. Whatever the guest and its hosts are called, the shell runs only
// this binary, and passes it the names unchanged.
func TestAdviceIsOneCommand(t *testing.T) {
	for _, name := range []string{"ehr", "ehr;reboot #", "$(reboot)", "it's \"a\" \\ name", "a\nreboot", "*", "&& reboot", "می\u200cخواهم", "-rf ~"} {
		a := raftstate.Assignment{
			Guest: name, Mode: raftstate.Protected, Desired: raftstate.DesiredRunning, Term: 3, Primary: raftstate.ProcessID{Host: "a" + name, Incarnation: 1}, Replica: raftstate.ProcessID{Host: "b" + name, Incarnation: 2},
			CurrentDisk: raftstate.DiskCopy{Host: "a" + name}, Spec: raftstate.Spec{Hosts: []string{"a" + name, "b" + name, "c" + name}, Disks: []raftstate.DiskSpec{{SizeBytes: 512}}},
		}
		solo := a
		solo.Mode, solo.Replica = raftstate.Solo, raftstate.ProcessID{}
		here := map[string]Host{"c" + name: {}, "w": {}}
		for _, c := range []struct {
			facts Facts
			want  []string
		}{
			{Facts{Guest: a, Hosts: here, Voters: []string{"w"}}, []string{"guest", "start", name, "--host", "c" + name, "--host-off", "a" + name, "--host-off", "b" + name, "--accept-loss", "REASON"}},
			{Facts{Guest: solo, Hosts: map[string]Host{"a" + name: {Processes: []Process{{ProcessID: a.Primary}}}, "w": {}}, Voters: []string{"w"}}, []string{"guest", "hosts", name, "a" + name + ",NEW"}},
		} {
			advice := ""
			for _, r := range Evaluate(c.facts).Reasons {
				advice += r.Remedy + "\n"
			}
			_, command, found := strings.Cut(advice, "`pollux guest ")
			command, _, closed := strings.Cut(command, "`")
			if !found || !closed {
				t.Errorf("%q: nothing is advised: %s", name, advice)
				continue
			}
			shell := "sh"
			if strings.Contains(name, "\n") { // which is written in a way that sh may be too old for
				shell = "bash"
			}
			run := exec.Command(shell, "-c", `pollux() { printf '%s\0' "$@"; }; pollux guest `+command)
			run.Env = []string{"PATH=/nowhere"}
			run.Dir = t.TempDir()
			out, err := run.CombinedOutput()
			if got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"); err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%s runs %s as %q, %v; want %q", shell, command, got, err, c.want)
			}
		}
	}
}
