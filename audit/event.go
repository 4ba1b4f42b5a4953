package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// MaxLine is the maximum length of a line in bytes, including its newline.
const MaxLine = 64 << 10

// Kind is the type of an event.
type Kind string

// The kinds that Pollux writes. The keys of Detail follow each colon; most kinds also have "reason".
const (
	DaemonStart Kind = "daemon-start" // the daemon has started: version
	DaemonStop  Kind = "daemon-stop"  // the daemon is shutting down gracefully
	GuestStart  Kind = "guest-start"  // a data-plane process is about to run the guest
	GuestStop   Kind = "guest-stop"   // the guest stops and stays off: power-off, operator's request
	GuestReset  Kind = "guest-reset"  // the guest reboots: reason
	GuestKept   Kind = "guest-kept"   // the guest has crashed and is paused, by its policy: event
	GuestCrash  Kind = "guest-crash"  // the guest's kernel has crashed and handles that itself: reason
	GuestDump   Kind = "guest-dump"   // the guest's memory was written to a file on this host: path, bytes
	GuestBackup Kind = "guest-backup" // the guest's disks were copied to files on this host: path
	Protect     Kind = "protect"      // a replica becomes eligible for failover: epoch, replica
	GoSolo      Kind = "go-solo"      // output is no longer held
	RoleChange  Kind = "role-change"  // this host's role for a guest changes: from, to
	Takeover    Kind = "takeover"     // the replica becomes primary because the primary is lost: epoch
	Switchover  Kind = "switchover"   // the roles are exchanged on request: epoch
	Surrender   Kind = "surrender"    // the primary hands the guest over because of its own fault
	Fault       Kind = "fault"        // something is broken: what, where
	Heal        Kind = "heal"         // a page or block was repaired from the peer's copy
	Fence       Kind = "fence"        // a host is powered off, or fences itself: agent, target, outcome
	DiskMark    Kind = "disk-mark"    // a disk copy becomes current, outdated or inconsistent
	Membership  Kind = "membership"   // a host or witness joins, leaves, or changes its vote
	Operator    Kind = "operator-order"
	Alert       Kind = "alert"      // a receiver was notified of alarms, or is unreachable: receiver, new, over, still, error
	Access      Kind = "access"     // an API request or a join was denied: from, reason
	LogRepair   Kind = "log-repair" // a torn append was truncated: bytes, text
	LogTrim     Kind = "log-trim"   // the oldest segment of the log is deleted: file, from, through, hash
	LogBreak    Kind = "log-break"  // the log was moved, truncated or replaced: reason, and the last known line: through, hash
	// A guest process's measurements of a failover or switchover: its role, "survivor" or "loser", epochs and times.
	Evidence Kind = "evidence"
	// `pollux qualify` has made a report: verdict, summary, machines, version, and the report's file and sha256.
	Qualification Kind = "qualification"
	// The outcome of an operation, including one that was refused at once: what, outcome, reason, order_id, address.
	OrderOutcome Kind = "order-outcome"
	// A task has ended on this member: task, order_id, what, name, began, outcome, reason, stop_order.
	TaskEnd Kind = "task-end"
	// A user has read, exported or reviewed events: what, address, and the selection.
	LogUsed Kind = "log-used"
	// A user has viewed the guest's output: what, address.
	GuestViewed Kind = "guest-viewed"
	// A witness has applied a change of who may run the guest: change, index, mode, primary, replica, and the previous
	// values with the prefix from_.
	Assignment Kind = "assignment"
	// An event about sealed logs: what, and member or log.
	LogSeal Kind = "log-seal"
	// A restore, a revert or a clone has ended on this host: what, from, error.
	GuestRestore Kind = "guest-restore"
	// A snapshot on this host was created, has failed, or was deleted: what, snapshot, error.
	GuestSnapshot Kind = "guest-snapshot"
	// The memory of a suspended guest was written to a file on this host: path, bytes, seconds; or error.
	GuestSuspend Kind = "guest-suspend"
	// A guest's process has acquired or released a hot-plug disk or NIC: device, slot, outcome.
	GuestDevice Kind = "guest-device"
	// An export of the guest's disks on this host has ended: reason, seconds, kept_bytes.
	GuestExport Kind = "guest-export"
	// An action of a backup plan: outcome, and path or error.
	BackupPlan Kind = "backup-plan"
	// The outcome of copying a guest to or from another site: site, outcome, and number, path or error.
	SiteCopy Kind = "site-copy"
	// The outcome of a site test, or of a guest in it: site, id, outcome and text.
	SiteTest Kind = "site-test"
	// A fork of the guest's replica was probed on this host: id, outcome, epoch, probes, answer_seconds or reason, and
	// the result of its comparison.
	Drill Kind = "drill"

	// A part of an incident, named by "incident": an unplanned change of roles, a recovery, an unreachable host, or a
	// host's measurements.
	Incident Kind = "incident"
)

