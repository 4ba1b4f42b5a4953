// Package config reads a Pollux daemon's configuration from one TOML file. Parsing is strict: an unknown key is an
// error that names the line, the key and the keys allowed there.
package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfile"
)

// Config is the configuration of a host or witness. Addresses and paths refer to this machine.
type Config struct {
	// Name is the member's name in the cluster. It must match its certificate.
	Name string `toml:"name"`
	// StateDir holds what must survive a power failure: pki/, raft/, events.jsonl, guests/<guest>/.
	StateDir string `toml:"state_dir"`
	// RunDir holds what must not survive one: pollux.sock and guests/<guest>-<incarnation>.{json,sock,log}.
	RunDir string `toml:"run_dir"`
	// ClusterAddress is the one TCP port of the control plane: Raft, RPC between daemons, joining.
	ClusterAddress string `toml:"cluster_address"`
	// GossipAddress is memberlist's, UDP and TCP.
	GossipAddress string `toml:"gossip_address"`
	// Peers are cluster addresses of other members, tried when this member cannot reach them at their known addresses.
	Peers []string `toml:"peers"`
	// Movable is true if this machine may be started elsewhere while it still runs here, as on platforms that restart
	// VMs in another server room. After each start it then participates only once all other voters have responded.
	Movable bool `toml:"movable"`
	// ReplicationAddress is the IP address on which checkpoint streams are accepted. Hosts only.
	ReplicationAddress string `toml:"replication_address"`
	// ReplicationAddresses is the same for several links between the hosts, the preferred one first. Each of the two
	// fields defaults from the other.
	ReplicationAddresses []string `toml:"replication_addresses"`
	// ReplicationPorts is the range of TCP ports, like "28500-28999", of which each guest process takes one on each of
	// those addresses.
	ReplicationPorts string `toml:"replication_ports"`
	// APIAddress is where the API is served over TLS to authenticated users. If it is empty, only the Unix socket
	// serves it.
	APIAddress string `toml:"api_address"`
	// APIName is the DNS name by which browsers reach this machine. If it is empty, they use the address.
	APIName string `toml:"api_name"`
	// APICertificateFile and APIKeyFile hold the site's certificate chain and key for the API. Without them browsers
	// get the cluster's certificate, and warn.
	APICertificateFile string `toml:"api_certificate_file"`
	APIKeyFile         string `toml:"api_key_file"`
	// Bridges maps the network names that guests use to this host's bridges. An unmapped name is the bridge's own.
	Bridges map[string]string `toml:"bridges"`

	// Storage maps the storage names of guests' disks to this host's directories.
	Storage map[string]string `toml:"storage"`

	// S3 has the buckets that backups may be stored in.
	S3 Buckets `toml:"s3,omitempty"`

	// Firmware locates OVMF on this host. The defaults are the paths of Debian's ovmf package.
	Firmware Firmware `toml:"firmware"`

	// DataPlane configures how guest processes are isolated from the host.
	DataPlane DataPlane `toml:"dataplane"`
	// Files restricts which of this machine's files guests may use.
	Files Files `toml:"files"`
	// Drills has the commands that drills may run here.
	Drills Drills `toml:"drills"`

	// Login configures external user directories and single sign-on.
	Login Login `toml:"login"`

	Fencing  Fencing  `toml:"fencing"`
	Flapping Flapping `toml:"flapping"`
	Shutdown Shutdown `toml:"shutdown"`
	Network  Network  `toml:"network"`
	Predict  Predict  `toml:"predict"`

	Placement Placement `toml:"placement"`

	Timeouts Timeouts `toml:"timeouts"`
	Log      Log      `toml:"log"`
	Events   Events   `toml:"events"`

	// Warnings describe settings that are accepted but probably unintended. Parse sets them.
	Warnings []string `toml:"-"`
	// Program is the command that starts a data-plane process. The daemon appends "dataplane --config FILE". Empty
	// means this executable. Only tests set it.
	Program []string `toml:"-"`
	// SysDir is the sysfs mount point. Only tests set it.
	SysDir string `toml:"-"`
	// Clock replaces the system clock that dates and expires restore points, for tests.
	Clock func() time.Time `toml:"-" json:"-"`
}

