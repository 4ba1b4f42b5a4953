package installplan

import (
	"fmt"
	"slices"
	"strings"
)

// File is a file to write to the installed system.
type File struct {
	Path   string
	Text   string
	Secret bool // readable only by root
}

const (
	// bridge is the guests' bridge.
	bridge    = "br0"
	proxyFile = "/etc/apt/apt.conf.d/50proxy"
	// notRequired ends the .network file of an interface that the boot does not wait for.
	notRequired = "\n[Link]\nRequiredForOnline=no\n"
)

// files returns the machine-specific files. The common ones are in packaging/appliance/system.
func files(a Answers, m Machine, id Identity) []File {
	efiMount := fmt.Sprintf("UUID=%s-%s /boot/efi vfat umask=0077,nofail 0 2\n", id.efi()[:4], id.efi()[4:])
	if a.mirrored() { // pollux-mirror mounts each disk's EFI partition to update it
		efiMount = ""
	}
	all := []File{
		{Path: "/etc/machine-id", Text: strings.ReplaceAll(id.Machine, "-", "") + "\n"},
		{Path: "/etc/hostname", Text: a[Name] + "\n"},
		{Path: "/etc/hosts", Text: "127.0.0.1 localhost\n::1 localhost\n127.0.1.1 " + a[Name] + "\n"},
		// By UUID: an earlier installation on another disk has the same labels.
		{Path: "/etc/fstab", Text: "UUID=" + id.System + " / ext4 errors=remount-ro 0 1\n" + efiMount + stateMount(a, id)},
		{Path: "/etc/default/grub.d/pollux.cfg", Text: fmt.Sprintf("GRUB_TIMEOUT=2\nGRUB_CMDLINE_LINUX=\"%s\"\n", kernelOptions(a, m))},
	}
	if a.Encrypted() {
		all = append(all, File{Path: "/etc/crypttab", Text: fmt.Sprintf("%s UUID=%s none luks,nofail,%s\n", Volume, id.LUKS, unlockOptions)})
	}
	if servers := splitList(a[TimeServers]); len(servers) > 0 {
		all = append(all, File{Path: "/etc/systemd/timesyncd.conf.d/pollux.conf", Text: "[Time]\nNTP=" + strings.Join(servers, " ") + "\n"})
	}
	if a[Proxy] != "" {
		all = append(all, File{Path: proxyFile, Text: fmt.Sprintf("Acquire::http::Proxy \"%s\";\n", a[Proxy])})
	}
	login := "PermitRootLogin yes\n" // tokens are too long to type, and few consoles support pasting
	if a[SSHKeys] != "" {
		login = "PermitRootLogin prohibit-password\nPasswordAuthentication no\n"
		all = append(all, File{Path: "/root/.ssh/authorized_keys", Text: a[SSHKeys] + "\n", Secret: true})
	}
	all = append(all, File{Path: "/etc/ssh/sshd_config.d/pollux.conf", Text: login})
	return append(all, network(a, m)...)
}

func kernelOptions(a Answers, m Machine) string {
	var all []string
	for w := range strings.FieldsSeq(m.Cmdline) {
		if strings.HasPrefix(w, "console=") && kernelOption.MatchString(w) {
			all = append(all, w)
		}
	}
	return strings.Join(append(all, strings.Fields(a[KernelOptions])...), " ")
}

// network returns the systemd-networkd files. They match NICs by MAC address, because names change when a NIC is added.
func network(a Answers, m Machine) []File {
	main, guests, replication := uplinkOf(MainNIC, a, m), uplinkOf(GuestNIC, a, m), uplinkOf(ReplicationNIC, a, m)
	all := slices.Concat(main.files, guests.files, replication.files)
	add := func(name, text string) { all = append(all, networkFile(name, text)) }
	const noAutoconf = "LinkLocalAddressing=no\nIPv6AcceptRA=no\n"

	port, onBridge := main, addressing(a)
	if !a.host() || a[GuestNIC] != "" {
		add("10-main.network", main.match+addressing(a))
		port, onBridge = guests, noAutoconf+notRequired
	}
	if a.host() {
		// With the NIC's MAC address, the bridge gets the NIC's DHCP reservation, and keeps it as guests come and go.
		add("20-"+bridge+".netdev", "[NetDev]\nName="+bridge+"\nKind=bridge\nMACAddress="+port.mac+"\n\n[Bridge]\nSTP=no\n")
		add("20-"+bridge+".network", matchName(bridge)+onBridge)
		add("20-"+bridge+"-port.network", port.match+"Bridge="+bridge+"\n")
	}
	if a.hasReplicationLink() {
		add("30-replication.network", replication.match+fixed(a[ReplicationAddress])+noAutoconf+notRequired)
	}
	return all
}

func networkFile(name, text string) File {
	return File{Path: "/etc/systemd/network/" + name, Text: text}
}

// fixed configures a static address that persists without a carrier.
func fixed(address string) string { return "Address=" + address + "\nConfigureWithoutCarrier=yes\n" }

// addressing returns the settings for the management address.
func addressing(a Answers) (text string) {
	for _, server := range splitList(a[DNS]) {
		text += "DNS=" + server + "\n"
	}
	if !a.static() {
		text += "DHCP=ipv4\n\n[DHCPv4]\nClientIdentifier=mac\n"
		if a[TimeServers] != "" {
			text += "UseNTP=no\n"
		}
		return text
	}
	if a[Gateway] != "" {
		text += "Gateway=" + a[Gateway] + "\n"
	}
	return text + fixed(a[Address])
}
