package layout

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// clusterLayers has every package of cluster, the lowest layer first. A folder holds one subject, and can span several layers.
var clusterLayers = []struct{ name, packages string }{
	{"alarm codes and receivers", `alarms alarms/alert operations/origin`},
	{"the replicated state", `raftstate raftstate/docstore raftstate/raftstatetest`},
	{"certificates", `pki pki/pkitest`},
	{"users and sessions", `auth auth/passwd auth/sessions`},
	{"host reports", `hostinfo`},
	{"the protocol between daemon and data plane", `ipc ipc/forkwire`},
	{"log sealing", `events/cosign`},
	{"the configuration", `config`},
	{"transport", `host/inventory net/addressbook net/gossip net/linkspeed net/rpc`},
	{"Raft", `consensus consensus/consensustest`},
	{"attribution of operations", `auth/sso auth/users events/eventqueue operations`},
	{"decisions without I/O", `availability availability/slareport backup/backupplan backup/restorepoint backup/retention backup/settings
		backup/snapshotplan drill events/review failover/switchover guests/labels health health/diagnosis
		health/readiness images incident incident/evidence maintenance maintenance/maintenanceplan
		membership/departure metrics/timeseries net/netmap operations/conflicts operations/tasks placement
		placement/eligibility placement/replicamove site`},
	{"the resources of this host", `backup/backupstore backup/backupstore/backupstoretest backup/snapshotstore drill/probes failover/netreplay
		failover/stonith host/disks host/diskusage host/memguard host/qga host/sensors host/supervisor
		host/supervisor/process host/supervisor/reconcile host/support host/taps images/imagestore site/rehearsal site/standby`},
	{"exchange with other members", `availability/observer backup/keyring events/history metrics/collector net/discovery net/pathmtu peers
		placement/quarantine`},
	{"operations on guests", `backup/backupjobs backup/catalog backup/diskjobs backup/exports drill/drillrunner failover/evacuation guests
		guests/consoles guests/cpumodel guests/dispatch guests/faultinject guests/guestagent guests/volumes
		images/library placement/admission site/sitesync`},
	{"membership", `membership membership/rotation`},
	{"the cluster view", `clusterview`},
	{"the placement scheduler", `placement/scheduler`},
	{"monitoring", `alarms/alarmrules health/monitor health/preflight health/selfcheck incident/blackbox`},
	{"the daemon", `daemon`},
}

// A package of the control plane imports only from its own layer and from lower ones.
func TestClusterLayers(t *testing.T) {
	layer, pkgs := map[string]int{}, list(t)
	for i, l := range clusterLayers {
		for name := range strings.FieldsSeq(l.packages) {
			if layer[module+"cluster/"+name] = i; pkgs[module+"cluster/"+name].Dir == "" {
				t.Errorf("cluster/%s does not exist", name)
			}
		}
	}
	for path, p := range pkgs {
		own, listed := layer[path]
		if in(path, "cluster") && !listed {
			t.Errorf("add %s to clusterLayers", path)
		}
		for _, other := range p.Imports {
			if listed && layer[other] > own {
				t.Errorf("%s (%s) imports %s, which is in a higher layer (%s)", path, clusterLayers[own].name, other, clusterLayers[layer[other]].name)
			}
		}
	}
}

func TestTheGuideListsEveryFolderOfTheCluster(t *testing.T) {
	page, err := os.ReadFile("../../cluster/README.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| folder of `cluster` |")
	table, _, _ = strings.Cut(table, "\n\n")
	var listed []string
	for _, row := range strings.Split(table, "\n")[2:] {
		listed = append(listed, strings.Split(strings.ReplaceAll(strings.TrimSpace(strings.Split(row, "|")[1]), "`", ""), ", ")...)
	}
	var folders []string
	for path := range list(t) {
		if name, is := strings.CutPrefix(path, module+"cluster/"); is {
			folders = append(folders, strings.Split(name, "/")[0])
		}
	}
	slices.Sort(listed)
	if folders = slices.Compact(slices.Sorted(slices.Values(folders))); !slices.Equal(listed, folders) {
		t.Errorf("cluster/README.md lists %v, and cluster has %v", listed, folders)
	}
}
