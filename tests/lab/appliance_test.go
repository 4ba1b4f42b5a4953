package lab

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/parts"
)

const (
	rootPassword  = "the root of it all"
	adminPassword = "text for the console"
	// applianceThink is the pause of a guest's clients between two requests.
	applianceThink = 3 * time.Second
	// emulatedKernel is what hosts need in this emulator (README.md). With a part of a core they take longer to find their disks than systemd waits.
	emulatedKernel = "nohz=off highres=off mitigations=off systemd.default_device_timeout_sec=900 systemd.default_timeout_start_sec=900"
)

// site is where three servers are installed. Its operator has a machine with ssh.
type site struct {
	*trial
	key string // his, for ssh
}

// newSite also returns the operator's public key and the package to install.
func newSite(ctx context.Context, t *testing.T) (s *site, public, deb string) {
	l := New(t, Options{Hosts: []HostOptions{}})
	s = &site{trial: &trial{T: t, l: l, began: time.Now()}, key: filepath.Join(l.Dir, "key")}
	s.here(ctx, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "operator", "-f", s.key)
	public = strings.TrimSpace(s.here(ctx, "cat", s.key+".pub"))
	polluxPath, err := Binary(ctx)
	s.must("the binary is built", err)
	return s, public, parts.File(t, parts.Release(t, "../..", polluxPath, "v1.2.0", ""), "*.deb")
}

// Three bare machines become a cluster with a protected guest, which outlives its host. The survivor then boots a UEFI guest.
// Nothing has a way to the internet.
//
//	a  starts from a CD, and a user types at its console
//	b  starts from a CD, with its answers on a stick; it has a NIC for guests
//	w  starts from a stick that has the answers in its image, with Secure Boot
//
// The CDs stay in their machines, which try them first.
func TestAppliance(t *testing.T) {
	needEmulation(t)
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Minute)
	defer cancel()
	s, public, deb := newSite(ctx, t)
	a := &server{trial: s.trial, name: "a", number: 1, cables: []Network{LAN, Replication}}
	b := &server{trial: s.trial, name: "b", number: 2, cables: []Network{LAN, LAN, Replication}}
	w := &server{trial: s.trial, name: "w", number: 3, cables: []Network{LAN}, secure: true}
	answers := func(m *server, more string) string {
		text := fmt.Sprintf("name = %q\ndisk = \"SYSTEM-%[1]s\"\nerase = true\ncard = %q\naddress = %q\nssh_keys = [%q]\nkernel_options = %q\n%s",
			m.name, m.mac(0), LAN.prefix(m.number), public, emulatedKernel+" console=ttyS0", more)
		s.must("the answers for "+m.name+":\n"+text, os.WriteFile(m.file("toml"), []byte(text), 0o644))
		return m.file("toml")
	}

	image := s.image(ctx, deb, "image.iso", "")
	spare := a.disk("virtio-blk-pci", "SPARE")
	a.disk("nvme,bootindex=2", "SYSTEM-a")
	a.attach(image, "ide-cd,bootindex=1", true)
	b.disk("virtio-blk-pci,bootindex=2", "SYSTEM-b")
	b.attach(image, "ide-cd,bootindex=1", true)
	s.here(ctx, "/sbin/mkfs.vfat", "-C", "-n", "ANSWERS", b.file("stick"), "4096")
	s.here(ctx, "mcopy", "-i", b.file("stick"), answers(b, fmt.Sprintf("role = \"host\"\nguest_card = %q\nreplication_card = %q\nreplication_address = %q\n",
		b.mac(1), b.mac(2), Replication.prefix(b.number))), "::answers.toml")
	b.attach(b.file("stick"), "usb-storage", false)
	w.disk("ide-hd,bootindex=2", "SYSTEM-w")
	w.attach(s.image(ctx, deb, "w.iso", answers(w, "role = \"witness\"\n")), "usb-storage,bootindex=1", false)

	s.began = time.Now()
	all := []*server{a, b, w}
	for _, m := range all {
		m.powerOn(ctx)
	}
	s.installByHand(ctx, a, public)
	w.eject() // from its next start on
	for _, m := range all {
		m.restarts(ctx)
		m.powerOn(ctx)
	}

	a.answers(ctx, "a login", "root")
	a.answers(ctx, "Password", rootPassword)
	a.answers(ctx, "Join token", "")
	a.answers(ctx, "Name of the second host", "")
	a.answers(ctx, "Name of the witness", "")
	a.answers(ctx, "first web console user", "")
	a.answers(ctx, "New password for admin", adminPassword)
	a.answers(ctx, "Retype password", adminPassword)
	t.Log(a.answers(ctx, "Write /etc/pollux/pollux.toml", ""))
	consoleText := a.reads(ctx, "root@a:~# ")
	s.must("a has founded the cluster:\n"+consoleText, nil)
	if !strings.Contains(consoleText, "Log in as admin") {
		t.Fatal("there is no first user")
	}
	s.relaxTimeouts(ctx, a)
	for _, m := range []*server{b, w} {
		m.reads(ctx, m.name+" login: ")
		s.insists(ctx, m, "true") // sshd may come after the console
		s.types(ctx, m, "pollux setup --yes --token-file -", tokensIn(consoleText)[m.name])
		s.relaxTimeouts(ctx, m)
	}
	s.types(ctx, a, `pollux guest create ehr --kernel builtin:ledger --memory 32M --cpus 1 --disk size=16M --net bridge=lan --hosts a,b --cmdline "ip=`+guestAddress()+`/24"`, "")
	s.insists(ctx, a, "pollux guest start ehr")
	s.insists(ctx, a, "pollux guest protect ehr")
	t.Logf("FROM THE FIRST POWER-ON TO PROTECTED: %.1f minutes", time.Since(s.began).Minutes())

	s.inspect(ctx, a, b, w)
	if used := s.here(ctx, "du", spare); !strings.HasPrefix(used, "0\t") {
		t.Errorf("a disk that was not selected was written to: %s", used)
	}
	clients := call(ctx, s.trial, guestAddress(), applianceThink)
	s.insists(ctx, a, "pollux guest protect ehr")
	if regexp.MustCompile(`"primary": ?"b"`).MatchString(s.types(ctx, a, "pollux guest status ehr -o json", "")) {
		a, b = b, a
	}
	a.powerCut()
	clients.answers(ctx)
	clients.verifyHistory(ctx)
	s.types(ctx, b, "pollux status", "")
	s.insists(ctx, b, "pollux guest stop ehr --force --yes")
	s.bootUEFIGuest(ctx, b)
}

