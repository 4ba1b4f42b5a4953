package catalog

import (
	"os"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/consensus/consensustest"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/fsproxy"
)

// A backup plan asks the list whether its new backup is good.
func TestSuspectBackupIsListedBeforeItsVerification(t *testing.T) {
	dir, err := os.MkdirTemp("/var/tmp", "pollux-suspect") // where hosts let people write
	must(t, err)
	defer os.RemoveAll(dir)
	c := newCatalog(t)
	consensustest.Guest(t, c.deps.Node, "g", raftstate.Spec{Hosts: []string{"a"}, Kernel: "k", MemoryBytes: 4096, CPUs: 1})
	a, _ := c.deps.Node.Guest("g")
	root, err := fsproxy.OpenLocal(dir)
	must(t, err)
	set, err := backupstore.Begin(root, []string{"g-disk0"})
	must(t, err)
	must(t, set.Describe(backupstore.Description{UUID: c.Owner(a).UUID, Suspect: "disk0.raw"}), set.Resize(0, 512))
	_, err = set.Finish(0)
	must(t, err, set.Close())
	c.Publish(t.Context(), "g", dir)
	if all := c.List("g"); len(all) != 1 || all[0].Status != restorepoint.Damaged || !all[0].Suspect() {
		t.Errorf("listed: %+v", all)
	}
}