// Firmware locates the guests' firmware. Code and Vars are the UEFI files of OVMF's 4 MiB build.
type Firmware struct {
	Code string `toml:"code"`
	Vars string `toml:"vars"` // template for a new guest's variables
	// SWTPM is the TPM emulator. The default is the path of the swtpm package.
	SWTPM string `toml:"swtpm"`
	// BIOS and VGABIOS are SeaBIOS images. The defaults are the paths of Debian's seabios package.
	BIOS    string `toml:"bios"`
	VGABIOS string `toml:"vga_bios"`
}

// Paths of Debian's ovmf package.
const (
	DefaultFirmwareCode = "/usr/share/OVMF/OVMF_CODE_4M.fd"
	DefaultFirmwareVars = "/usr/share/OVMF/OVMF_VARS_4M.fd"
)

// Missing returns an error if a UEFI firmware file cannot be found.
func (f Firmware) Missing() error {
	for _, path := range []string{cmp.Or(f.Code, DefaultFirmwareCode), cmp.Or(f.Vars, DefaultFirmwareVars)} {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("UEFI firmware not found (%w): install the package ovmf (`apt install ovmf`), or set the files under [firmware] in the configuration", err)
		}
	}
	return nil
}

// MissingBIOS is Missing for guests with a BIOS.
func (f Firmware) MissingBIOS() error {
	for _, path := range []string{cmp.Or(f.BIOS, "/usr/share/seabios/bios-256k.bin"), cmp.Or(f.VGABIOS, "/usr/share/seabios/vgabios-ramfb.bin")} {
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("BIOS not found (%w): install the package seabios (`apt install seabios`), or set the files under [firmware] in the configuration", err)
		}
	}
	return nil
}

// DataPlane configures the processes that run guests.
type DataPlane struct {
	// Confine is "auto" (confine as far as this machine can, and report what is missing), "required" (otherwise do not
	// start) or "off".
	Confine string `toml:"confine"`
	// Without lists confinement measures that this machine cannot apply. They raise no alarm, and are not required.
	Without []string `toml:"without,omitempty"`
	// FirstUser is the first of 65,536 user IDs for guest processes. They need no accounts, and should have none.
	FirstUser uint32 `toml:"first_user"`
	// Strict kills a process at any system call that is not on the allowlist. Otherwise the call fails.
	Strict bool `toml:"strict"`
	// HugePages asks the kernel for guest memory in pages of 2 MiB. Nil means true.
	HugePages *bool `toml:"huge_pages,omitempty"`
	// DeltaCacheMiB limits the delta cache of each guest that runs here. 0 scales it with the guest's size.
	DeltaCacheMiB int `toml:"delta_cache_mib,omitempty"`
	// JournalBytes is the size of each guest's disk journal. 0 means the default.
	JournalBytes int64 `toml:"journal_bytes,omitempty"`
	// TrustBlockDevices promises that only Pollux writes to guests' block devices. Their change records then survive a
	// clean reboot.
	TrustBlockDevices bool `toml:"trust_block_devices,omitempty"`
}

// UsesHugePages returns HugePages or its default.
func (d DataPlane) UsesHugePages() bool { return d.HugePages == nil || *d.HugePages }

// Timeouts are all optional. No timeout decides anything: each only triggers a request.
type Timeouts struct {
	// RaftHeartbeat is how long a voter waits for contact from the leader before it starts an election. RaftElection
	// bounds one election.
	RaftHeartbeat Duration `toml:"raft_heartbeat"`
	RaftElection  Duration `toml:"raft_election"`
	// RaftLease is how long a leader stays in office without contact from a quorum.
	RaftLease Duration `toml:"raft_lease"`
	// Standby is how long a voter may be unreachable before a standby replaces it.
	Standby Duration `toml:"standby"`
	// Propose bounds one proposal before its outcome is reported as unknown.
	Propose Duration `toml:"propose"`
	// Stop is how long a guest has to power off before it is forced off.
	Stop Duration `toml:"stop"`
	// StopExtends is true if Stop was not set. A guest that is visibly shutting down then gets longer.
	StopExtends bool `toml:"-"`
	// Silence is how long a checkpoint stream may be silent before its ends turn to Raft. StreamHeartbeat is the
	// heartbeat interval on an idle stream.
	Silence         Duration `toml:"silence"`
	StreamHeartbeat Duration `toml:"stream_heartbeat"`
}