// here runs a command on this machine.
func (s *site) here(ctx context.Context, argv ...string) string {
	s.Helper()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = "../.."
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.Fatalf("%s: %v\n%s", argv, err, out)
	}
	return string(out)
}

func (s *site) image(ctx context.Context, deb, name, answers string) string {
	s.Helper()
	file := filepath.Join(s.l.Dir, name)
	s.must("an image is made: "+s.here(ctx, "env", "ANSWERS="+answers, "packaging/appliance/image.sh", deb, file), nil)
	return file
}

// installByHand chooses encryption if the server has a TPM.
func (s *site) installByHand(ctx context.Context, m *server, key string) (recoveryKey string) {
	s.Helper()
	m.reads(ctx, "(ttyS1)")
	m.presses("0")
	m.answers(ctx, "Role (host or witness)", "")
	m.answers(ctx, "Member name", m.name)
	s.Log(m.answers(ctx, "Disk to install on", "nvme0n1"))
	m.answers(ctx, "Second disk", "")
	nicPrompt := m.answers(ctx, "NIC for management", "")
	s.Log(nicPrompt)
	second := regexp.MustCompile(`(\S+) +` + m.mac(1)).FindStringSubmatch(nicPrompt)
	if second == nil {
		s.Fatal("the second NIC is not shown")
	}
	m.answers(ctx, "or dhcp", LAN.prefix(m.number))
	m.answers(ctx, "Gateway", LAN.Address(routerAddress).String())
	m.answers(ctx, "DNS servers", "")
	m.answers(ctx, "Separate NIC for guests", "")
	m.answers(ctx, "NIC for the replication link", second[1])
	m.answers(ctx, "Replication address", Replication.prefix(m.number))
	m.answers(ctx, "NTP servers", "")
	m.answers(ctx, "Proxy for updates", "")
	m.answers(ctx, "Kernel options", emulatedKernel)
	m.answers(ctx, "SSH public key", key)
	if m.tpm {
		m.answers(ctx, "Encryption of", "tpm")
		recoveryKey = regexp.MustCompile(`[0-9-]{55}`).FindString(m.answers(ctx, "when you have saved it", ""))
		m.answers(ctx, "Type the recovery key", recoveryKey)
	} else {
		m.answers(ctx, "Encryption of", "")
	}
	m.answers(ctx, "Root password", rootPassword)
	m.answers(ctx, "Repeat the password", rootPassword)
	s.Log(m.answers(ctx, "to erase nvme0n1", "nvme0n1"))
	s.Log(m.answers(ctx, "Press Enter to restart", ""))
	return recoveryKey
}

func (s *site) sshCommand(ctx context.Context, m *server, command string) *exec.Cmd {
	return s.l.Client("operator").Command(ctx, "ssh", "-F", "none", "-i", s.key, "-o", "IdentitiesOnly=yes", "-o", "BatchMode=yes", "-o", "LogLevel=ERROR",
		"-o", "StrictHostKeyChecking=accept-new", "-o", "UserKnownHostsFile="+s.key+".known", "root@"+LAN.Address(m.number).String(), command)
}

