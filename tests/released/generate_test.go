package released

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
	"github.com/pollux-ha/pollux/tools/testbed"
)

var writeFixtures = flag.String("write-fixtures", "", "write testdata/fixtures/`VERSION`.tar.gz with bin/pollux")

// The ledger guest gets one key before each of these steps, and want/STEP.raw is its disk at that step.
var ledgerSteps = []string{"backup1", "backup2", "backup3", "snapshot", "suspend"}

func ledgerValue(step string) string { return "written before " + step }

const fixtureConfig = `name = "%[1]s"
state_dir = "/srv/pollux/%[1]s/state"
run_dir = "/srv/pollux/%[1]s/run"
cluster_address = "10.77.1.%[2]d:7700"
gossip_address = "10.77.1.%[2]d:7701"
api_address = "10.77.1.%[2]d:7702"
replication_address = "10.77.1.%[2]d"
bridges = { lan = "br0" }
firmware = { code = "/srv/pollux/code.fd", vars = "/srv/pollux/vars.fd" }
timeouts = { silence = "5s", stream_heartbeat = "500ms", propose = "10s", raft_heartbeat = "1s", raft_election = "1s", raft_lease = "1s" }
`

func TestWriteFixtures(t *testing.T) {
	const output = "/fixtures.tar.gz"
	if !isEmulated() {
		if *writeFixtures == "" {
			t.Skip("needs -write-fixtures: it runs once for each release")
		}
		libraries, err := artifacts.Libraries(t.Context(), "", ipc.DefaultSWTPM)
		noError(t, err)
		rerunEmulated(t, append(libraries, ipc.DefaultSWTPM), func(m *emulator.Machine) error {
			return m.Get(t.Context(), output, "testdata/fixtures/"+*writeFixtures+".tar.gz")
		})
		return
	}
	if !inNamespaces(t) {
		return
	}
	r := newFixtureRig(t, "")
	noError(t, os.Mkdir("want", 0o700), os.Mkdir("backups", 0o700), os.Mkdir("sites", 0o700))
	saveFile(t, "want/version", r.pollux(t, "a", "version"))
	writeStream(t, "stream")
	writeSealingFirmware(t)
	r.createClusters(t)
	r.runVault(t)
	r.runLedger(t)

	r.pollux(t, "a", "user add ada --role administrator --token-file ada.token")
	saveFile(t, "want/keys", r.pollux(t, "a", "events keys"))
	r.pollux(t, "a", "events export archive --for release")
	for _, guest := range []string{"ledger", "vault"} {
		saveFile(t, "want/"+guest+".json", r.pollux(t, "a", "guest status %s -o json", guest))
	}
	noError(t, r.net.Close())
	for _, name := range rigMachines {
		noError(t, os.RemoveAll(name+"/run"), os.Remove(name+"/daemon.log"))
	}
	pack(t, fixtureDir, output)
}

func saveFile(t *testing.T, path string, data []byte) {
	t.Helper()
	noError(t, os.WriteFile(path, data, 0o600))
}

func (r *fixtureRig) createClusters(t *testing.T) {
	for i, name := range rigMachines {
		config := fmt.Appendf(nil, fixtureConfig, name, i+1)
		if _, err := os.Stat(name + "/bulk"); err == nil {
			config = fmt.Appendf(config, namedStorageConfig, name)
		}
		saveFile(t, name+"/pollux.toml", config)
	}
	for _, name := range []string{"a", "s"} {
		r.pollux(t, name, "init --config %s/pollux.toml", name)
		extendCertificate(t, name, name+"/state/pki/ca.crt")
		extendCertificate(t, name, name+"/state/pki/host.crt")
		r.start(t, name)
		r.awaitCluster(t, name)
	}
	for name, role := range map[string]string{"b": "host", "w": "witness"} {
		saveFile(t, "../token", r.pollux(t, "a", "token %s --role %s", name, role))
		r.pollux(t, name, "join --config %s/pollux.toml --token-file ../token", name)
		extendCertificate(t, "a", name+"/state/pki/host.crt")
	}
	r.start(t, "b", "w")
	r.awaitCluster(t, "w", "a", "b")
	r.pollux(t, "s", "site accept north --directory %s/sites --quota 1G --token-file ../north.token", fixtureDir)
	r.pollux(t, "a", "site send south --address 10.77.1.4:7702 --token-file ../north.token")
}

