// Package ipc is the conversation between a host's daemon and its data-plane processes, one Unix
// socket a process. The process listens, so that a restarted daemon finds it again; a process whose
// daemon is away goes on in the mode that it has. Messages are JSON objects, each preceded by its
// length as a little-endian u32.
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

// MaxMessageBytes bounds one message; assignments take hundreds of bytes.
const MaxMessageBytes = 1 << 20

// Message is anything that either side says. Exactly one field is set, File and EncryptTo aside.
type Message struct {
	// Daemon to process.

	// Assignment is the newest that the host's own Raft log has applied. It is sent at connection
	// and after every change; only this can start a guest.
	Assignment *raftstate.Assignment `json:"assignment,omitempty"`
	// EncryptTo comes with an Assignment, and is the key for the memory of a suspended guest.
	EncryptTo encryption.PublicKey `json:"encrypt_to,omitempty"`
	// Answer settles a proposal of this process, or says that its outcome is not known yet (the
	// process holds its output and asks again).
	Answer *Answer `json:"answer,omitempty"`
	// Peer tells a primary where its guest's would-be replica listens; a zero ProcessID: there is none.
	Peer *Peer `json:"peer,omitempty"`
	// Order is an operator's wish. File, which travels beside the message, is what it needs open.
	Order *Order   `json:"order,omitempty"`
	File  *os.File `json:"-"`

	// Process to daemon.

	// Hello is the first message of the process on each connection.
	Hello *Hello `json:"hello,omitempty"`
	// Proposal asks for a Raft entry. It may be repeated with the same ID.
	Proposal *raftstate.Command `json:"proposal,omitempty"`
	// Status is sent after every change and a few times a second.
	Status *Status `json:"status,omitempty"`
	// Gap is sent once when a replica has resumed the guest. The daemon replays the frames that it has captured in that time.
	Gap *Gap `json:"gap,omitempty"`
}

// Answer is the outcome of a proposal.
type Answer struct {
	ID      string             `json:"id"`
	Unknown string             `json:"unknown,omitempty"` // why the outcome isn't known; Verdict is nil then
	Verdict *raftstate.Verdict `json:"verdict,omitempty"`
}

// Peer is the peer's data-plane process.
type Peer struct {
	ProcessID raftstate.ProcessID `json:"party"`
	Address   string              `json:"address"` // host:port of its checkpoint stream
	// Also are the same for further links, in the operator's order.
	Also []string `json:"also,omitempty"`
	// Shared says that other guests' checkpoints go over the links as well: filling a replica makes room for them.
	Shared bool `json:"shared,omitempty"`
	// Runs says that it follows RunsBeside, and Crowded that its host has no processors to spare for that.
	Runs    bool `json:"runs,omitempty"`
	Crowded bool `json:"crowded,omitempty"`
	// Health says that it follows ReportsHealth.
	Health bool `json:"health,omitempty"`
	// Patches says that it follows ReadsPatches.
	Patches bool `json:"patches,omitempty"`
	// Bulk says that it follows ReadsBulk.
	Bulk bool `json:"bulk,omitempty"`
	// Queries says that it follows AnswersQueries.
	Queries bool `json:"queries,omitempty"`
	// Mirrors says that it supports mirror mode.
	Mirrors bool `json:"mirrors,omitempty"`
	// Staged says that the cluster supports that too, so that a new replica becomes a mirror before it gets the memory.
	Staged bool `json:"staged,omitempty"`
	// Wait says that it is another guest's turn to synchronize with that host.
	Wait bool `json:"wait,omitempty"`
	// Silent says that its daemon does not respond.
	Silent bool `json:"silent,omitempty"`
}

// Same reports that two are the same process, to be reached in the same ways.
func (p Peer) Same(o Peer) bool {
	return p.ProcessID == o.ProcessID && p.Address == o.Address && slices.Equal(p.Also, o.Also)
}

// Equal reports that two are the same, and that the same is said of them.
func (p Peer) Equal(o Peer) bool {
	return p.Same(o) && p.Health == o.Health &&
		p.Shared == o.Shared && p.Runs == o.Runs && p.Crowded == o.Crowded && p.Patches == o.Patches && p.Queries == o.Queries && p.Mirrors == o.Mirrors && p.Silent == o.Silent &&
		p.Staged == o.Staged && p.Wait == o.Wait && p.Bulk == o.Bulk
}

// Addresses are all of them, in the operator's order.
func (p Peer) Addresses() []string { return append([]string{p.Address}, p.Also...) }

