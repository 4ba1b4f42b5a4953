package setup

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Facts is the state of the things on a machine that a configuration refers to. GatherFacts collects it.
type Facts struct {
	Joined   bool // it is or was a member of a cluster
	Excluded bool // its membership has ended: its daemon keeps running, but opens no port
	// Name and Role come from its certificate, if that is readable. Others names the other members that it knows.
	Name   string
	Role   pki.Role
	Others []string

	Lacks     []string                // configured addresses that are not local
	Own       map[string]netip.Prefix // local addresses, with their prefixes
	Taken     []string                // ports that another process holds, as IP:PORT
	LastPort  int                     // the ephemeral port range is FirstPort to LastPort
	FirstPort int
	Accounts  []string         // accounts whose IDs overlap those of guest processes
	Volatile  bool             // state_dir is in memory
	Wrong     map[Named]string // problems with files, directories and bridges
}

// Verdict is the result of checking a configuration on a machine.
type Verdict struct {
	Errors   []string // the daemon cannot run with it
	Warnings []string // the daemon can run, but not every setting has its effect
	// Lacks lists configured addresses that are not local. The machine has not joined a cluster, so the file may be for
	// another machine.
	Lacks []string
}

// maxSocketPath is Linux's limit on the length of a socket path. guestSocket is the length of a guest's socket path
// without run_dir and the guest's name. guestUsers is the number of user IDs for guest processes.
const (
	maxSocketPath = 107
	guestSocket   = len("/guests/") + len("-0123456789abcdef.sock")
	guestUsers    = 1 << 16
	usualName     = 24 // a length that guest names rarely exceed
)

// Check determines whether a configuration is usable on a machine with these facts. role is that of the daemon to run,
// or "" for the certificate's role.
func Check(c *config.Config, role pki.Role, f Facts) (v Verdict) {
	fail := func(is bool, format string, a ...any) {
		if is {
			v.Errors = append(v.Errors, fmt.Sprintf(format, a...))
		}
	}
	warn := func(is bool, format string, a ...any) {
		if is {
			v.Warnings = append(v.Warnings, fmt.Sprintf(format, a...))
		}
	}
	v.Warnings = slices.Clone(c.Warnings)
	fail(f.Name != "" && f.Name != c.Name,
		"name = %q: this member's name in the cluster and in its certificate is %q, regardless of the host name: restore name = %[2]q. "+
			"To rename it, remove it from the cluster and join again", c.Name, f.Name)
	fail(role != "" && f.Role != "" && role != f.Role, "this member has a %s certificate: run `pollux %[1]s`", f.Role)
	fail(f.Role == pki.RoleHost && c.ReplicationAddress == "", "replication_address is not set: a host needs it for checkpoint streams")
	fail(len(c.Socket()) > maxSocketPath, "the API socket path is too long for Linux (%s): choose a shorter run_dir", c.Socket())
	for _, dir := range directories(c) {
		fail(f.Wrong[dir] != "", "%s: %s", dir.key, f.Wrong[dir])
	}
	witness := f.Role == pki.RoleWitness || f.Role == "" && role == pki.RoleWitness

	for _, a := range addresses(c) {
		ip, port, err := net.SplitHostPort(a.text)
		if err != nil {
			ip = a.text
		}
		switch lacks := slices.Contains(f.Lacks, ip); {
		case lacks && !f.Joined:
			if !slices.Contains(v.Lacks, ip) {
				v.Lacks = append(v.Lacks, ip)
			}
		case lacks && a.replication && !witness && len(c.ReplicationAddresses) == 1:
			warn(true, "guests on this host run unprotected until this is fixed: replication_address %s is not a local address", ip)
		case lacks && a.replication && !witness:
			warn(true, "this link is unused until this is fixed: replication_addresses: %s is not a local address", ip)
		case lacks && a.key == apiKey:
			warn(!f.Excluded, "the daemon runs, but its API and web console are not remotely reachable until this is fixed: %s %s is not a local address", a.key, a.text)
		case !a.replication && !f.Excluded:
			fail(lacks, "%s %s is not a local address; available: %s", a.key, a.text, textfmt.Text(strings.Join(slices.Sorted(maps.Keys(f.Own)), ", ")))
			fail(slices.Contains(f.Taken, a.text), "%s %s is in use by another Pollux daemon or another program (check with `ss -ltnp` and `ss -lunp`)", a.key, a.text)
		}
		if n, err := strconv.Atoi(port); err == nil {
			warn(f.FirstPort > 0 && f.FirstPort <= n && n <= f.LastPort,
				"%s: port %d is ephemeral, so any process, including a guest's, may hold it when the daemon starts: choose one that is not between %d and %d", a.key, n, f.FirstPort, f.LastPort)
		}
	}
	warn(f.Volatile, "state_dir = %q is in memory: guest disks and cluster membership are lost on reboot", c.StateDir)
	for _, h := range slices.Sorted(maps.Keys(c.Fencing.Hosts)) {
		warn(len(f.Others) > 0 && !slices.Contains(f.Others, h), "fencing.hosts.%s: unknown member %[1]s. Known members: %s", h, strings.Join(f.Others, ", "))
	}
	if witness {
		for _, key := range hostKeys(c) {
			warn(true, "%s has no effect on a witness, which runs no guests", key)
		}
	} else {
		v.Warnings = append(v.Warnings, checkGuestSettings(c, f)...)
	}
	for _, named := range files(c) {
		if !witness || !named.host {
			warn(f.Wrong[named] != "", "%s: %s", named.key, f.Wrong[named])
		}
	}
	return v
}