// extendCertificate signs a certificate again, unchanged except that it expires in 2200.
func extendCertificate(t *testing.T, issuer, path string) {
	ca, err := tls.LoadX509KeyPair(issuer+"/state/pki/ca.crt", issuer+"/state/pki/ca.key")
	noError(t, err)
	block, _ := pem.Decode(read(t, path))
	cert, err := x509.ParseCertificate(block.Bytes)
	noError(t, err)
	cert.NotAfter = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)
	block.Bytes, err = x509.CreateCertificate(rand.Reader, cert, ca.Leaf, cert.PublicKey, ca.PrivateKey)
	noError(t, err)
	saveFile(t, path, pem.EncodeToMemory(block))
}

// runVault leaves a stopped guest that has sealed a secret in its TPM.
func (r *fixtureRig) runVault(t *testing.T) {
	r.pollux(t, "a", "guest create vault --hosts a,b --firmware uefi --tpm --memory 16M --cpu x86-64-v2 --start")
	r.await(t, "the secret to be sealed", func() bool {
		text, _ := os.ReadFile("a/state/guests/vault/console.log")
		return bytes.Contains(text, []byte("!\n"))
	})
	r.awaitGuest(t, "vault", "protected")
	r.pollux(t, "a", "guest stop vault --force --yes")
	r.awaitGuest(t, "vault", "stopped")
}

// runLedger leaves a suspended guest with backups, their copies at the other site, and a snapshot.
func (r *fixtureRig) runLedger(t *testing.T) {
	r.pollux(t, "a", "guest create ledger --hosts a,b --kernel builtin:ledger --memory 16M --cpu x86-64-v2 --disk 3M --net lan --cmdline ip=10.77.0.10/24 --start")
	r.pollux(t, "a", "guest tag ledger clinic")
	r.pollux(t, "a", "guest objective ledger 30m/month")
	r.awaitGuest(t, "ledger", "protected")
	_, err := r.machines["a"].Exec(t.Context(), "", testbed.Binary, "--socket", r.socket("a"),
		"backup", "plan", "set", "ledger", "--to", fixtureDir+"/backups", "--when", "every 366d", "--zone", "UTC")
	noError(t, err)
	// This counter is only in memory: it distinguishes a resumed guest from a rebooted one.
	r.redis(t, "LEDGER.BURN", "1")
	r.await(t, "the guest to count", func() bool { return r.redis(t, "LEDGER.COUNT").Number > 0 })
	r.redis(t, "LEDGER.BURN", "0")
	for i, step := range ledgerSteps {
		r.redis(t, "SET", step, ledgerValue(step))
		r.redis(t, "SET", "padding", strings.Repeat("x", 64<<10)) // fills a qcow2 cluster, so a restore needs every image of the chain
		saveFile(t, "want/"+step+".raw", read(t, "a/state/guests/ledger/disk0.raw"))
		switch step {
		case "snapshot":
			r.pollux(t, "a", "guest snapshot create ledger kept --memory")
		case "suspend":
			r.pollux(t, "a", "guest suspend ledger")
		default:
			r.backUpLedger(t, i+1)
		}
	}
	r.awaitGuest(t, "ledger", "suspended")
}

func (r *fixtureRig) backUpLedger(t *testing.T, number int) {
	r.pollux(t, "a", "backup plan run ledger")
	r.await(t, "the copy at the other site", func() bool {
		copies, _ := filepath.Glob(fmt.Sprintf("sites/north/ledger/*/ledger-disk0.%d.qcow2", number))
		return len(copies) > 0
	})
}