// Kinds returns all kinds.
func Kinds() []Kind {
	return []Kind{
		DaemonStart, DaemonStop, GuestStart, GuestStop, GuestReset, GuestKept, GuestDump, GuestBackup, GuestExport, Protect, GoSolo, RoleChange, Takeover, Switchover,
		Surrender, Fault, Heal, Fence, DiskMark, Membership, Operator, Alert, Access, LogRepair, LogTrim, LogBreak, Qualification,
		Evidence,
		OrderOutcome, TaskEnd, LogUsed, GuestViewed, Assignment,
		GuestRestore, GuestSnapshot,
		GuestSuspend, GuestDevice, GuestCrash,
		SiteCopy, SiteTest, BackupPlan,
		LogSeal,
		Drill,
		Incident,
	}
}

// Event is one line of the log. To append one, Kind is required. The log sets Seq, Host, Prev and Hash, and Time if it
// is zero.
type Event struct {
	Seq    uint64         `json:"seq"`
	Time   time.Time      `json:"time"`
	Host   string         `json:"host"`
	Kind   Kind           `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"` // "daemon", "dataplane", or the operator's user name
	Detail map[string]any `json:"detail,omitempty"`
	Prev   string         `json:"prev"`
	Hash   string         `json:"hash"`
}

const (
	hashHead = `,"hash":"`
	hashTail = `"}` + "\n"
	hashSize = len(hashHead) + 2*sha256.Size + len(hashTail)
)

// genesis is the prev of the first line.
var genesis = hex.EncodeToString(make([]byte, sha256.Size))

// encode sets Hash and returns the line.
func (e *Event) encode() ([]byte, error) {
	if e.Kind == "" {
		return nil, errors.New("the event has no kind")
	}
	e.Hash = ""
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(e); err != nil {
		return nil, fmt.Errorf("encode the event: %w", err)
	}
	// The JSON ends in an empty hash.
	body := b.Bytes()[:b.Len()-len(hashHead)-len(hashTail)]
	sum := sha256.Sum256(body)
	e.Hash = hex.EncodeToString(sum[:])
	line := append(body, hashHead+e.Hash+hashTail...)
	if len(line) > MaxLine {
		return nil, fmt.Errorf("the event takes %d bytes, a line holds at most %d: shorten its detail", len(line), MaxLine)
	}
	return line, nil
}

// decode parses a line, including its newline, and verifies its hash. Its error is human-readable.
func decode(line []byte) (Event, error) {
	if len(line) < hashSize || len(line) > MaxLine || !bytes.HasSuffix(line, []byte(hashTail)) {
		return Event{}, errors.New("is not an event line")
	}
	body, tail := line[:len(line)-hashSize], line[len(line)-hashSize:]
	if !bytes.HasPrefix(tail, []byte(hashHead)) {
		return Event{}, errors.New("does not end in a hash")
	}
	sum := sha256.Sum256(body)
	if got := string(tail[len(hashHead) : len(hashHead)+2*sha256.Size]); got != hex.EncodeToString(sum[:]) {
		return Event{}, errors.New("was changed: its content does not match its hash")
	}
	var e Event
	d := json.NewDecoder(bytes.NewReader(line))
	d.DisallowUnknownFields()
	if err := d.Decode(&e); err != nil {
		return Event{}, fmt.Errorf("is not valid JSON: %w", err)
	}
	// A forged line may repeat a member, so the raw prefix must match the decoded Seq.
	if !bytes.HasPrefix(line, seqPrefix(e.Seq)) {
		return Event{}, errors.New("does not begin with its sequence number")
	}
	return e, nil
}

// seqPrefix returns the prefix of the line with the given number.
func seqPrefix(seq uint64) []byte {
	return append(strconv.AppendUint([]byte(`{"seq":`), seq, 10), `,"time":"`...)
}

// checkFollows returns an error unless e is the successor of the line with the given number and hash.
func (e *Event) checkFollows(seq uint64, hash string) error {
	if e.Seq != seq+1 {
		return fmt.Errorf("has sequence number %d, expected %d: lines are missing, moved or repeated", e.Seq, seq+1)
	}
	if e.Prev != hash {
		return errors.New("does not continue the line before: one of the two was replaced")
	}
	return nil
}
