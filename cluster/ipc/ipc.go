// Package ipc defines the protocol between a host's daemon and its data-plane processes, with one Unix socket per
// process. The process listens, so a restarted daemon can reconnect; while the daemon is down the process continues in
// its current mode. Each message is a JSON object, preceded by its length as a little-endian uint32.
package ipc

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/encryption"
)

// MaxMessageBytes limits the size of a message. An assignment takes a few hundred bytes.
const MaxMessageBytes = 1 << 20

// Message is the envelope for both directions. Apart from File and EncryptTo, exactly one field is set.
type Message struct {
	// Daemon to process.

	// Assignment is the newest one that the host's own Raft log has applied. It is sent on connection and after every
	// change. Nothing else can start a guest.
	Assignment *raftstate.Assignment `json:"assignment,omitempty"`
	// EncryptTo accompanies an Assignment. It is the key that encrypts the memory of a suspended guest.
	EncryptTo encryption.PublicKey `json:"encrypt_to,omitempty"`
	// Answer reports the outcome of one of this process's proposals. If that is still unknown, the process holds its
	// output and proposes again.
	Answer *Answer `json:"answer,omitempty"`
	// Peer gives a primary the address of its prospective replica. A zero ProcessID means that there is none.
	Peer *Peer `json:"peer,omitempty"`
	// Command is a request to the process. File is the open file that it needs, if any, and is passed out of band.
	Command *Command `json:"order,omitempty"`
	File    *os.File `json:"-"`

	// Process to daemon.

	// Hello is the first message of the process on each connection.
	Hello *Hello `json:"hello,omitempty"`
	// Proposal requests a Raft entry. It may be repeated with the same ID.
	Proposal *raftstate.Command `json:"proposal,omitempty"`
	// Status is sent after every change and a few times a second.
	Status *Status `json:"status,omitempty"`
	// Gap is sent once, when a replica has resumed the guest. The daemon replays the frames that it captured in that
	// interval.
	Gap *Gap `json:"gap,omitempty"`
}

// Answer is the outcome of a proposal.
type Answer struct {
	ID      string             `json:"id"`
	Unknown string             `json:"unknown,omitempty"` // why the outcome is unknown; Verdict is then nil
	Verdict *raftstate.Verdict `json:"verdict,omitempty"`
}

// Peer describes the guest's data-plane process on the other host.
type Peer struct {
	ProcessID raftstate.ProcessID `json:"party"`
	Address   string              `json:"address"` // host:port of its checkpoint stream
	// ExtraAddresses are its addresses on further links, in the configured order.
	ExtraAddresses []string `json:"also,omitempty"`
	// Shared is true if other guests' checkpoints use the same links. A replica sync then leaves bandwidth for them.
	Shared bool `json:"shared,omitempty"`
	// SupportsLockstep is true if the process has CapLockstep. CPUBusy is true if its host has no spare CPUs for that.
	SupportsLockstep bool `json:"runs,omitempty"`
	CPUBusy          bool `json:"crowded,omitempty"`
	// Health is true if the process has CapHealthProbes.
	Health bool `json:"health,omitempty"`
	// Patches is true if the process has CapPatches.
	Patches bool `json:"patches,omitempty"`
	// Bulk is true if the process has CapBulk.
	Bulk bool `json:"bulk,omitempty"`
	// History is true if the process has CapHistory.
	History bool `json:"history,omitempty"`
	// Queries is true if the process has CapBlockQueries.
	Queries bool `json:"queries,omitempty"`
	// Mirrors is true if the process supports mirror mode.
	Mirrors bool `json:"mirrors,omitempty"`
	// Staged is true if the cluster supports it too, so that a new replica becomes a mirror before it receives the
	// memory.
	Staged bool `json:"staged,omitempty"`
	// Wait is true if it is another guest's turn to synchronize with that host.
	Wait bool `json:"wait,omitempty"`
	// Unresponsive is true if that host's daemon does not respond.
	Unresponsive bool `json:"silent,omitempty"`
}

// Same reports whether p and o are the same process with the same addresses.
func (p Peer) Same(o Peer) bool {
	return p.ProcessID == o.ProcessID && p.Address == o.Address && slices.Equal(p.ExtraAddresses, o.ExtraAddresses)
}

// Equal reports whether p and o are equal in all fields.
func (p Peer) Equal(o Peer) bool {
	return p.Same(o) && p.Health == o.Health &&
		p.Shared == o.Shared && p.SupportsLockstep == o.SupportsLockstep && p.CPUBusy == o.CPUBusy && p.Patches == o.Patches && p.Queries == o.Queries && p.Mirrors == o.Mirrors && p.Unresponsive == o.Unresponsive &&
		p.Staged == o.Staged && p.Wait == o.Wait && p.Bulk == o.Bulk && p.History == o.History
}

// Addresses returns all of the peer's addresses, in the configured order.
func (p Peer) Addresses() []string { return append([]string{p.Address}, p.ExtraAddresses...) }

