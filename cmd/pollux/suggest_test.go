package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// Words from virsh, qm, govc and everyday use lead to the command or flag that does the job.
func TestSuggestions(t *testing.T) {
	for want, lines := range map[string]string{
		"pollux alarm acknowledge":     "ack 3f9a; alarm silence 3f9a",
		"pollux alarm list":            "alarms; alarm show",
		"pollux alert add email":       "smtp",
		"pollux alert list":            "alerts",
		"pollux alert remove":          "alert delete night",
		"pollux backup list":           "backups; backup status; backup plan list; backup plan ls",
		"pollux backup plan remove":    "backup plan delete ehr",
		"pollux backup plan run":       "backup run ehr; backup now ehr",
		"pollux backup plan set":       "backup plan create ehr; backup plan add ehr; retention; backup schedule",
		"pollux backup stop":           "backup cancel ehr",
		"pollux cert list":             "certificates",
		"pollux disk check":            "backup verify",
		"pollux events":                "logs; history; guest events",
		"pollux guest backup":          "vzdump 100",
		"pollux guest cdrom":           "change-media ehr; guest eject ehr; guest iso",
		"pollux guest clone":           "vm.clone; guest template ehr",
		"pollux guest create":          "vm.create; vm create ehr; guest define x",
		"pollux guest delete":          "undefine ehr; vm.destroy ehr",
		"pollux guest keys":            "sendkey ehr; guest send-key ehr",
		"pollux guest list":            "guests; vms; vm ls",
		"pollux guest screen":          "guest vnc ehr",
		"pollux guest set":             "guest edit ehr; setvcpus ehr 4; attach-disk ehr; detach-disk ehr; help grow a disk",
		"pollux guest show":            "show ehr; guest info ehr",
		"pollux guest snapshot create": "snapshot-create-as ehr; snapshot.create; snapshot create ehr",
		"pollux guest snapshot delete": "delsnapshot ehr; snapshot.remove",
		"pollux guest snapshot list":   "listsnapshot ehr; snapshot-list ehr",
		"pollux guest snapshot revert": "snapshot-revert ehr; guest snapshot rollback ehr; guest snapshot restore ehr",
		"pollux guest start":           "guest boot ehr; poweron ehr; guest power-on ehr; strat ehr; guest strat ehr --yes; guest strat --help; help guest strat",
		"pollux guest status":          "guest config ehr; domstate ehr",
		"pollux guest stop":            "guest poweroff ehr; guest power-off ehr; guest halt ehr",
		"pollux guest suspend":         "hibernate ehr; guest save ehr; pause ehr",
		"pollux guest switchover":      "vm.migrate ehr; vm migrate ehr",
		"pollux host list":             "hosts; members; node list; member list",
		"pollux host maintenance on":   "host drain b; evacuate b; host.maintenance.enter b",
		"pollux host show":             "host status b; member show b",
		"pollux member remove":         "host remove b; delnode b",
		"pollux member reset":          "quarantine",
		"pollux recover":               "help lost quorum",
		"pollux status":                "health; cluster status; stat",
		"pollux token":                 "host add c; member add c; addnode c",
		"pollux user list":             "users",
		"pollux user password":         "user passwd ada",
		"pollux user totp":             "user 2fa ada",
		"pollux completion bash":       "completion bsh",
		"pollux why":                   "guest why ehr",
		"pollux host maintenance":      "maintenance",
		"pollux site takeover":         "site failover north",
		"pollux guest move-disk":       "move-disk ehr",
		"pollux upgrade plan":          "update",
		"--apart":                      "guest create g --anti-affinity h",
		"--cdrom":                      "guest create g --iso x",
		"--disk":                       "guest create g --scsi0 x",
		"--force":                      "guest stop g --hard",
		"--keep":                       "backup plan set g --retention 7",
		"--memory":                     "guest snapshot create g s --vmstate; guest create g -memory 1G",
		"--net":                        "guest create g --net0 x; guest create g --nic x",
		"--note":                       "guest snapshot create g s --description x",
		"--os":                         "guest create g --os-variant x; guest create g --ostype win11",
		"--output":                     "status --yaml; guest list --output-format json",
		"--rate":                       "site send s --bandwidth 1",
		"--when":                       "backup plan set g --schedule daily",
	} {
		for line := range strings.SplitSeq(lines, "; ") {
			out, code := typeArgs(t, strings.Fields(line)...)
			if code != exitUsage || !regexp.MustCompile("did you mean `"+want+"( [^a-z]|`)").MatchString(out) {
				t.Errorf("%s: exit code %d, want %s in:\n%s", line, code, want, out)
			}
		}
	}
}

// A word that fits several commands lists the one that is wanted, though not always first.
func TestAmbiguousSuggestions(t *testing.T) {
	for line, want := range map[string]string{
		"backup create ehr": "guest backup", "guest resize ehr": "guest set", "log": "events", "guest run ehr": "guest start", "cluster": "status", "guest failover ehr": "guest switchover",
	} {
		if out, code := typeArgs(t, strings.Fields(line)...); code != exitUsage || !strings.Contains(out, "\n  pollux "+want+"  ") {
			t.Errorf("%s: exit code %d, want %s in:\n%s", line, code, want, out)
		}
	}
}

func TestSuggestionsComeFromTheHelp(t *testing.T) {
	tree, run := helpTree(t), func(*cobra.Command, []string) {}
	added := &cobra.Command{Use: "tidy", Short: "Defragment disks", Run: run}
	tree.AddCommand(added, &cobra.Command{Use: "defragmentations", Short: "Defragment disks", Run: run, Hidden: true})
	if got := suggestCommands(tree, "defragmenting", nil); len(got) != 1 || got[0] != added {
		t.Errorf("got %d commands, want only tidy", len(got))
	}
}

func TestOddWordsGetNoSuggestion(t *testing.T) {
	for _, word := range []string{"xyzzy", "\xff\x1b", "日本語", "123", strings.Repeat("x", 1<<18), strings.Repeat("zq ", 1<<16)} {
		for _, line := range [][]string{{word}, {"guest", word, word}, {"help", word}, {"guest", "create", "--" + word}} {
			if out, code := typeArgs(t, line...); code != exitUsage || strings.Contains(out, "did you mean") {
				t.Errorf("%.20q: exit code %d: %.200q", line, code, out)
			}
		}
	}
}