// checkGuestSettings returns warnings about the settings that concern guests.
func checkGuestSettings(c *config.Config, f Facts) (warnings []string) {
	warn := func(is bool, format string, a ...any) {
		if is {
			warnings = append(warnings, fmt.Sprintf(format, a...))
		}
	}
	warn(f.FirstPort > 0 && c.Ports().Overlaps(portrange.Range{First: f.FirstPort, Last: f.LastPort}),
		"replication_ports = %q has ephemeral ports, which outgoing connections may use up: choose a range that is not between %d and %d", c.ReplicationPorts, f.FirstPort, f.LastPort)
	for i, a := range c.ReplicationAddresses {
		for _, b := range c.ReplicationAddresses[:i] {
			one, two := f.Own[a], f.Own[b]
			warn(one.IsValid() && two.IsValid() && one.Overlaps(two) && !one.Addr().IsLoopback(),
				"replication_addresses: %s and %s are in the same subnet and may be routed over one cable: use a separate subnet for each link", b, a)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Network.Probe)) {
		own := c.Network.Probe[name]
		warn(f.Own[own.String()].IsValid(), "network.probe.%s: %s is a local address, which always responds: use a router's address", textfmt.Text(name), own)
	}
	warn(len(f.Accounts) > 0 && c.DataPlane.Confine != "off",
		"dataplane.first_user = %d: %s could access guest processes, which use the next %d IDs: choose another range, or remove the key", c.DataPlane.FirstUser, textfmt.Text(strings.Join(f.Accounts, ", ")), guestUsers)
	maxName := maxSocketPath - len(c.RunDir) - guestSocket
	warn(maxName < usualName && len(c.Socket()) <= maxSocketPath, "run_dir = %q is too long for guest names of more than %d characters: choose a shorter one", c.RunDir, max(maxName, 0))
	return warnings
}

const (
	gossipKey = "gossip_address" // the only address that also uses UDP
	apiKey    = "api_address"    // the only address without which guests still run and are protected
)

type address struct {
	key, text   string
	replication bool // a replication address, which has no port
}

// addresses returns the addresses on which the member listens.
func addresses(c *config.Config) []address {
	all := []address{{"cluster_address", c.ClusterAddress, false}, {gossipKey, c.GossipAddress, false}}
	if c.APIAddress != "" {
		all = append(all, address{apiKey, c.APIAddress, false})
	}
	for _, a := range c.ReplicationAddresses {
		all = append(all, address{"replication_address", a, true})
	}
	return all
}

