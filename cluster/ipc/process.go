package ipc

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/portrange"
	"github.com/pollux-ha/pollux/storage/hostfile"
)

// ExitMessagePrefix starts the line on stderr in which a process reports why it exits.
const ExitMessagePrefix = "pollux dataplane: "

// ProcessConfig is the startup configuration of a data-plane process (`pollux dataplane --config FILE`). The daemon
// writes it as JSON with mode 0600. Later changes arrive over the control socket.
type ProcessConfig struct {
	Guest string `json:"guest"`
	Seed  string `json:"seed,omitempty"` // raftstate.Assignment.Seed
	// ProcessID identifies this process by the host's name in the cluster and an incarnation chosen by the daemon. An
	// incarnation is never reused.
	ProcessID raftstate.ProcessID `json:"party"`
	// Spec is the guest's definition from the Raft state. Spec.Kernel and Spec.Initrd are paths on this host, or
	// "builtin:ledger".
	Spec raftstate.Spec `json:"spec"`

	// Resumes is the term of the suspension to resume from, or 0 for none. Its image is in the same directory as
	// Journal.
	Resumes raftstate.Term `json:"resumes,omitempty"`
	// MemoryKey decrypts that image and no other file. It is passed on standard input, so that it is never stored.
	MemoryKey []byte `json:"-"`

	// Disks are the paths of this host's copies, in the order of Spec.AllDisks. The process creates a missing one as a
	// sparse file of the spec's size. Each has its disk marker in <file>.mark.
	Disks []string `json:"disks,omitempty"`
	// Firmware locates this host's UEFI firmware. Empty paths default to those of Debian's package.
	Firmware FirmwareImage `json:"firmware,omitzero"`
	// BootFiles restricts which files Spec.Kernel and Spec.Initrd may name on this host. It is passed in
	// BootFilesVariable and not in the file, because after a downgrade the previous daemon version would reject the
	// unknown key.
	BootFiles hostfile.Rules `json:"-"`
	// TrustDevices is dataplane.trust_block_devices. Like BootFiles it is passed in the environment, as TrustDevicesVariable.
	TrustDevices bool `json:"-"`
	// Journal is the file that holds committed disk writes until they are on the disks.
	Journal string `json:"journal"`
	// Taps are the names of existing tap interfaces, in the order of Spec.Nets. The process opens them; the daemon
	// creates them, attaches them to their bridges and removes them.
	Taps []string `json:"taps,omitempty"`
	// NetNS, if set, is the path of the network namespace that holds the taps.
	NetNS string `json:"netns,omitempty"`

	ControlSocket string `json:"control_socket"` // path of the Unix socket to listen on
	// AgentSocket is the path of the Unix socket that connects to the guest agent, or empty for none.
	AgentSocket string `json:"agent_socket,omitempty"`
	// Cluster is the cluster's ID. It distinguishes guests of the same name in different clusters.
	Cluster string `json:"cluster,omitempty"`
	// StreamPorts is replication_ports. Like BootFiles it is passed in the environment, as StreamPortsVariable.
	StreamPorts portrange.Range `json:"-"`
	// StreamListen is the host:0 on which a checkpoint stream is accepted, at a free port of StreamPorts, which
	// Hello.StreamAddress reports. If it is empty, the guest is never a replica here.
	StreamListen string `json:"stream_listen,omitempty"`
	// ExtraStreamListen are the listen addresses on further links to the peer. One that can't be bound is skipped.
	ExtraStreamListen []string `json:"stream_also,omitempty"`
	PKI               string   `json:"pki"`                   // directory with ca.crt, host.crt, host.key
	EventLog          string   `json:"event_log"`             // the host's event log, shared with the daemon
	LogFile           string   `json:"log_file"`              // structured log of this process; empty for stderr
	ConsoleLog        string   `json:"console_log,omitempty"` // the guest's released console output

	// Confine configures the sandbox that the process enters before it accepts input.
	Confine  Confinement     `json:"confine,omitzero"`
	Timeouts ProcessTimeouts `json:"timeouts,omitzero"`
	PinCPUs  bool            `json:"pin_cpus,omitempty"`
	// HugePages requests 2 MiB pages for guest memory.
	HugePages bool `json:"huge_pages,omitempty"`
	// JournalBytes bounds the disk journal; 0 means the default.
	JournalBytes int64 `json:"journal_bytes,omitempty"`
	// CachePages bounds the primary's delta cache; 0 means the default.
	CachePages int `json:"cache_pages,omitempty"`
}

// BootFilesVariable is the environment variable that holds ProcessConfig.BootFiles as JSON. If it is unset, all files
// are allowed.
const BootFilesVariable = "POLLUX_BOOT_FILES"

// TrustDevicesVariable is the environment variable that holds ProcessConfig.TrustDevices as "true" or "false".
const TrustDevicesVariable = "POLLUX_TRUST_BLOCK_DEVICES"

