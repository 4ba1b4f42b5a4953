package installplan

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

var server = Machine{
	Disks: []Disk{
		{Name: "sda", Serial: "RAID7", WWN: "0x6001", Bytes: 480e9},
		{Name: "sdb", Serial: "RAID7", WWN: "0x6002", Bytes: 4e12, Holds: "xfs records"},
		{Name: "sdc", Serial: "STICK", Bytes: 64e9, Taken: "contains the installer"},
		{Name: "sdd", Serial: "CARD", Bytes: 8e9},
		{Name: "nvme0n1", Serial: "S5XNNA0T123456", Bytes: 960e9},
	},
	NICs:    []NIC{{Name: "eno1", MAC: "3c:ec:ef:00:00:01"}, {Name: "eno2", MAC: "3c:ec:ef:00:00:02", Link: true}, {Name: "ens1f0", MAC: "3c:ec:ef:00:00:03"}},
	Cmdline: "BOOT_IMAGE=/boot/vmlinuz boot=medium systemd.unit=pollux-installer.service console=tty0 console=ttyS1,115200\n",
}

var someone = Identity{"11111111-1111-4111-8111-111111111111", "abcdef01-2222-4222-8222-222222222222", "33333333-3333-4333-8333-333333333333", "44444444-4444-4444-8444-444444444444", "55555555-5555-4555-8555-555555555555", "66666666-6666-4666-8666-666666666666"}

const (
	publicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA ada"
	least     = "role = 'host'\nname = 'a'\ndisk = '0x6001'\nerase = true\ncard = 'eno1'\naddress = '10.0.0.5/24'\nssh_keys = ['" + publicKey + "']\n"
)

// with is the least file with other lines. A key alone takes its line out.
func with(lines ...string) []byte {
	text := least
	for _, line := range lines {
		key, _, valued := strings.Cut(line, " ")
		if text = regexp.MustCompile("(?m)^"+key+" .*\n").ReplaceAllString(text, ""); valued {
			text += line + "\n"
		}
	}
	return []byte(text)
}

func planned(t *testing.T, file []byte) (p *Plan, files map[string]string) {
	t.Helper()
	a, err := Read(file, server)
	if err == nil {
		p, err = New(a, server, someone)
	}
	if err != nil {
		t.Fatalf("%v\n%s", err, file)
	}
	files = map[string]string{}
	for _, s := range p.Steps {
		if s.File != nil {
			files[s.File.Path] = s.File.Text
		}
	}
	return p, files
}

func TestWrongAnswersAreRefused(t *testing.T) {
	for lines, want := range map[string]string{
		"role = 'master'":              "use host or witness",
		"name":                         "name: a value is required",
		"name = 'a.hospital.example'":  "without the domain",
		"name = 'localhost'":           "is not a valid member name",
		"name = 7":                     "double quotes",
		"name = a":                     "line 7",
		"hostname = 'a'":               `unknown key "hostname"`,
		"password = 'in plain sight'":  `unknown key "password"`,
		"disk":                         "disk: a value is required",
		"disk = '/dev/'":               "\" not found",
		"disk = 'OF-ANOTHER-MACHINE'":  "\" not found",
		"disk = 'RAID7'":               "both sda and sdb",
		"disk = 'STICK'":               "sdc contains the installer",
		"disk = 'CARD'":                "smaller than 16 GB",
		"disk = '/dev/sda'":            "serial number or WWN",
		"mirror_disk = '0x6001'":       "already the first disk",
		"mirror_disk = 'sdb'":          "mirror_disk: sdb is not a stable",
		"mirror_disk = 'STICK'":        "sdc contains the installer",
		"card = 'eno1 eno1'":           "listed twice",
		"card = ['eno1', 'eth0']":      `"eth0" not found`,
		"card = ','":                   "not a valid NIC",
		"bond_mode = '802.3ad'":        "has no effect",
		"erase":                        "erase = true",
		"erase = false":                "erase = true",
		"erase = 'no'":                 "erase = true",
		"card = 'eth0'":                "NIC \"",
		"address = '10.0.0.5'":         "with prefix length",
		"address = '10.0.0.5/32'":      "with prefix length",
		"address = '10.0.0.0/24'":      "not a valid host address",
		"address = '10.0.0.255/24'":    "not a valid host address",
		"address = '127.0.0.2/8'":      "not a valid host address",
		"gateway = '10.0.1.1'":         "subnet 10.0.0.0/24",
		"gateway = '10.0.0.5'":         "not another address in",
		"gateway = 'fe80::1'":          "not another address in",
		"dns = ['10.0.0.2', 'ns1']":    `"ns1" is not a valid IP address`,
		"time_servers = 'ntp=x'":       "is not a valid server name or address",
		"proxy = 'proxy:3128'":         "expected a proxy URL",
		`proxy = 'http://p/";x "'`:     "expected a proxy URL",
		"proxy = 'http://u:secret@p'":  "would be displayed",
		"kernel_options = 'a $(halt)'": "not a valid kernel option",
		"ssh_keys = 'secret'":          "must be one line",
		"ssh_keys":                     "login would be impossible",
		"password_hash = 'secret'":     "openssl passwd",
		"encryption = 'yes'":           "use tpm or none",
		"encryption = 'tpm'":           "no TPM 2.0",
		"recovery_key = 'secret'":      "has no effect",

		"encryption = 'tpm'|recovery_key = 'secret'":                    "32 to 256 characters",
		"card = 'eno1 eno2'|bond_mode = 'balance-rr'":                   "use active-backup",
		"card = 'eno1 eno2'|guest_card = 'ens1f0 eno2'":                 "eno2 is already in use",
		"guest_card = '3C-EC-EF-00-00-01'":                              "eno1 is already in use",
		"guest_card = 'eno2'|replication_card = 'eno2'":                 "eno2 is already in use",
		"replication_card = 'eno2'":                                     "replication_address: a value is required",
		"replication_address = '10.77.2.1/24'":                          "no effect",
		"replication_card = 'eno2'|replication_address = '10.0.0.6/24'": "its own subnet",
		"address = 'dhcp'|gateway = '10.0.0.1'":                         "gateway: has no effect",
		"role = 'witness'|guest_card = 'eno2'":                          "guest_card: has no effect",
		"dns = '" + strings.Repeat("1.1.1.1 ", 2000) + "'":              "is limited to 8192",
		"dns = '" + strings.Repeat(" ", MaxFileBytes) + "'":             "is limited to 65536",
	} {
		if _, err := Read(with(strings.Split(lines, "|")...), server); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%.80s: %v, want %q", lines, err, want)
		}
	}
}

