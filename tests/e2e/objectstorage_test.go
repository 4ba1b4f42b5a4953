package e2e

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pollux-ha/pollux/tests/parts"
	"github.com/pollux-ha/pollux/tests/parts/s3"
	"github.com/pollux-ha/pollux/tools/demo"
)

// attachS3 starts an S3 server, and restarts the hosts' daemons with its bucket as s3:vault.
func attachS3(t *testing.T, stage *demo.Stage, hosts ...string) s3.Server {
	l := large{Stage: stage, t: t}
	lo, err := netlink.LinkByName("lo")
	l.must(err)
	l.must(netlink.LinkSetUp(lo))
	server := s3.Start(t)
	for _, host := range hosts {
		l.attachBucket(l.Node(host), server)
	}
	return server
}

// attachBucket relays the server's address into the host's network namespace, and configures its daemon.
func (l *large) attachBucket(node *demo.Node, server s3.Server) {
	t, address := l.t, strings.TrimPrefix(server.Endpoint, "https://")
	relay, err := node.Listen(address)
	l.must(err)
	t.Cleanup(func() { relay.Close() })
	go func() {
		for {
			client, err := relay.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", address)
			if err != nil {
				client.Close()
				continue
			}
			go func() { _, _ = io.Copy(to, client); to.Close() }()
			go func() { _, _ = io.Copy(client, to); client.Close() }()
		}
	}()
	l.configure(node.Name, fmt.Sprintf("\n[s3.vault]\nendpoint = %q\nbucket = %q\ncredentials_file = %q\nca_file = %q\n",
		server.Endpoint, server.Bucket, server.CredentialsFile, server.CAFile))
	l.must(node.KillDaemon(t.Context()))
	l.must(node.Start())
	l.await("the daemon", func() bool {
		_, err := node.Command(t.Context(), "", "status")
		time.Sleep(100 * time.Millisecond)
		return err == nil
	})
	l.must(l.AwaitVoters(t.Context()))
}

// A running guest's encrypted backups in a bucket are checked and imported without the cluster, and give back a file.
func TestObjectStorage(t *testing.T) {
	parts.Need(t, "guestfish", "mke2fs")
	if s3.Install(t); !session(t) {
		return
	}
	l, dir := &large{Stage: newStageWith(t, demo.Options{NoGuest: true, Silence: 2 * time.Second}), t: t}, t.TempDir()
	attachS3(t, l.Stage, "a")
	host := l.Node("a")
	pollux := func(args ...string) string {
		t.Helper()
		out, err := host.Command(t.Context(), "", args...)
		l.must(err)
		return out
	}
	report, data := []byte(rand.Text()), filepath.Join(filepath.Dir(l.disk("a")), "disk1.raw")
	l.must(errors.Join(os.MkdirAll(filepath.Dir(data), 0o700), os.Mkdir(dir+"/tree", 0o700), os.WriteFile(dir+"/tree/report", report, 0o600)))
	l.must(exec.Command("mke2fs", "-qF", "-t", "ext4", "-d", dir+"/tree", data, "16M").Run())
	l.guest("create", "--hosts", "a", "--kernel", "builtin:ledger", "--memory", "32M", "--net", "bridge=lan", "--cmdline", "ip=10.77.0.10/24 quiet=1",
		"--disk", "size=16M", "--disk", "size=16M", "--start")
	l.connect()
	key := dir + "/recovery.key"
	pollux("encryption", "new-key", key)
	pollux("encryption", "enable", "--key-file", key, "--yes")
	pollux("backup", "plan", "set", largeGuest, "--to", "s3:vault/plan", "--when", "every 366d", "--lock", "1h")
	pollux("backup", "plan", "run", largeGuest)

	text, err := os.ReadFile(host.ConfigFile)
	l.must(err)
	l.must(os.WriteFile(dir+"/s3.toml", text[bytes.Index(text, []byte("[s3.vault]")):], 0o600))
	offline := []string{"--config", dir + "/s3.toml", "--key-file", key}
	image := regexp.MustCompile(`(?m)^(\S+-disk1\.1\.index\.age) .* intact$`).FindStringSubmatch(pollux(append([]string{"disk", "check", "s3:vault/plan"}, offline...)...))
	if image == nil {
		t.Fatal("disk check does not list the second disk as intact")
	}
	for _, args := range [][]string{{"check"}, {"info"}, {"import", dir + "/disk.raw"}} {
		pollux(slices.Concat([]string{"disk", args[0], "s3:vault/plan/" + image[1]}, args[1:], offline)...)
	}
	l.must(exec.Command("cmp", data, dir+"/disk.raw").Run())

	if _, err := os.Stat("/sys/module/kvm_pvm"); err == nil { // it can't run libguestfs's kernel
		hide, err := host.Run("mount.log", "/bin/mount", "--bind", "/dev/null", "/dev/kvm")
		l.must(err)
		<-hide.Done()
	}
	list, err := host.Client().RestorePoints(t.Context(), largeGuest)
	l.must(err)
	pollux("guest", "files", "copy", largeGuest, list.Points[0].ID, "/disk1/report", dir)
	if got, err := os.ReadFile(dir + "/report"); err != nil || !bytes.Equal(got, report) {
		t.Errorf("the file has %q: %v", got, err)
	}
}
