package installplan

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/crypto/ssh"

	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Key identifies an answer, and is its key in an answer file.
type Key string

const (
	Role               Key = "role"
	Name               Key = "name"
	Target             Key = "disk"
	MirrorDisk         Key = "mirror_disk"
	MainNIC            Key = "card"
	Address            Key = "address"
	Gateway            Key = "gateway"
	DNS                Key = "dns"
	GuestNIC           Key = "guest_card"
	ReplicationNIC     Key = "replication_card"
	ReplicationAddress Key = "replication_address"
	BondMode           Key = "bond_mode"
	TimeServers        Key = "time_servers"
	Proxy              Key = "proxy"
	KernelOptions      Key = "kernel_options"
	SSHKeys            Key = "ssh_keys"
	Encryption         Key = "encryption"
	RecoveryKey        Key = "recovery_key"  // from a file, or generated at the console
	PasswordHash       Key = "password_hash" // only in a file
	Password           Key = "password"      // only at the console
)

// Answers holds the answers as typed. An omitted answer is "".
type Answers map[Key]string

const (
	host    = "host"
	witness = "witness"
	dhcp    = "dhcp"
	// maxAnswerBytes is enough for several long SSH keys.
	maxAnswerBytes = 8192
)

// Question is asked at the console, or answered by a file.
type Question struct {
	Key    Key
	Text   string
	Needed bool
	// when reports whether the question applies after the earlier answers. If nil, it always does.
	when func(Answers) bool
	// check validates a nonempty answer against the earlier ones.
	check func(text string, a Answers, m Machine) error
}

// Questions lists everything but the root password, in the order in which it is asked.
var Questions = []Question{
	{Role, "Role (host or witness)", true, nil, checkRole},
	{Name, "Member name", true, nil, checkName},
	{Target, "Disk to install on", true, nil, checkDisk},
	{MirrorDisk, "Second disk for a RAID 1 mirror (optional)", false, nil, checkMirrorDisk},
	{MainNIC, "NIC for management and cluster traffic", true, nil, checkNIC},
	{Address, "Management address (such as 10.0.0.5/24, or dhcp)", true, nil, checkAddress},
	{Gateway, "Gateway", false, Answers.static, checkGateway},
	{DNS, "DNS servers", false, nil, checkDNS},
	{GuestNIC, "Separate NIC for guests (optional)", false, Answers.host, checkGuestNIC},
	{ReplicationNIC, "NIC for the replication link to the other host", false, Answers.host, checkReplicationNIC},
	{ReplicationAddress, "Replication address (such as 10.77.2.1/24)", true, Answers.hasReplicationLink, checkReplicationAddress},
	{BondMode, "Bond mode (active-backup, or 802.3ad for LACP)", false, Answers.bonded, checkBondMode},
	{TimeServers, "NTP servers (instead of the DHCP and Debian defaults)", false, nil, checkTimeServers},
	{Proxy, "Proxy for updates (such as http://proxy:3128)", false, nil, checkProxy},
	{KernelOptions, "Kernel options", false, nil, checkKernelOptions},
	{SSHKeys, "SSH public key for root", false, nil, checkSSHKeys},
	{Encryption, "Encryption of guest disks and cluster state (tpm or none)", false, nil, checkEncryption},
}

func (a Answers) host() bool               { return a[Role] == host }
func (a Answers) static() bool             { return !strings.EqualFold(a[Address], dhcp) }
func (a Answers) hasReplicationLink() bool { return a[ReplicationNIC] != "" }

// Applies reports whether the question must be asked after these answers.
func (q Question) Applies(a Answers) bool { return q.when == nil || q.when(a) }

// Default returns the answer that Enter gives. A disk is never a default.
func (q Question) Default(m Machine) string {
	if q.Key == Role {
		return host
	}
	if q.Key == BondMode {
		return activeBackup
	}
	if i := slices.IndexFunc(m.NICs, func(c NIC) bool { return c.Link }); q.Key == MainNIC && i >= 0 {
		return m.NICs[i].Name
	}
	return ""
}

// Check returns an error if text is not a valid answer, given the earlier answers.
func (q Question) Check(text string, a Answers, m Machine) error {
	switch {
	case len(text) > maxAnswerBytes:
		return fmt.Errorf("a value is limited to %d bytes", maxAnswerBytes)
	case !q.Applies(a) && text != "":
		return errors.New("has no effect with the other settings: remove it")
	case text != "":
		return q.check(text, a, m)
	case q.Applies(a) && q.Needed:
		return errors.New("a value is required")
	}
	return nil
}

