// Package packages tests the packages of a release on machines that run systemd.
package packages

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tests/parts"
)

// release makes the packages of a version from bin/pollux, and returns their directory. With a key it is a repository.
func release(t *testing.T, version, key string) string {
	t.Helper()
	return parts.Release(t, root(t), "bin/pollux", version, key)
}

// newKey makes a key for gpg, which finds it by the environment.
func newKey(t *testing.T) string {
	t.Helper()
	home, err := os.MkdirTemp("", "gpg") // short: a socket's path has a limit
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = exec.Command("gpgconf", "--kill", "all").Run()
		os.RemoveAll(home)
	})
	t.Setenv("GNUPGHOME", home)
	const name = "test@example.org"
	output(t, exec.Command("gpg", "--batch", "--passphrase", "", "--quick-gen-key", name, "default", "default", "never"))
	return name
}

func file(t *testing.T, dir, pattern string) string {
	t.Helper()
	return parts.File(t, dir, pattern)
}

func TestPackages(t *testing.T) {
	parts.Need(t, "lintian", "rpmsign", "createrepo_c", "apt-ftparchive", "gpg", "mmdebstrap", "systemd-nspawn", "nsenter")
	if os.Getuid() != 0 {
		t.Skip("containers need root")
	}
	older, newer := release(t, "v1.2.0", ""), release(t, "v1.2.0-5-g0123456", newKey(t))
	t.Run("the same commit gives the same files", func(t *testing.T) {
		again := release(t, "v1.2.0", "")
		one, err := os.ReadFile(filepath.Join(older, "SHA256SUMS"))
		if err != nil {
			t.Fatal(err)
		}
		if two, err := os.ReadFile(filepath.Join(again, "SHA256SUMS")); err != nil || !bytes.Equal(one, two) {
			t.Errorf("%v\n%s\n%s", err, one, two)
		}
	})
	t.Run("lintian, rpm and the list of modules", func(t *testing.T) { lintPackages(t, newer) })
	t.Run("install, upgrade, remove, purge", func(t *testing.T) { life(t, file(t, older, "*.deb"), newer) })
}

func lintPackages(t *testing.T, dist string) {
	if out := output(t, exec.Command("lintian", "--allow-root", "--fail-on", "error,warning", file(t, dist, "*.deb"))); out != "" {
		t.Errorf("lintian: %s", out)
	}
	names := output(t, exec.Command("rpm", "-qp", "--list", file(t, dist, "*.rpm")))
	for _, name := range []string{"/usr/bin/pollux", "/usr/share/doc/pollux/verify.py", "/usr/lib/systemd/system/pollux.service", "/usr/lib/firewalld/services/pollux.xml", "/usr/share/man/man8/pollux-guest-start.8.gz", "/usr/share/doc/pollux/troubleshooting.md"} {
		if !strings.Contains(names, name+"\n") {
			t.Errorf("the rpm has no %s", name)
		}
	}
	b, err := os.ReadFile(file(t, dist, "*.cdx.json"))
	if err != nil {
		t.Fatal(err)
	}
	var list struct {
		Components []struct{ Name, Version, Purl string }
	}
	if err := json.Unmarshal(b, &list); err != nil {
		t.Fatal(err)
	}
	// The binary itself records what it was built from.
	list.Components = slices.DeleteFunc(list.Components, func(c struct{ Name, Version, Purl string }) bool { return strings.HasPrefix(c.Purl, "pkg:npm/") }) // of the pages
	made := output(t, exec.Command("go", "version", "-m", filepath.Join(root(t), "bin", "pollux")))
	for _, c := range list.Components {
		if c.Name != "stdlib" && !strings.Contains(made, "\tdep\t"+c.Name+"\t"+c.Version+"\t") {
			t.Errorf("%s %s is listed, but not in the binary", c.Name, c.Version)
		}
	}
	if n := strings.Count(made, "\tdep\t"); n != len(list.Components)-1 {
		t.Errorf("%d modules are in the binary, and %d are listed", n, len(list.Components)-1)
	}
}

const configuration = `name = "a"
cluster_address = "127.0.0.1:7700"
gossip_address = "127.0.0.1:7701"
replication_address = "127.0.0.1"
`

// guest is a process that looks like one that holds a guest, in the control group of the daemon. A real one needs KVM.
const guest = `$0 = "/usr/bin/pollux dataplane --config /run/pollux/guests/ehr-0123456789abcdef.json"; sleep 10000;`