// Command is a request from the daemon to a process. Its outcome shows in Status and in assignments.
type Command struct {
	Kind string `json:"kind"` // one of the Command constants, such as CommandSwitchover

	// Again marks a repeat: a further press of the power button, which is not logged again, or a further file of the
	// same command.
	Again       bool       `json:"again,omitempty"`
	MemoryBytes uint64     `json:"memory_bytes,omitempty"` // for CommandBalloon
	ThawSeconds float64    `json:"thaw_seconds,omitempty"` // for CommandThaw
	Path        string     `json:"path,omitempty"`         // of a dump, a backup or a medium
	Disk        int        `json:"disk,omitempty"`         // for CommandBackup
	Files       int        `json:"files,omitempty"`        // number of messages that make up a backup
	Generation  bool       `json:"generation,omitempty"`   // for CommandPlug
	Stream      bool       `json:"stream,omitempty"`       // for CommandBackup: the file is a connection (BackupDisk)
	Near        bool       `json:"near,omitempty"`         // with Stream: the daemon wants StreamNear
	Input       []byte     `json:"input,omitempty"`        // for CommandType
	Drive       int        `json:"drive,omitempty"`        // for CommandMedium
	Unavailable string     `json:"lacks,omitempty"`        // why this host can't provide the file
	Reason      string     `json:"why,omitempty"`          // for CommandExportStop
	Damage      *Damage    `json:"damage,omitempty"`       // for CommandDamage
	VLANs       []int      `json:"vlans,omitempty"`        // for CommandVLANs
	DiskFault   *DiskFault `json:"disk_fault,omitempty"`
	LinkFault   *LinkFault `json:"link_fault,omitempty"`

	Screen        *ScreenRequest `json:"screen,omitempty"`   // for CommandScreen
	PreseedTarget *Peer          `json:"ahead,omitempty"`    // for CommandPreseed
	Lease         time.Duration  `json:"lease_ns,omitempty"` // for CommandMemory and CommandRestart; 0 cancels

	EncryptTo encryption.PublicKey `json:"encrypt_to,omitempty"` // for CommandDump

	Plug uint32      `json:"plug,omitempty"` // for CommandPlug
	Fork *ForkLimits `json:"fork,omitempty"` // for CommandFork and CommandExport
	// MemoryBufferBytes, in a CommandBackup with Stream, also requests the guest's memory. It limits the buffer for
	// pages that the guest overwrites during the copy.
	MemoryBufferBytes int64 `json:"memory_room,omitempty"`
	// MayPause, with MemoryBufferBytes, is true if the guest runs in this process and may be paused. A guest that fails
	// over to it in the meantime is not paused.
	MayPause bool `json:"alone,omitempty"`
	// Changes are the options of a CommandSendChanges.
	Changes *Changes `json:"changes,omitempty"`
	// StreamOptions apply to a CommandBackup with Near.
	StreamOptions *StreamOptions `json:"stream_options,omitempty"`
}

// Hello identifies a process and lists its capabilities.
type Hello struct {
	Guest     string              `json:"guest"`
	ProcessID raftstate.ProcessID `json:"party"`
	PID       int                 `json:"pid"`
	// AcceptsFiles is true if the process can't open host files, and receives them with commands instead.
	AcceptsFiles bool `json:"takes_files,omitempty"`
	// Capabilities lists the commands and features that the process supports beyond those of the first release.
	Capabilities  []string `json:"follows,omitempty"`
	StreamAddress string   `json:"stream_address"` // where it accepts a checkpoint stream as a replica
	// ConsoleOffset is the length of the console log when the process started. The guest's output in this process
	// follows it.
	ConsoleOffset int64 `json:"console_from,omitempty"`
	// ExtraStreamAddresses are the addresses on further links where it also listens.
	ExtraStreamAddresses []string `json:"stream_also,omitempty"`
}

// MaxConsoleBytes limits the console output in one response, which holds the newest part.
const MaxConsoleBytes = 256 << 10

// Role is a process's current role.
type Role string

const (
	RoleWaiting Role = "waiting" // has a VM ready but no rights: a replica before its first stream
	RolePrimary Role = "primary"
	RoleReplica Role = "replica"
	RoleLoser   Role = "loser" // has learned of a higher term, and is draining its disks
)

// ErrTooLong means that a message exceeds MaxMessageBytes.
var ErrTooLong = errors.New("control message too long")

// Conn is one end of a control connection. Send is safe for concurrent use; Receive must be called from one goroutine.
type Conn struct {
	c     net.Conn
	r     io.Reader
	files *fileReader // nil if files are not accepted
	mu    sync.Mutex
}

// NewConn wraps a connection.
func NewConn(c net.Conn) *Conn { return &Conn{c: c, r: c} }

// Close closes the connection. A blocked Receive returns an error.
func (c *Conn) Close() error { return c.c.Close() }

// Send writes one message.
func (c *Conn) Send(m Message) error {
	body, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encode control message: %w", err)
	}
	if len(body) > MaxMessageBytes {
		return fmt.Errorf("%w: %d bytes", ErrTooLong, len(body))
	}
	buf := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(body)), uint32(len(body)))
	c.mu.Lock()
	defer c.mu.Unlock()
	buf = append(buf, body...)
	if m.File != nil {
		err = c.sendFile(buf, m.File)
	} else {
		_, err = c.c.Write(buf)
	}
	if err != nil {
		return fmt.Errorf("send control message: %w", err)
	}
	return nil
}

// Receive reads the next message. It returns io.EOF if the other side has closed the connection.
func (c *Conn) Receive() (m Message, err error) {
	if c.files != nil {
		defer func() {
			m.File = c.files.take()
			if err != nil && m.File != nil {
				m.File.Close()
				m.File = nil
			}
		}()
	}
	var h [4]byte
	if _, err := io.ReadFull(c.r, h[:]); err != nil {
		return Message{}, err
	}
	n := binary.LittleEndian.Uint32(h[:])
	if n > MaxMessageBytes {
		return Message{}, fmt.Errorf("%w: %d bytes", ErrTooLong, n)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(c.r, body); err != nil {
		return Message{}, fmt.Errorf("read control message: %w", err)
	}
	if err := json.Unmarshal(body, &m); err != nil {
		return Message{}, fmt.Errorf("decode control message: %w", err)
	}
	return m, nil
}