// splitList splits a list at commas and white space.
func splitList(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

func invalid(text, what string) error {
	return fmt.Errorf("%q is not a valid %s", textfmt.Short(text, maxQuoted), what)
}

func checkRole(text string, _ Answers, _ Machine) error {
	if text != host && text != witness {
		return invalid(text, "role: use host or witness")
	}
	return nil
}

var hostName = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

func checkName(text string, _ Answers, _ Machine) error {
	if !hostName.MatchString(text) || text == "localhost" {
		return invalid(text, "member name: use lowercase letters, digits and hyphens, without the domain")
	}
	return names.Machine(text)
}

func checkDisk(text string, _ Answers, m Machine) error {
	_, err := m.disk(text)
	return err
}

func checkNIC(text string, _ Answers, m Machine) error {
	_, err := m.findNICs(text)
	return err
}

func checkGuestNIC(text string, a Answers, m Machine) error {
	return checkFreeNIC(text, a, m, MainNIC)
}

func checkReplicationNIC(text string, a Answers, m Machine) error {
	return checkFreeNIC(text, a, m, MainNIC, GuestNIC)
}

func checkFreeNIC(text string, a Answers, m Machine, before ...Key) error {
	nics, err := m.findNICs(text)
	if err != nil {
		return err
	}
	for _, key := range before {
		taken, _ := m.findNICs(a[key])
		if i := slices.IndexFunc(nics, func(c NIC) bool { return slices.Contains(taken, c) }); i >= 0 {
			return fmt.Errorf("%s is already in use: choose another NIC, or none", nics[i].Name)
		}
	}
	return nil
}

func checkAddress(text string, _ Answers, _ Machine) error {
	if strings.EqualFold(text, dhcp) {
		return nil
	}
	_, err := ownAddress(text)
	return err
}

// ownAddress parses a unicast host address with its prefix length.
func ownAddress(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if err != nil || p.Bits() == 0 || p.IsSingleIP() || p.Addr().Is4In6() {
		return p, invalid(text, "address with prefix length, such as 10.0.0.5/24")
	}
	edge := p.Addr().Is4() && p.Bits() < 31 && (p == p.Masked() || !p.Contains(p.Addr().Next()))
	if edge || !p.Addr().IsGlobalUnicast() {
		return p, invalid(text, "host address")
	}
	return p, nil
}

func checkGateway(text string, a Answers, _ Machine) error {
	own, _ := ownAddress(a[Address]) // already validated
	at, err := netip.ParseAddr(text)
	if err != nil || at.Zone() != "" {
		return invalid(text, "IP address")
	}
	router := at.Is6() && own.Addr().Is6() && at.IsLinkLocalUnicast()
	if at == own.Addr() || !own.Contains(at) && !router {
		return fmt.Errorf("%s is not another address in the subnet %s", at, own.Masked())
	}
	return nil
}

func checkReplicationAddress(text string, a Answers, _ Machine) error {
	p, err := ownAddress(text)
	if err != nil {
		return err
	}
	if own, err := ownAddress(a[Address]); err == nil && own.Overlaps(p) {
		return fmt.Errorf("%s is in the management subnet: the replication link needs its own subnet", p)
	}
	return nil
}

func checkDNS(text string, _ Answers, _ Machine) error {
	for _, w := range splitList(text) {
		if at, err := netip.ParseAddr(w); err != nil || at.Zone() != "" {
			return invalid(w, "IP address")
		}
	}
	return nil
}

var serverName = regexp.MustCompile(`^[A-Za-z0-9:][A-Za-z0-9.:-]{0,252}$`)

func checkTimeServers(text string, _ Answers, _ Machine) error {
	for _, w := range splitList(text) {
		if !serverName.MatchString(w) {
			return invalid(w, "server name or address")
		}
	}
	return nil
}

func checkProxy(text string, _ Answers, _ Machine) error {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || !serverName.MatchString(u.Hostname()) || strings.ContainsAny(text, "\"\\ ") {
		return errors.New("expected a proxy URL such as http://proxy:3128") // not quoted: it may contain a password
	}
	if u.User != nil {
		return errors.New("the proxy password would be displayed: add it to " + proxyFile + " after installation")
	}
	return nil
}

// kernelOption matches options without characters that are special to the shell or GRUB.
var kernelOption = regexp.MustCompile(`^[A-Za-z0-9_.,:=/@+-]+$`)

func checkKernelOptions(text string, _ Answers, _ Machine) error {
	const maxLen = 1024 // half of the kernel's limit
	if len(text) > maxLen {
		return fmt.Errorf("the options are limited to %d bytes", maxLen)
	}
	for w := range strings.FieldsSeq(text) {
		if !kernelOption.MatchString(w) {
			return invalid(w, "kernel option: use letters, digits and _.,:=/@+-")
		}
	}
	return nil
}

func checkSSHKeys(text string, _ Answers, _ Machine) error {
	for line := range strings.Lines(text) {
		if _, _, _, _, err := ssh.ParseAuthorizedKey([]byte(line)); err != nil {
			return errors.New("the public key must be one line, as in id_ed25519.pub") // not quoted: it may be a private key
		}
	}
	return nil
}

// CheckPassword returns an error if text is not acceptable as the root password.
func CheckPassword(text string) error {
	const minLen, maxLen = 12, 256
	// Other characters are on different keys at the console than in an SSH terminal, or cannot be typed there.
	if len(text) < minLen || len(text) > maxLen || strings.ContainsFunc(text, func(r rune) bool { return r < ' ' || r > '~' }) {
		return fmt.Errorf("the password must be %d to %d characters from a US keyboard", minLen, maxLen)
	}
	return nil
}