// Order is an operator's wish. Its outcome shows in Status and in assignments.
type Order struct {
	Kind string `json:"kind"` // "switchover", "power-button", "kill" (stop at once), "abandon" (a replica that is not wanted any more: exit), "balloon"

	// Again says that a power button is pressed once more: the event log has the first time.
	Again       bool       `json:"again,omitempty"`
	MemoryBytes uint64     `json:"memory_bytes,omitempty"` // of a balloon order
	ThawSeconds float64    `json:"thaw_seconds,omitempty"` // of a thaw order
	Path        string     `json:"path,omitempty"`         // of a dump, a backup, or a medium
	Disk        int        `json:"disk,omitempty"`         // of a backup order
	Files       int        `json:"files,omitempty"`        // of all orders for a backup
	Generation  bool       `json:"generation,omitempty"`   // of a plug order
	Stream      bool       `json:"stream,omitempty"`       // of a backup order: the file is a connection (BackupDisk)
	Near        bool       `json:"near,omitempty"`         // of a backup order with Stream: the daemon wants StreamNear
	Input       []byte     `json:"input,omitempty"`        // that was typed
	Drive       int        `json:"drive,omitempty"`        // of a medium
	Lacks       string     `json:"lacks,omitempty"`        // why this host can't put the medium into the drive
	Why         string     `json:"why,omitempty"`          // an export is stopped
	Damage      *Damage    `json:"damage,omitempty"`       // of a damage order
	VLANs       []int      `json:"vlans,omitempty"`        // of OrderVLANs
	DiskFault   *DiskFault `json:"disk_fault,omitempty"`
	LinkFault   *LinkFault `json:"link_fault,omitempty"`

	Screen *ScreenQuestion `json:"screen,omitempty"`   // of a screen order
	Ahead  *Peer           `json:"ahead,omitempty"`    // of OrderAhead
	Lease  time.Duration   `json:"lease_ns,omitempty"` // of OrderMemory and OrderRestart; 0 withdraws it

	EncryptTo encryption.PublicKey `json:"encrypt_to,omitempty"` // of a dump

	Plug uint32      `json:"plug,omitempty"` // of a plug order
	Fork *ForkLimits `json:"fork,omitempty"` // of a fork order
	// MemoryRoom, in a backup order with Stream, asks for the guest's memory, too. So many bytes may be kept meanwhile of what the guest overwrites.
	MemoryRoom int64 `json:"memory_room,omitempty"`
	// Alone, with MemoryRoom, says that the guest runs in this process, and may stand still. One that is taken over meanwhile is not made to.
	Alone bool `json:"alone,omitempty"`
	// StreamOptions belong to a backup order with Near.
	StreamOptions *StreamOptions `json:"stream_options,omitempty"`
}

// Hello introduces a process.
type Hello struct {
	Guest     string              `json:"guest"`
	ProcessID raftstate.ProcessID `json:"party"`
	PID       int                 `json:"pid"`
	// TakesFiles says that the process can't open files of the host, and takes them with orders instead.
	TakesFiles bool `json:"takes_files,omitempty"`
	// Follows are the orders that it knows beside those of the first release.
	Follows       []string `json:"follows,omitempty"`
	StreamAddress string   `json:"stream_address"` // where its replica side listens for a checkpoint stream
	// ConsoleFrom is how long the console's log was when the process began: what the guest writes while it runs there comes behind.
	ConsoleFrom int64 `json:"console_from,omitempty"`
	// StreamAlso are further links' addresses, where it listens as well.
	StreamAlso []string `json:"stream_also,omitempty"`
}

// ConsoleMax is how much one answer has of what a guest has written to its console, in bytes: the newest part.
const ConsoleMax = 256 << 10

// Role is what a process is doing at the moment.
type Role string

const (
	RoleWaiting Role = "waiting" // has a machine ready, no right to anything: a replica before its first stream
	RolePrimary Role = "primary"
	RoleReplica Role = "replica"
	RoleLoser   Role = "loser" // has learned of a higher term, drains its disk
)

// ErrTooLong says that a message exceeds MaxMessageBytes.
var ErrTooLong = errors.New("control message too long")

// Conn is one end of the conversation. Send may be called from several goroutines, Receive from one.
type Conn struct {
	c     net.Conn
	r     io.Reader
	files *fileReader // nil: none are taken
	mu    sync.Mutex
}

// NewConn wraps a connection.
func NewConn(c net.Conn) *Conn { return &Conn{c: c, r: c} }

// Close ends the conversation; a blocked Receive returns an error.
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

// Receive reads the next message. io.EOF says that the other side is gone.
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