// reconcileDefaults derives whichever of Silence and StreamHeartbeat is unset, if its default conflicts with the other.
// A data plane would reject that combination.
func (t Timeouts) reconcileDefaults() Timeouts {
	const heartbeatsPerSilence = 4 // the ratio of the defaults
	switch {
	case t.StreamHeartbeat == 0 && t.Silence > 0 && t.Silence.D() < 2*ipc.DefaultHeartbeat:
		t.StreamHeartbeat = max(t.Silence/heartbeatsPerSilence, 1)
	case t.Silence == 0 && 2*t.StreamHeartbeat.D() > ipc.DefaultSilence:
		t.Silence = heartbeatsPerSilence * t.StreamHeartbeat
	}
	return t
}

// Log configures the daemon's logging to standard error.
type Log struct {
	Level string `toml:"level"` // debug, info, warn or error
}

// Duration is a time.Duration that is written like "300ms".
type Duration time.Duration

// D returns d as a time.Duration.
func (d Duration) D() time.Duration { return time.Duration(d) }

func (d Duration) String() string { return time.Duration(d).String() }

// UnmarshalText reads "300ms".
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	if err != nil {
		return fmt.Errorf("%q is not a duration; write it like \"300ms\" or \"2s\"", b)
	}
	*d = Duration(v)
	return nil
}

// MarshalText writes what UnmarshalText reads.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// Defaults. A LAN responds within a millisecond. The margin is for an overloaded machine.
const (
	DefaultStateDir      = "/var/lib/pollux"
	DefaultRunDir        = "/run/pollux"
	DefaultConfine       = "auto"
	DefaultFirstUser     = 1_900_000_000 // above systemd's container range, below IDs that some software treats as negative
	DefaultRaftHeartbeat = Duration(500 * time.Millisecond)
	DefaultRaftElection  = Duration(500 * time.Millisecond)
	DefaultRaftLease     = Duration(400 * time.Millisecond)
	DefaultStandby       = Duration(10 * time.Second)
	DefaultPropose       = Duration(2 * time.Second)
	DefaultStop          = DefaultShutdownStop
)

// MaxLinks bounds the replication links between two hosts, and maxPeers the entries of Peers.
const (
	MaxLinks = 8
	maxPeers = 32
)

// ErrInvalid means that a configuration cannot be used.
var ErrInvalid = errors.New("configuration")

var nameSyntax = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// ValidName reports whether name is a valid host name: a lower-case DNS label.
func ValidName(name string) bool { return nameSyntax.MatchString(name) }

// WithDefaults returns c with defaults for all unset values.
func (c Config) WithDefaults() Config {
	str := func(s *string, d string) {
		if *s == "" {
			*s = d
		}
	}
	dur := func(v *Duration, d Duration) {
		if *v == 0 {
			*v = d
		}
	}
	str(&c.StateDir, DefaultStateDir)
	str(&c.RunDir, DefaultRunDir)
	str(&c.ReplicationPorts, DefaultReplicationPorts)
	str(&c.SysDir, "/sys")
	str(&c.Log.Level, "info")
	str(&c.DataPlane.Confine, DefaultConfine)
	c.DataPlane.HugePages = new(c.DataPlane.UsesHugePages())
	if c.DataPlane.FirstUser == 0 {
		c.DataPlane.FirstUser = DefaultFirstUser
	}
	dur(&c.Timeouts.RaftHeartbeat, DefaultRaftHeartbeat)
	dur(&c.Timeouts.RaftElection, max(DefaultRaftElection, c.Timeouts.RaftHeartbeat))
	dur(&c.Timeouts.RaftLease, min(DefaultRaftLease, c.Timeouts.RaftHeartbeat))
	dur(&c.Timeouts.Standby, DefaultStandby)
	dur(&c.Timeouts.Propose, DefaultPropose)
	if c.Timeouts.Stop == 0 {
		c.Timeouts.Stop, c.Timeouts.StopExtends = DefaultStop, true
	}
	c.Timeouts = c.Timeouts.reconcileDefaults()
	switch {
	case len(c.ReplicationAddresses) == 0 && c.ReplicationAddress != "":
		c.ReplicationAddresses = []string{c.ReplicationAddress}
	case len(c.ReplicationAddresses) > 0 && c.ReplicationAddress == "":
		c.ReplicationAddress = c.ReplicationAddresses[0]
	}
	c.Events, c.Login = c.Events.withDefaults(), c.Login.withDefaults()
	c.Fencing, c.Flapping, c.Shutdown = c.Fencing.withDefaults(), c.Flapping.withDefaults(), c.Shutdown.withDefaults()
	c.Network, c.Predict = c.Network.withDefaults(), c.Predict.withDefaults()
	return c
}

