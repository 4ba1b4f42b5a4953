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

// MaxLine bounds a line, its newline included, in bytes.
const MaxLine = 64 << 10

// Kind says what an event is about.
type Kind string

// The kinds that Pollux writes. Detail holds what is particular to each; "reason" is in most of them.
const (
	DaemonStart Kind = "daemon-start" // the host daemon is up: version
	DaemonStop  Kind = "daemon-stop"  // the host daemon ends in an orderly way
	GuestStart  Kind = "guest-start"  // a data-plane process is about to run the guest
	GuestStop   Kind = "guest-stop"   // the guest stops for good: power-off, operator's order
	GuestReset  Kind = "guest-reset"  // the guest boots again: reason
	GuestKept   Kind = "guest-kept"   // the guest has died and stands still, as its policy is: event
	GuestCrash  Kind = "guest-crash"  // the guest's kernel has crashed and handles that itself: reason
	GuestDump   Kind = "guest-dump"   // the guest's memory was written to a file of this host: path, bytes
	GuestBackup Kind = "guest-backup" // the guest's disks were copied to files of this host: path
	Protect     Kind = "protect"      // a replica becomes entitled to take over: epoch, replica
	GoSolo      Kind = "go-solo"      // output does not wait any more
	RoleChange  Kind = "role-change"  // this host's part in a guest changes: from, to
	Takeover    Kind = "takeover"     // the replica becomes primary because the primary is lost: epoch
	Switchover  Kind = "switchover"   // roles exchanged by order: epoch
	Surrender   Kind = "surrender"    // the primary gives the guest away because of its own fault
	Fault       Kind = "fault"        // something is broken: what, where
	Heal        Kind = "heal"         // a page or block was replaced with the twin's copy
	Fence       Kind = "fence"        // a host is powered off, or fences itself: agent, target, outcome
	DiskMark    Kind = "disk-mark"    // a disk copy becomes current, outdated or inconsistent
	Membership  Kind = "membership"   // a host or witness joins, leaves, or changes its vote
	Operator    Kind = "operator-order"
	Alert       Kind = "alert"      // a receiver was told of alarms, or can't be reached: receiver, new, over, still, error
	Access      Kind = "access"     // somebody was turned away from the API or from joining: from, reason
	LogRepair   Kind = "log-repair" // the rest of an unfinished append was cut off: bytes, text
	LogTrim     Kind = "log-trim"   // the oldest segment of the log is deleted: file, from, through, hash
	LogBreak    Kind = "log-break"  // somebody has moved, cut or replaced the log: reason, and the last line before that: through, hash
	// What a guest's process has measured of a takeover or a switchover: its role, "survivor" or "loser", epochs and times.
	Evidence Kind = "evidence"
	// `pollux qualify` has made a report: verdict, summary, machines, version, and the report's file and sha256.
	Qualification Kind = "qualification"
	// What has come of an order, also of one that was refused at once: what, outcome, reason, order_id, address.
	OrderOutcome Kind = "order-outcome"
	// A task has ended on this member: task, order_id, what, name, began, outcome, reason, stop_order.
	TaskEnd Kind = "task-end"
	// Somebody has read, exported or reviewed events: what, address, and which ones.
	LogUsed Kind = "log-used"
	// Somebody has looked at what the guest shows: what, address.
	GuestViewed Kind = "guest-viewed"
	// A witness has applied a change of who may run the guest: change, index, mode, primary, replica, and from_ each what was before.
	Assignment Kind = "assignment"
	// Something about sealed logs: what, and member or log.
	LogSeal Kind = "log-seal"
	// A restore, a revert or a clone has ended on this host: what, from, error.
	GuestRestore Kind = "guest-restore"
	// A snapshot was made on this host, has failed, or is gone: what, snapshot, error.
	GuestSnapshot Kind = "guest-snapshot"
	// The memory of a suspended guest was written to a file of this host: path, bytes, seconds; or error.
	GuestSuspend Kind = "guest-suspend"
	// A process of the guest has got a disk or a network card for hot plug, or has given one up: device, slot, outcome.
	GuestDevice Kind = "guest-device"
	// An export of the guest's disks on this host is over: reason, seconds, kept_bytes.
	GuestExport Kind = "guest-export"
	// What a plan for backups has done: outcome, and path or error.
	BackupPlan Kind = "backup-plan"
	// What has come of a copy of a guest at another site, or of one from there: site, outcome, and number, path or error.
	SiteCopy Kind = "site-copy"
	// A fork of the guest's replica was probed on this host: id, outcome, epoch, probes, answer_seconds or reason, and what has come of its comparison.
	Drill Kind = "drill"

	// A part of an incident, named by "incident": an unplanned change of roles, a recovery, an unreachable host, or a host's measurements.
	Incident Kind = "incident"
)

// Kinds are all of them.
func Kinds() []Kind {
	return []Kind{
		DaemonStart, DaemonStop, GuestStart, GuestStop, GuestReset, GuestKept, GuestDump, GuestBackup, GuestExport, Protect, GoSolo, RoleChange, Takeover, Switchover,
		Surrender, Fault, Heal, Fence, DiskMark, Membership, Operator, Alert, Access, LogRepair, LogTrim, LogBreak, Qualification,
		Evidence,
		OrderOutcome, TaskEnd, LogUsed, GuestViewed, Assignment,
		GuestRestore, GuestSnapshot,
		GuestSuspend, GuestDevice, GuestCrash,
		SiteCopy, BackupPlan,
		LogSeal,
		Drill,
		Incident,
	}
}

// Event is one line. Of an event to be appended, Kind is required; Seq, Host, Prev and Hash are
// set by the log, and so is Time where it is zero.
type Event struct {
	Seq    uint64         `json:"seq"`
	Time   time.Time      `json:"time"`
	Host   string         `json:"host"`
	Kind   Kind           `json:"kind"`
	Guest  string         `json:"guest,omitempty"`
	Term   uint64         `json:"term,omitempty"`
	Actor  string         `json:"actor,omitempty"` // who: "daemon", "dataplane", or the operator's user name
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
	// What json wrote ends in an empty hash.
	body := b.Bytes()[:b.Len()-len(hashHead)-len(hashTail)]
	sum := sha256.Sum256(body)
	e.Hash = hex.EncodeToString(sum[:])
	line := append(body, hashHead+e.Hash+hashTail...)
	if len(line) > MaxLine {
		return nil, fmt.Errorf("the event takes %d bytes, a line holds at most %d: shorten its detail", len(line), MaxLine)
	}
	return line, nil
}

// decode parses a line, newline included, and checks it against its own hash. The reason that it gives is
// for people.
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
	// A line that this package did not write may repeat a member; the bytes must say what Event says.
	if !bytes.HasPrefix(line, seqPrefix(e.Seq)) {
		return Event{}, errors.New("does not begin with its sequence number")
	}
	return e, nil
}

// seqPrefix is the beginning of the line with that number.
func seqPrefix(seq uint64) []byte {
	return append(strconv.AppendUint([]byte(`{"seq":`), seq, 10), `,"time":"`...)
}

// follows says what is wrong with e as the line after the one with that number and hash.
func (e *Event) follows(seq uint64, hash string) error {
	if e.Seq != seq+1 {
		return fmt.Errorf("has sequence number %d, expected %d: lines are missing, moved or repeated", e.Seq, seq+1)
	}
	if e.Prev != hash {
		return errors.New("does not continue the line before: one of the two was replaced")
	}
	return nil
}