// StreamPortsVariable is the environment variable that holds ProcessConfig.StreamPorts. If it is unset, the kernel picks
// the ports.
const StreamPortsVariable = "POLLUX_REPLICATION_PORTS"

// Confinement configures a process's sandbox.
type Confinement struct {
	// Mode is "auto" (whatever the host supports), "required" (every measure, or the process does not start) or "off".
	// Empty means "off".
	Mode string `json:"mode,omitempty"`
	// User is the process's own UID and GID, or 0 if it has none. Group is a supplementary group that may read the PKI
	// directory.
	User  uint32 `json:"user,omitempty"`
	Group uint32 `json:"group,omitempty"`
	// Root is an empty directory on which the process may mount, because it has its own mount namespace. If it has
	// none, Root is empty and Why gives the reason.
	Root string `json:"root,omitempty"`
	Why  string `json:"why,omitempty"`
	// Strict kills the process on any system call that is not on its allowlist.
	Strict bool `json:"strict,omitempty"`
	// Without lists measures that the operator knows this host can't apply. They are not required.
	Without []string `json:"without,omitempty"`
}

// The measures of a confinement.
const (
	OwnFiles       = "own-files"       // a root directory with only the process's own files
	Limits         = "limits"          // resource limits
	OwnUser        = "own-user"        // a dedicated user and group
	NoCapabilities = "no-capabilities" // no capabilities, and no way to gain any
	SystemCalls    = "system-calls"    // a system call allowlist
)

// PartialConfinementPrefix starts Status.Confinement if measures are missing. Each of them follows, with its reason in
// brackets.
const PartialConfinementPrefix = "partial: "

// SandboxGap is a measure that a process could not apply.
type SandboxGap struct {
	Measure string `json:"measure"`
	Cgo     bool   `json:"cgo,omitempty"` // because the binary was built with cgo
}

// Modes of a Confinement.
const (
	ConfineAuto     = "auto"
	ConfineRequired = "required"
	ConfineOff      = "off"
)

// Off reports whether confinement is disabled.
func (c Confinement) Off() bool { return c.Mode == "" || c.Mode == ConfineOff }

// FirmwareImage names the two files of UEFI firmware (vmm/firmware.ReadImage).
type FirmwareImage struct {
	Code string `json:"code,omitempty"`
	Vars string `json:"vars,omitempty"`
	// SWTPM is for FindSWTPM.
	SWTPM string `json:"swtpm,omitempty"`
	// BIOS and VGABIOS are for vmm/firmware.ReadBIOS.
	BIOS    string `json:"bios,omitempty"`
	VGABIOS string `json:"vga_bios,omitempty"`
}

// ProcessTimeouts are in nanoseconds in JSON; 0 means the default.
type ProcessTimeouts struct {
	// Silence is how long the stream may be silent before a side asks Raft.
	Silence time.Duration `json:"silence_ns,omitempty"`
	// Heartbeat is the interval of heartbeats on an idle stream.
	Heartbeat time.Duration `json:"heartbeat_ns,omitempty"`
	// MaxEpoch limits the length of an epoch that nothing else ends.
	MaxEpoch time.Duration `json:"max_epoch_ns,omitempty"`
	// Retry is the delay before an unanswered request is repeated.
	Retry time.Duration `json:"ask_again_ns,omitempty"`
	// DiskLock bounds the wait for a predecessor that still holds a disk.
	DiskLock time.Duration `json:"disk_lock_ns,omitempty"`
}

// The defaults of ProcessTimeouts and of sizes.
const (
	DefaultSilence      = 100 * time.Millisecond
	DefaultHeartbeat    = 28 * time.Millisecond // three fit into DefaultSilence, and the last may be late
	DefaultMaxEpoch     = 100 * time.Millisecond
	DefaultRetry        = 50 * time.Millisecond
	DefaultDiskLock     = 10 * time.Second
	DefaultJournalBytes = 256 << 20
)

// SyncSilenceFactor multiplies ProcessTimeouts.Silence on both sides while a replica is being synchronized.
const SyncSilenceFactor = 10

// YieldTime returns how long a primary on a lossy link waits for its replica to take over. The replica notices a lost
// stream up to two silence timeouts later than the primary, and then lets the primary go first for another one.
func YieldTime(silence time.Duration) time.Duration {
	return 4*cmp.Or(silence, DefaultSilence) + time.Second
}

// Exit codes of a data-plane process. The daemon uses them to decide whether to start another one.
const (
	ExitDone      = 0  // the guest was stopped, or the process was told to abandon its copy
	ExitFailed    = 1  // see the log for the reason
	ExitUsage     = 2  // the configuration is invalid
	ExitDiskBusy  = 10 // another process holds a disk
	ExitReplaced  = 11 // it lost the guest to its peer, drained its disks and marked them outdated; start a new incarnation as the next replica
	ExitDiscarded = 12 // its copy of the memory is obsolete (stream replaced, or guest gone solo); start a new incarnation as the next replica
)