func TestWhatIsShownOfADiskNamesIt(t *testing.T) {
	for _, d := range server.Disks {
		if found, _ := server.disk(d.ID(server.Disks)); d.Unfit() == "" && found != d {
			t.Errorf("%s is not found by %q", d.Name, d.ID(server.Disks))
		}
	}
}

// A new virtual machine's disk has no serial number.
func TestTheOnlyDiskGoesByItsNameWhileItIsEmpty(t *testing.T) {
	m := Machine{NICs: server.NICs, Disks: []Disk{{Name: "vda", Bytes: 20e9}, server.Disks[2]}}
	if _, err := Read(with("disk = 'vda'"), m); err != nil {
		t.Error(err)
	}
	m.Disks[0].Holds = "partitions"
	if _, err := Read(with("disk = 'vda'"), m); err == nil {
		t.Error("a stick that is left in another machine would erase it")
	}
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	want, _ := Read([]byte(least), server)
	windows := strings.ReplaceAll(least, "\n", "\r\n")
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	for _, file := range []string{windows, "\ufeff" + windows, wide, strings.TrimSpace(least)} {
		if a, err := Read([]byte(file), server); err != nil || !maps.Equal(a, want) {
			t.Errorf("%.20q: %v %v", file, a, err)
		}
	}
}

func TestOnlyTheNamedDiskIsWrittenTo(t *testing.T) {
	for disk, want := range map[string][]string{
		"0X6002":         {"/dev/sdb", "/dev/sdb1", "/dev/sdb2", "/dev/sdb3"},
		"s5xnna0t123456": {"/dev/nvme0n1", "/dev/nvme0n1p1", "/dev/nvme0n1p2", "/dev/nvme0n1p3"},
	} {
		p, _ := planned(t, with("disk = '"+disk+"'"))
		var named []string
		for _, s := range p.Steps {
			named = append(named, slices.DeleteFunc(slices.Concat(s.Command, s.Else), func(w string) bool { return !strings.HasPrefix(w, "/dev/") })...)
		}
		if slices.Sort(named); !slices.Equal(slices.Compact(named), want) {
			t.Errorf("%s: %v", disk, named)
		}
	}
}

func TestTheSystemLeavesSpaceForGuests(t *testing.T) {
	for bytes, want := range map[int64]string{minDiskBytes: "size=7GiB", 120e9: "size=13GiB", 4e12: "size=32GiB"} {
		if got := partitions(bytes); !strings.Contains(got, want) {
			t.Errorf("%d: %s", bytes, got)
		}
	}
}