// life takes a machine from a package through an upgrade from a repository to the end.
func life(t *testing.T, older, repository string) {
	m := boot(t, debian(t))
	put := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(m.tree, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	output(t, exec.Command("cp", older, filepath.Join(m.tree, "root", "older.deb")))
	output(t, exec.Command("cp", "-r", repository, filepath.Join(m.tree, "srv", "pollux")))
	apt := []string{"apt-get", "-o", "Dir::Etc::SourceParts=-", "-o", "Dir::Etc::SourceList=/etc/apt/pollux.list", "-y"}
	wantContains := func(what, text string, wantTexts ...string) {
		t.Helper()
		for _, w := range wantTexts {
			if !strings.Contains(text, w) {
				t.Errorf("%s does not contain %q:\n%s", what, w, text)
			}
		}
	}
	daemon := func() string { return m.run(t, "systemctl", "show", "-P", "MainPID", "pollux") }

	wantContains("the installation", m.run(t, "dpkg", "-i", "/root/older.deb"), "next, run `pollux setup`")
	if m.has("systemctl", "is-active", "pollux") || m.has("systemctl", "is-enabled", "pollux") {
		t.Error("a machine that was not configured has a daemon")
	}
	// A guest may have up to 24 hours to shut down with its host.
	wantContains("systemd", m.run(t, "systemctl", "show", "-P", "JobTimeoutUSec", "poweroff.target"), "1d 1h")
	wantContains("systemd", m.run(t, "systemctl", "show", "-P", "JobTimeoutUSec", "reboot.target"), "1d 1h")
	put("etc/pollux/pollux.toml", configuration)
	wantContains("setup", m.run(t, "pollux", "setup", "--yes", "--check=false", "--admit", "b=host"), "pollux setup") // on the next machine
	if !m.has("systemctl", "is-active", "pollux") || !m.has("systemctl", "is-enabled", "pollux") {
		t.Error("setup has not started the daemon")
	}
	wait(t, "the cluster has a majority", func() bool {
		out, _ := m.command("pollux", "status").Output()
		return strings.Contains(string(out), "healthy")
	})
	put("root/guest.pl", guest)
	m.run(t, "sh", "-c", `setsid perl /root/guest.pl </dev/null >/dev/null 2>&1 & echo $! >/root/guest
		for g in /sys/fs/cgroup/systemd /sys/fs/cgroup; do g=$g/system.slice/pollux.service/cgroup.procs; [ ! -e $g ] || echo $! >$g; done`)
	guestRuns := func(when string) {
		t.Helper()
		if !m.has("sh", "-c", "kill -0 $(cat /root/guest)") {
			t.Fatalf("the guest's process does not survive %s", when)
		}
	}

	put("etc/apt/pollux.list", "deb [signed-by=/srv/pollux/pollux.asc] file:/srv/pollux ./\n")
	m.run(t, append(apt, "update")...)
	before := daemon()
	wantContains("the upgrade", m.run(t, append(apt, "install", "pollux")...), "restarting the daemon", "previous version on this machine: ehr.")
	if after := daemon(); after == before || strings.TrimSpace(after) == "0" {
		t.Errorf("the upgrade leaves the daemon at process %s", after)
	}
	if !m.has("systemctl", "is-enabled", "pollux") {
		t.Error("after an upgrade the daemon does not start with the machine")
	}
	guestRuns("an upgrade")

	// rpm calls the same scripts: those of the new package with 2, and then those of the old one with 1.
	before = daemon()
	wantContains("an upgrade by rpm", m.run(t, "/var/lib/dpkg/info/pollux.postinst", "2"), "restarting the daemon")
	restarted := daemon()
	m.run(t, "/var/lib/dpkg/info/pollux.prerm", "1")
	m.run(t, "/var/lib/dpkg/info/pollux.postrm", "1")
	if after := daemon(); restarted == before || after != restarted || !m.has("systemctl", "is-enabled", "pollux") {
		t.Errorf("an upgrade by rpm takes the daemon from process %s to %s and %s", before, restarted, after)
	}

	// If the machine's policy forbids restarts, the old binary keeps running, and needrestart does not restart it
	// either.
	put("usr/sbin/policy-rc.d", "#!/bin/sh\nexit 101\n")
	before = daemon()
	m.run(t, append(apt, "install", "--reinstall", "pollux")...)
	wantContains("needrestart", m.run(t, "needrestart", "-r", "a"), "deferred", "pollux.service")
	if daemon() != before {
		t.Error("the daemon was restarted against the machine's policy")
	}
	m.run(t, "rm", "/usr/sbin/policy-rc.d")

	wantContains("the removal", m.run(t, "apt-get", "remove", "-y", "pollux"), "keep running without a daemon: ehr.", "/var/lib/pollux stays")
	if m.has("systemctl", "is-active", "pollux") {
		t.Error("the daemon runs after the removal")
	}
	guestRuns("the removal")
	wantContains("a purge beside a guest", m.fails(t, "apt-get", "purge", "-y", "pollux"), "not purged: guests or replicas still have processes on this machine: ehr.")
	guestRuns("a purge")
	m.run(t, "test", "-e", "/etc/pollux/pollux.toml")
	m.run(t, "sh", "-c", "kill $(cat /root/guest)")
	wait(t, "the guest has ended", func() bool { return !m.has("sh", "-c", "kill -0 $(cat /root/guest)") })
	m.run(t, "apt-get", "purge", "-y", "pollux")
	m.run(t, "test", "!", "-e", "/etc/pollux/pollux.toml")
	m.run(t, "test", "-e", "/var/lib/pollux/pki/ca.key")
}