// The kinds of Command.
const (
	CommandSwitchover  = "switchover"
	CommandPowerButton = "power-button"
	CommandKill        = "kill"     // stop at once
	CommandReset       = "reset"    // reboot the guest at once
	CommandDump        = "dump"     // write the memory of a paused guest to Path
	CommandAbandon     = "abandon"  // exit, because the replica is no longer wanted
	CommandRelease     = "release"  // continue without the replica, so that another host can replace it
	CommandBalloon     = "balloon"  // let the guest keep MemoryBytes of its memory, and reclaim the rest
	CommandThaw        = "thaw"     // thaw the file systems about to be frozen after at most ThawSeconds; 0 means that they have been thawed
	CommandAnnounce    = "announce" // announce the guest's location to the network again
	CommandMedium      = "medium"   // insert the attached file into Drive; without a file, empty it, and Unavailable gives the reason if that is unintended
	CommandType        = "type"     // send Input to the guest's console
	CommandEventWriter = "scribe"   // the attached socket connects to a new event writer, which replaces a dead one
	// CommandAcceptInconsistent means that an operator accepts a disk that a synchronization left half overwritten. It
	// is sent before the Start entry with the accepted loss is proposed; without it the process refuses to boot from
	// such a disk. For a disk that is merely outdated, the applied Start is enough.
	CommandAcceptInconsistent = "accept-inconsistent"
)

// ErrConfig means that a ProcessConfig is unusable.
var ErrConfig = errors.New("data-plane configuration")

// WithDefaults returns c with defaults for unset timeouts and JournalBytes.
func (c ProcessConfig) WithDefaults() ProcessConfig {
	for _, d := range []struct {
		v *time.Duration
		d time.Duration
	}{
		{&c.Timeouts.Silence, DefaultSilence}, {&c.Timeouts.Heartbeat, DefaultHeartbeat},
		{&c.Timeouts.MaxEpoch, DefaultMaxEpoch}, {&c.Timeouts.Retry, DefaultRetry},
		{&c.Timeouts.DiskLock, DefaultDiskLock},
	} {
		if *d.v == 0 {
			*d.v = d.d
		}
	}
	if c.JournalBytes == 0 {
		c.JournalBytes = DefaultJournalBytes
	}
	return c
}

// Validate returns an error that lists all problems of c.
func (c ProcessConfig) Validate() error {
	var errs []error
	need := func(ok bool, format string, a ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, a...))
		}
	}
	need(c.Guest != "", "guest is not named")
	need(c.ProcessID.Host != "", "party.host is empty")
	need(c.ProcessID.Incarnation != 0, "party.incarnation must not be 0")
	need(c.Spec.MemoryBytes > 0, "spec.memory_bytes is 0")
	need(c.Spec.CPUs > 0, "spec.cpus is 0")
	need(c.Spec.Kernel != "" || c.Spec.Firmware != "", "spec.kernel and spec.firmware are empty")
	all := len(c.Spec.AllDisks())
	need(len(c.Disks) == all, "%d disk paths for the %d disks of the spec", len(c.Disks), all)
	need(len(c.Taps) == len(c.Spec.Nets), "%d taps for the %d NICs of the spec", len(c.Taps), len(c.Spec.Nets))
	need(c.Journal != "" || len(c.Disks) == 0, "journal has no path")
	need(c.ControlSocket != "", "control_socket is empty")
	need(c.EventLog != "", "event_log is empty: nothing may change its role unlogged")
	need(c.PKI != "" || c.StreamListen == "", "pki is empty: a checkpoint stream needs certificates")
	need(c.Confine.Off() || c.Confine.Mode == ConfineAuto || c.Confine.Mode == ConfineRequired, "confine.mode is %q", c.Confine.Mode)
	t := c.Timeouts
	need(t.Silence >= 0 && t.Heartbeat >= 0 && t.MaxEpoch >= 0 && t.Retry >= 0 && t.DiskLock >= 0, "a timeout is negative")
	need(t.Heartbeat == 0 || t.Silence == 0 || t.Silence >= 2*t.Heartbeat,
		"timeouts.silence (%v) must be at least twice timeouts.heartbeat (%v)", t.Silence, t.Heartbeat)
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// ReadProcessConfig reads a file that the daemon wrote, applies defaults and validates the result. It rejects unknown
// keys.
func ReadProcessConfig(path string) (ProcessConfig, error) {
	f, err := os.Open(path)
	if err != nil {
		return ProcessConfig{}, fmt.Errorf("%w: %w", ErrConfig, err)
	}
	defer f.Close()
	d := json.NewDecoder(io.LimitReader(f, MaxMessageBytes))
	d.DisallowUnknownFields()
	var c ProcessConfig
	if err := d.Decode(&c); err != nil {
		return ProcessConfig{}, fmt.Errorf("%w: %s: %w", ErrConfig, path, err)
	}
	c = c.WithDefaults()
	if err := c.Validate(); err != nil {
		return ProcessConfig{}, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}