func TestFiles(t *testing.T) {
	const net = "/etc/systemd/network/"
	hash := "$6$salt$" + strings.Repeat("x", 86)
	for lines, want := range map[string]map[string]string{ // "": there is no such file
		"gateway = '10.0.0.1'|dns = '10.0.0.2, 10.0.0.3'|kernel_options = 'nomodeset'": {
			net + "20-br0.netdev":                "MACAddress=3c:ec:ef:00:00:01\n",
			net + "20-br0-port.network":          "PermanentMACAddress=3c:ec:ef:00:00:01\n\n[Network]\nBridge=br0\n",
			net + "20-br0.network":               "DNS=10.0.0.2\nDNS=10.0.0.3\nGateway=10.0.0.1\nAddress=10.0.0.5/24\n",
			net + "10-main.network":              "",
			net + "30-replication.network":       "",
			proxyFile:                            "",
			"/etc/machine-id":                    "11111111111141118111111111111111\n",
			"/etc/fstab":                         "UUID=ABCD-EF01 /boot/efi",
			"/etc/default/grub.d/pollux.cfg":     `LINUX="console=tty0 console=ttyS1,115200 nomodeset"`,
			"/etc/ssh/sshd_config.d/pollux.conf": "PasswordAuthentication no",
			"/root/.ssh/authorized_keys":         publicKey + "\n",
			roleFile:                             "host\n",
		},
		"guest_card = 'eno2'|replication_card = 'ens1f0'|replication_address = '10.77.2.0/31'": {
			net + "10-main.network":        "00:01\n\n[Network]\nAddress=10.0.0.5/24\n",
			net + "20-br0.network":         "[Network]\nLinkLocalAddressing=no\nIPv6AcceptRA=no\n\n",
			net + "20-br0-port.network":    "00:02\n",
			net + "30-replication.network": "00:03\n\n[Network]\nAddress=10.77.2.0/31\nConfigureWithoutCarrier=yes\n",
		},
		"role = 'witness'|address = 'DHCP'|time_servers = ['ntp1', 'ntp2']|proxy = 'http://proxy:3128'|ssh_keys|password_hash = '" + hash + "'": {
			net + "10-main.network":                     "DHCP=ipv4\n\n[DHCPv4]\nClientIdentifier=mac\nUseNTP=no\n",
			net + "20-br0.netdev":                       "",
			"/etc/systemd/timesyncd.conf.d/pollux.conf": "NTP=ntp1 ntp2\n",
			proxyFile:                            `Acquire::http::Proxy "http://proxy:3128";`,
			"/etc/ssh/sshd_config.d/pollux.conf": "PermitRootLogin yes",
			"/root/.ssh/authorized_keys":         "",
			roleFile:                             "witness\n",
		},
		"card = ['eno2', 'eno1']": {
			net + "05-bond0.netdev":        "MACAddress=3c:ec:ef:00:00:02\n\n[Bond]\nMode=active-backup\nMIIMonitorSec=100ms\n",
			net + "05-bond0-port0.network": "00:02\n\n[Network]\nBond=bond0\n",
			net + "05-bond0-port1.network": "00:01\n\n[Network]\nBond=bond0\n",
			net + "20-br0.netdev":          "MACAddress=3c:ec:ef:00:00:02\n",
			net + "20-br0-port.network":    "Name=bond0\n\n[Network]\nBridge=br0\n",
		},
		"guest_card = 'eno2, ens1f0'|bond_mode = '802.3ad'": {
			net + "05-bond0.netdev":     "",
			net + "05-bond1.netdev":     "Mode=802.3ad\n",
			net + "20-br0-port.network": "Name=bond1\n",
		},
		"role = 'witness'|card = 'eno1 eno2'":            {net + "10-main.network": "Name=bond0\n\n[Network]\nAddress=10.0.0.5/24\n"},
		"address = '2001:db8::5/64'|gateway = 'fe80::1'": {net + "20-br0.network": "Gateway=fe80::1\nAddress=2001:db8::5/64\n"},
	} {
		_, files := planned(t, with(strings.Split(lines, "|")...))
		for path, text := range want {
			if got, there := files[path]; there != (text != "") || !strings.Contains(got, text) {
				t.Errorf("%s: %s is %q, want %q", lines, path, got, text)
			}
		}
	}
}

// The manual's example is a file that is taken, and its table has every key.
func TestTheManual(t *testing.T) {
	page, err := os.ReadFile("../../../docs/appliance.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile(`(?m)^    role = .*\n(    .*\n)+`).FindString(string(page))
	planned(t, []byte(strings.Replace(example, "ssh-ed25519 … ada", publicKey, 1)))
	for _, q := range append(slices.Clone(Questions), Question{Key: PasswordHash}, Question{Key: RecoveryKey}, Question{Key: erase}) {
		if !strings.Contains(string(page), "| `"+string(q.Key)+"` |") {
			t.Errorf("%s is not explained", q.Key)
		}
	}
}