// hostKeys returns the host-only settings that differ from their defaults.
func hostKeys(c *config.Config) (keys []string) {
	unset := config.Config{}.WithDefaults()
	for _, k := range []struct {
		key       string
		set, none any
	}{
		{"replication_address", c.ReplicationAddress, unset.ReplicationAddress},
		{"replication_ports", c.ReplicationPorts, unset.ReplicationPorts},
		{"[bridges]", len(c.Bridges), 0},
		{"[storage]", len(c.Storage), 0},
		{"[firmware]", c.Firmware, unset.Firmware},
		{"[dataplane]", c.DataPlane, unset.DataPlane},
		{"[files]", c.Files, unset.Files},
		{"[network]", c.Network, unset.Network},
		{"[predict]", c.Predict, unset.Predict},
		{"[shutdown]", c.Shutdown, unset.Shutdown},
		{"fencing.watchdog", c.Fencing.Watchdog, ""},
		{"timeouts.stop", c.Timeouts.Stop, unset.Timeouts.Stop},
		{"timeouts.silence", c.Timeouts.Silence, unset.Timeouts.Silence},
	} {
		if !reflect.DeepEqual(k.set, k.none) {
			keys = append(keys, k.key)
		}
	}
	return keys
}

// Named is a file, directory or bridge that a configuration refers to.
type Named struct {
	key, path string
	kind      kind
	host      bool // only a host needs it
}

type kind int

// bridgesKey is the prefix of a bridge's key. The guests' name for the network follows it.
const bridgesKey = "bridges."

const (
	aFile kind = iota
	anExecutable
	aDirectory
	aSecret // a file that only its owner may read
	aBridge
	aStorage
)

// directories returns the daemon's own directories, which it creates.
func directories(c *config.Config) []Named {
	return []Named{{"state_dir", c.StateDir, aDirectory, false}, {"run_dir", c.RunDir, aDirectory, false}}
}

// files returns the other files, directories and bridges that a configuration refers to.
func files(c *config.Config) (all []Named) {
	add := func(key, path string, is kind, host bool) {
		if path != "" {
			all = append(all, Named{key, path, is, host})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Bridges)) {
		add(bridgesKey+textfmt.Text(name), c.Bridges[name], aBridge, true)
	}
	for _, name := range c.StorageNames()[1:] {
		add("storage."+name, c.Storage[name], aStorage, true)
	}
	add("firmware.code", c.Firmware.Code, aFile, true)
	add("firmware.vars", c.Firmware.Vars, aFile, true)
	add("firmware.bios", c.Firmware.BIOS, aFile, true)
	add("firmware.vga_bios", c.Firmware.VGABIOS, aFile, true)
	add("firmware.swtpm", c.Firmware.SWTPM, aFile, true)
	for _, dir := range c.Files.Boot {
		add("files.boot", dir, aDirectory, true)
	}
	for _, dir := range c.Files.Dumps {
		add("files.dumps", dir, aDirectory, true)
	}
	add("fencing.watchdog", c.Fencing.Watchdog, aFile, true)
	for _, host := range slices.Sorted(maps.Keys(c.Fencing.Hosts)) {
		for _, part := range (config.Fencing{Hosts: map[string]config.FenceDevice{host: c.Fencing.Hosts[host]}}).Parts() {
			add("fencing.hosts."+host, part.Agent, anExecutable, false)
			add("fencing.hosts."+host, part.SecretsFile, aSecret, false)
		}
	}
	add("login.ldap.ca_file", c.Login.LDAP.CAFile, aFile, false)
	add("login.ldap.secrets_file", c.Login.LDAP.SecretsFile, aSecret, false)
	add("login.oidc.ca_file", c.Login.OIDC.CAFile, aFile, false)
	add("login.oidc.secrets_file", c.Login.OIDC.SecretsFile, aSecret, false)
	return all
}