// Validate returns all errors in the configuration at once.
func (c Config) Validate() error {
	var errs []error
	need := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	if err := names.Machine(c.Name); err != nil {
		errs = append(errs, fmt.Errorf("name: %w", err))
	}
	need(filepath.IsAbs(c.StateDir), "state_dir = %q: specify an absolute path", c.StateDir)
	need(filepath.IsAbs(c.RunDir), "run_dir = %q: specify an absolute path", c.RunDir)
	if err := hostPort(c.ClusterAddress); err != nil {
		errs = append(errs, fmt.Errorf("cluster_address = %q: %w", c.ClusterAddress, err))
	}
	if err := hostPort(c.GossipAddress); err != nil {
		errs = append(errs, fmt.Errorf("gossip_address = %q: %w", c.GossipAddress, err))
	}
	need(len(c.Peers) <= maxPeers, "peers: %d entries, the limit is %d: one running member is enough", len(c.Peers), maxPeers)
	for _, p := range c.Peers {
		if err := hostPort(p); err != nil {
			errs = append(errs, fmt.Errorf("peers: %q: specify another member's cluster_address", p))
		}
	}
	for _, pair := range [][2]struct{ key, address string }{
		{{"gossip_address", c.GossipAddress}, {"cluster_address", c.ClusterAddress}},
		{{"api_address", c.APIAddress}, {"cluster_address", c.ClusterAddress}},
		{{"api_address", c.APIAddress}, {"gossip_address", c.GossipAddress}},
	} {
		need(!samePort(pair[0].address, pair[1].address), "%s = %q is also used for %s: use a separate port for each", pair[0].key, pair[0].address, pair[1].key)
	}
	if c.ReplicationAddress != "" {
		need(net.ParseIP(c.ReplicationAddress) != nil, "replication_address = %q: specify an IP address without a port; the ports are set by replication_ports", c.ReplicationAddress)
	}
	if n := len(c.ReplicationAddresses); n > 0 {
		need(c.ReplicationAddress == c.ReplicationAddresses[0], "replication_address and replication_addresses are both set: remove one")
		need(n <= MaxLinks, "replication_addresses: %d entries, the limit is %d", n, MaxLinks)
		for i, a := range c.ReplicationAddresses {
			need(i == 0 && a == c.ReplicationAddress || net.ParseIP(a) != nil, "replication_addresses: %q: specify IP addresses without a port", a)
			need(!slices.Contains(c.ReplicationAddresses[:i], a), "replication_addresses: %q is listed twice", a)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Bridges)) {
		need(name != "" && c.Bridges[name] != "" && len(c.Bridges[name]) < 16,
			"bridges.%s = %q: specify the name of a bridge of this host, at most 15 characters", name, c.Bridges[name])
	}
	need(slices.Contains([]string{"auto", "required", "off"}, c.DataPlane.Confine), "dataplane.confine = %q: auto, required or off", c.DataPlane.Confine)
	for _, m := range c.DataPlane.Without {
		all := []string{ipc.OwnFiles, ipc.Limits, ipc.OwnUser, ipc.NoCapabilities, ipc.SystemCalls}
		need(slices.Contains(all, m), "dataplane.without: %q is not one of %s", m, strings.Join(all, ", "))
	}
	need(c.DataPlane.FirstUser >= 1000 && c.DataPlane.FirstUser <= 1<<32-1<<17,
		"dataplane.first_user = %d: specify the first of 65536 unused user IDs, between 1000 and %d", c.DataPlane.FirstUser, uint32(1<<32-1<<17))
	cache := c.DataPlane.DeltaCacheMiB
	need(cache == 0 || cache >= 32 && cache <= 65536, "dataplane.delta_cache_mib = %d: use 32 to 65536, or 0 for a size that follows the guest's", cache)
	journal := c.DataPlane.JournalBytes
	need(journal == 0 || journal >= 128<<20 && journal <= 1<<30, "dataplane.journal_bytes = %d: use 134217728 to 1073741824 (128 MiB to 1 GiB), or 0 for 256 MiB", journal)
	need((c.Firmware.Code == "") == (c.Firmware.Vars == ""), "firmware: code and vars must be set together")
	for _, path := range []string{c.Firmware.Code, c.Firmware.Vars, c.Firmware.SWTPM, c.Firmware.BIOS, c.Firmware.VGABIOS} {
		need(path == "" || filepath.IsAbs(path), "firmware: %q is not an absolute path", path)
	}
	need(slices.Contains([]string{"debug", "info", "warn", "error"}, c.Log.Level), "log.level = %q: debug, info, warn or error", c.Log.Level)
	t := c.Timeouts
	for _, d := range []struct {
		name string
		v    Duration
	}{
		{"raft_heartbeat", t.RaftHeartbeat}, {"raft_election", t.RaftElection}, {"raft_lease", t.RaftLease},
		{"standby", t.Standby}, {"propose", t.Propose}, {"stop", t.Stop}, {"silence", t.Silence}, {"stream_heartbeat", t.StreamHeartbeat},
	} {
		need(d.v >= 0, "timeouts.%s = %q is negative", d.name, d.v)
	}
	need(t.RaftHeartbeat.D() >= 5*time.Millisecond, "timeouts.raft_heartbeat = %q: at least 5ms", t.RaftHeartbeat)
	need(t.RaftElection >= t.RaftHeartbeat, "timeouts.raft_election = %q must not be below raft_heartbeat (%v)", t.RaftElection, t.RaftHeartbeat)
	need(t.RaftLease <= t.RaftHeartbeat && t.RaftLease.D() >= 5*time.Millisecond,
		"timeouts.raft_lease = %q must be between 5ms and raft_heartbeat (%v)", t.RaftLease, t.RaftHeartbeat)
	need(t.Silence == 0 || t.StreamHeartbeat == 0 || t.Silence >= 2*t.StreamHeartbeat,
		"timeouts.silence = %q must be at least twice stream_heartbeat (%v)", t.Silence, t.StreamHeartbeat)
	errs = append(errs, c.validatePorts(), c.validateAPI(), c.validateStorage(), c.Files.validate(), c.S3.validate(), c.Drills.validate(), c.Events.validate(), c.Login.validate(), c.Fencing.validate(c.Name), c.Flapping.validate(), c.Shutdown.validate(), c.Network.validate(), c.Predict.validate(), c.Placement.validate())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	return nil
}