func (s *site) ssh(ctx context.Context, m *server, command, stdin string) (string, error) {
	cmd := s.sshCommand(ctx, m, command)
	var out bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(stdin), &out, &out
	err := cmd.Run()
	s.Logf("%6.1f s  %s# %s\n%s", time.Since(s.began).Seconds(), m.name, command, &out)
	return out.String(), err
}

// types has the operator type a command that succeeds.
func (s *site) types(ctx context.Context, m *server, command, stdin string) string {
	s.Helper()
	out, err := s.ssh(ctx, m, command, stdin)
	if err != nil {
		s.Fatalf("on %s: %s: %v", m.name, command, err)
	}
	return out
}

// expect checks a command's outcome, and matches its output against a pattern.
func (s *site) expect(ctx context.Context, m *server, command, stdin string, succeeds bool, want string) {
	s.Helper()
	if out, err := s.ssh(ctx, m, command, stdin); (err == nil) != succeeds || !regexp.MustCompile(want).MatchString(out) {
		s.Errorf("%s: %v, want %q", command, err, want)
	}
}

// insists has the operator repeat a command until it succeeds. The other machines can be too busy to answer.
func (s *site) insists(ctx context.Context, m *server, command string) {
	s.Helper()
	s.until(ctx, m.name+"# "+command, 3*time.Second, func() (bool, error) {
		_, err := s.ssh(ctx, m, command, "")
		return err == nil, err
	})
}

// relaxTimeouts gives a daemon the timeouts that emulated machines need.
func (s *site) relaxTimeouts(ctx context.Context, m *server) {
	s.Helper()
	more := s.l.patientTimeouts()
	if m.name != "w" { // a host's file ends with [fencing]
		more = "watchdog_timeout = \"5m\"\n" + more
	}
	s.types(ctx, m, "cat >>"+ConfigFile+" && systemctl restart pollux", more)
	s.insists(ctx, m, "pollux status | grep ': healthy,'")
}

// inspect checks an installed machine against the manual.
func (s *site) inspect(ctx context.Context, a, b, w *server) {
	s.Helper()
	has := func(m *server, command string, want ...string) {
		s.Helper()
		out := s.types(ctx, m, command, "")
		for _, text := range want {
			if !strings.Contains(out, text) {
				s.Errorf("on %s: %s: %q is missing", m.name, command, text)
			}
		}
	}
	owner := map[string]string{}
	for _, m := range []*server{a, b, w} {
		own := s.types(ctx, m, "cat /etc/machine-id && cut -d' ' -f2 /etc/ssh/ssh_host_*.pub && findmnt -no UUID / && findmnt -no UUID /var/lib/pollux", "")
		for id := range strings.FieldsSeq(own) {
			if owner[id] != "" {
				s.Errorf("%s and %s share %s", owner[id], m.name, id)
			}
			owner[id] = m.name
		}
		has(m, "systemctl is-system-running --wait || systemctl --failed", "running\n")
		has(m, "systemctl is-active systemd-timesyncd apt-daily-upgrade.timer && test ! -e /usr/sbin/pollux-installer && grep -rh URIs: /etc/apt && efibootmgr",
			strings.Repeat("URIs: http://deb.debian.org/debian\nURIs: http://security.debian.org/debian-security\n", 2)+"B", "shimx64.efi")
		has(m, "xfs_info /var/lib/pollux", "reflink=1")
		listening := s.types(ctx, m, "ss -Hltunp", "")
		for line := range strings.Lines(listening) {
			if !regexp.MustCompile(`"(sshd|pollux|exe)"| 127\.`).MatchString(line) {
				s.Errorf("something else listens on %s: %s", m.name, line)
			}
		}
	}
	has(a, "pollux user list; cat /sys/class/net/br0/address "+ConfigFile, "admin", a.mac(0), `replication_address = "`+Replication.Address(a.number).String())
	has(b, "cat /sys/class/net/br0/address "+ConfigFile, b.mac(1), `replication_address = "`+Replication.Address(b.number).String())
	has(a, "pollux fence status", "/dev/watchdog")
	has(w, "od -An -tu1 -j4 /sys/firmware/efi/efivars/SecureBoot-*", "1")
}

// patientTimeouts are for the end of a configuration that `pollux setup` has written.
func (l *Lab) patientTimeouts() string {
	text := "\n[timeouts]\n"
	for key, d := range timeouts {
		text += fmt.Sprintf("%s = %q\n", key, 3*l.Long(d))
	}
	return text
}