func hostPort(s string) error {
	host, port, err := net.SplitHostPort(s)
	if err != nil || port == "" {
		return errors.New("specify an address and a port, like \"10.77.1.1:7700\"")
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return errors.New("specify a port between 1 and 65535")
	}
	if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
		return errors.New("specify a local IP address that the other members can reach, not a name and not 0.0.0.0")
	}
	return nil
}

// Paths within StateDir and RunDir.

func (c Config) KeysDir() string         { return filepath.Join(c.StateDir, "keys") }
func (c Config) PKIDir() string          { return filepath.Join(c.StateDir, "pki") }
func (c Config) RaftDir() string         { return filepath.Join(c.StateDir, "raft") }
func (c Config) EventLog() string        { return filepath.Join(c.StateDir, "events.jsonl") }
func (c Config) Contacts() string        { return filepath.Join(c.StateDir, "contacts.json") }
func (c Config) AvailabilityDir() string { return filepath.Join(c.StateDir, "chronicle") }
func (c Config) LoadDir() string         { return filepath.Join(c.StateDir, "load") }
func (c Config) SealedDir() string       { return filepath.Join(c.StateDir, "sealed") }
func (c Config) GuestsDir() string       { return filepath.Join(c.StateDir, "guests") }

// CollectorsDir stores each collector's position in the event log.
func (c Config) CollectorsDir() string { return filepath.Join(c.StateDir, "collectors") }
func (c Config) Socket() string        { return filepath.Join(c.RunDir, "pollux.sock") }
func (c Config) ProcessDir() string    { return filepath.Join(c.RunDir, "guests") }

// GuestDir returns the directory of this host's copy of a guest's disks.
func (c Config) GuestDir(guest string) string { return filepath.Join(c.GuestsDir(), guest) }

// Bridge returns this host's bridge for a guest's network name.
func (c Config) Bridge(name string) string {
	if b, ok := c.Bridges[name]; ok {
		return b
	}
	return name
}

// MaxBytes is the size limit of a configuration file.
const MaxBytes = 1 << 20

// Load reads a file, applies defaults and validates the result.
func Load(path string) (*Config, error) {
	b, err := textfile.ReadFile(path, MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	c, err := Parse(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", strings.TrimSpace(path), err)
	}
	return c, nil
}

// Now returns the time of Clock, in UTC.
func (c *Config) Now() time.Time {
	if c.Clock != nil {
		return c.Clock().UTC()
	}
	return time.Now().UTC()
}
