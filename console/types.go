// Package console is for programs that ask or order something of a cluster. Its types are the documented, stable form of everything that is asked and
// answered, as JSON under /api/v1: on the daemon's Unix socket, and over TLS for users with a token where api_address is set. The command line is one
// client of it among others. What answers is package api.
package console

import (
	"fmt"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Code says what kind of error it was, for programs. Codes are stable.
type Code string

const (
	CodeInvalid           Code = "invalid"            // the request can't be understood or breaks a rule
	CodeNoSuchGuest       Code = "no_such_guest"      //
	CodeExists            Code = "exists"             // a guest of that name is there already
	CodeNoQuorum          Code = "no_quorum"          // no majority of the voters answers: nothing was changed
	CodeUnprotected       Code = "unprotected"        // it needs a protected guest, and this one is not
	CodeTimeout           Code = "timeout"            // it was asked for, and has not come about in time
	CodeUnknown           Code = "outcome_unknown"    // nobody can say yet whether the change was committed
	CodeNeedsConfirmation Code = "needs_confirmation" // dangerous, and not confirmed by the guest's name
	CodeRefused           Code = "refused"            // the state does not allow it; the message says why
	CodeOutdated          Code = "outdated"           // the request's revision is no longer current
	CodeUnauthorized      Code = "unauthorized"       // the token is missing, or not good
	CodeForbidden         Code = "forbidden"          // the user's role does not reach that far
	CodeTooMany           Code = "too_many_requests"  // later again; the header Retry-After says when
	CodeUnavailable       Code = "unavailable"        // the daemon, or the one that would have to act, can't be reached
	CodeFailed            Code = "failed"             // anything else
)

// HTTPStatus is the status that goes with a code.
func (c Code) HTTPStatus() int {
	switch c {
	case CodeInvalid:
		return http.StatusBadRequest
	case CodeNoSuchGuest:
		return http.StatusNotFound
	case CodeExists, CodeRefused, CodeUnprotected, CodeOutdated:
		return http.StatusConflict
	case CodeNeedsConfirmation:
		return http.StatusPreconditionRequired
	case CodeUnauthorized:
		return http.StatusUnauthorized
	case CodeForbidden:
		return http.StatusForbidden
	case CodeTooMany:
		return http.StatusTooManyRequests
	case CodeNoQuorum, CodeUnavailable:
		return http.StatusServiceUnavailable
	case CodeTimeout, CodeUnknown:
		return http.StatusGatewayTimeout
	}
	return http.StatusInternalServerError
}

// Error is every error of the API.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"` // what happened and what to do about it, for people
	// Field is the JSON key of the request or of the guest's spec that it concerns, such as "nets.0.vlan"; of several, the first.
	Field string `json:"field,omitempty"`
	// UnknownGuest or UnknownMember is the name in the request that does not exist.
	UnknownGuest  string `json:"unknown_guest,omitempty"`
	UnknownMember string `json:"unknown_member,omitempty"`
	// RetryAfter is for how long to wait, with CodeTooMany.
	RetryAfter time.Duration `json:"-"`
}

func (e *Error) Error() string { return e.Message }

// Is makes errors.Is(err, &Error{Code: c}) compare codes.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Errorf makes an Error.
func Errorf(code Code, format string, a ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, a...)}
}

// ClusterStatus is the answer to GET /api/v1/status.
type ClusterStatus struct {
	// Sentence is the most important thing, in one sentence: that of the answer to GET /api/v1/readiness.
	Sentence string `json:"sentence,omitempty"`
	// Incidents are the most important ones that nobody has acknowledged, and MoreIncidents counts the others.
	Incidents     []Incident `json:"incidents,omitempty"`
	MoreIncidents int        `json:"more_incidents,omitempty"`

	Host    string `json:"host"` // whose daemon answers
	Role    string `json:"role"` // "host" or "witness"
	Version string `json:"version"`
	Cluster string `json:"cluster"` // the cluster's id

	Leader    string `json:"leader"` // name; empty: none is known
	RaftTerm  uint64 `json:"raft_term"`
	RaftIndex uint64 `json:"raft_index"` // last applied here
	Quorum    Quorum `json:"quorum"`
	// Level is the lowest of the members' levels: what all of them understand. Orders that need a higher one are refused until the members
	// in Behind, whose level is below that of this daemon's program, have been upgraded.
	Level  int      `json:"level"`
	Behind []string `json:"behind,omitempty"`

	Members []Member `json:"members"`
	Guests  []Guest  `json:"guests"`
	// Page is there if Guests are those that a StatusQuery has chosen.
	Page *StatusPage `json:"page,omitempty"`
	// Revision changes with the answer, but not with its counters and measurements. It is the ETag as well.
	Revision string `json:"revision,omitempty"`
	// AtRisk are the guests that should run and don't, and those that the loss of some machine would stop, as in the answer to GET
	// /api/v1/readiness.
	AtRisk []string `json:"at_risk,omitzero"`
	// WithoutBackupPlan are those of Guests that have a writable disk, and neither a backup plan nor a policy.
	WithoutBackupPlan []string `json:"without_backup_plan,omitempty"`
	// Forecast says whether there is room for new copies after the loss of one more host; GET /api/v1/placement has it for each host. Missing: the
	// cluster has fewer than three hosts, or no majority.
	Forecast *Forecast `json:"forecast,omitempty"`
	// Alarms are the things that somebody should do something about, causes before what follows from them.
	Alarms []string `json:"alarms"`
	// Headlines are the same, with one line for many guests that suffer from one cause.
	Headlines []string `json:"headlines,omitempty"`
	// Troubles are those of the alarms that tell of a member which answers and is not as it should be: its disk, its clock or its version.
	Troubles []string `json:"troubles,omitempty"`
	// Apart is why the asked machine takes no part in its cluster, and what to do about it: it was removed, revoked or given up, its certificate has
	// ended, or it may be a copy and waits for the others. Nothing is known of members and guests then. Missing: it takes part.
	Apart string `json:"apart,omitempty"`
}

// Quorum is the health of the voters.
type Quorum struct {
	Voters    int `json:"voters"`
	Reachable int `json:"reachable"`
	Needed    int `json:"needed"`
	// Tolerates is how many further voters may fail before nothing can be decided any more.
	Tolerates int  `json:"tolerates"`
	Healthy   bool `json:"healthy"` // there is a leader and a majority
}

// Member is one machine of the cluster.
type Member struct {
	Name    string `json:"name"`
	Role    string `json:"role"`    // "host" or "witness"
	Address string `json:"address"` // of its control plane
	Voter   bool   `json:"voter"`
	Leader  bool   `json:"leader"`
	// Standby says that there are enough voters, and that it gets the vote of one that is lost.
	Standby bool   `json:"standby,omitempty"`
	State   string `json:"state"` // "alive", "gone" or "left", as gossip has it; "unknown" when it was never seen
	Version string `json:"version,omitempty"`
	RaftID  string `json:"raft_id"`
	// LostWithIt, in the answer to a removal or a revocation, is what nobody else has of guests.
	LostWithIt []string `json:"lost_with_it,omitempty"`
	// Warnings, in the same answers, name the backup plans that stop.
	Warnings []string `json:"warnings,omitempty"`
	// CPU is what it can give to guests; missing for a witness.
	CPU *CPU `json:"cpu,omitempty"`
	// FileSystems are those that the product uses there; missing where it does not answer.
	FileSystems []FileSystem `json:"file_systems,omitempty"`
	// Maintenance is the planned work for which it is left alone; missing: there is none.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// MaintenanceWindow is maintenance that is planned and has not begun, or was missed.
	MaintenanceWindow *MaintenanceWindow `json:"maintenance_window,omitempty"`
	// MaintenanceRevision covers both.
	MaintenanceRevision string `json:"maintenance_revision,omitempty"`
}

// NoRevision is the revision of a site, policy or receiver that does not exist. A request with it only creates.
const NoRevision = "none"

// Guest is a guest as the asked daemon knows it.
type Guest struct {
	Name    string            `json:"name"`
	Desired raftstate.Desired `json:"desired"`
	Mode    raftstate.Mode    `json:"mode"`
	Term    raftstate.Term    `json:"term"`
	// Primary and Replica are host names; empty: none.
	Primary string `json:"primary"`
	Replica string `json:"replica"`
	// CurrentDisk is the host whose disk copy is the current one.
	CurrentDisk string `json:"current_disk"`
	// State is one word for people and scripts: "stopped", "starting", "solo", "syncing", "protected", "mirrored" (a failover restarts it), "unprotected" (it has a replica, and a
	// takeover would fail now), "deciding", "switching", "stopping", "down" (it should run, and nobody runs it), "lost" (the same, and nobody may
	// start it), "suspending", "suspended" or "unknown" (the asked member reaches neither a majority nor anybody who runs it).
	State string `json:"state"`
	// Detail says what it waits for.
	Detail string `json:"detail,omitempty"`
	// Reasons are why it does not run, or why a takeover would fail now; those that weigh most come first.
	Reasons []Reason `json:"reasons,omitempty"`
	// Forced says why it was stopped by force the last time, until it starts again.
	Forced     string               `json:"forced,omitempty"`
	Spec       raftstate.Spec       `json:"spec"`
	Assignment raftstate.Assignment `json:"assignment"`
	// HardwareRevision is for SetHardwareRequest.Revision.
	HardwareRevision string `json:"hardware_revision,omitempty"`
	// Revisions has the revision of each setting, by the last word of its route, such as "backup-plan". Lists of guests omit it.
	Revisions map[string]string `json:"revisions,omitempty"`
	// Tags and Note are what people have written on it. The tags are sorted, and the note may have several lines.
	Tags []string `json:"tags,omitempty"`
	Note string   `json:"note,omitempty"`
	// Addresses are the IP addresses that it has used since it started or last failed over. The guest can claim any address.
	Addresses []ipc.Address `json:"addresses,omitempty"`
	// Objective is how long it may be unprotected or down in a month; missing where it has none.
	Objective *Objective `json:"objective,omitempty"`
	// Pool is the rule within which the cluster chooses its hosts; missing: they are fixed.
	Pool *Rule `json:"pool,omitempty"`
	// Backups are its plan, its last good backup and the one under way; missing where it has none of them.
	Backups *Backups `json:"backups,omitempty"`
	// Drill is what has come of its drills, and their plan; missing where it has neither.
	Drill *DrillStatus `json:"drill,omitempty"`
	// CPU is the processor that the guest sees; missing where it sees whatever its host has.
	CPU *CPU `json:"cpu,omitempty"`
	// Processes are the data-plane processes on all hosts that answered.
	Processes []Process `json:"processes"`
	// Warnings, in the answer to an order that makes the guest or gives it more, are why it will not have all that was asked for.
	Warnings []string `json:"warnings,omitempty"`
	// Snapshots are those on hosts that answered, the oldest first. DiskJobs are those that it gets disks by, or gives them to.
	Snapshots []Snapshot `json:"snapshots,omitempty"`
	DiskJobs  []DiskJob  `json:"disk_jobs,omitempty"`
	// SnapshotSchedule is missing if it has none.
	SnapshotSchedule *SnapshotSchedule `json:"snapshot_schedule,omitempty"`
	// Move is that of its replica to another host, while the disks are copied ahead and for some minutes after it was given up.
	Move *ReplicaMove `json:"move,omitempty"`
	// OldCopies are what it has left on hosts that are none of its own any more. Nothing uses them.
	OldCopies []OldCopy `json:"old_copies,omitempty"`
}

// Reason is one cause for which a guest is not as it should be: a code, the host where it is, a text, and a remedy.
type Reason = health.Reason

// Process is one data-plane process.
type Process struct {
	Host        string      `json:"host"`
	Incarnation string      `json:"incarnation"` // 16 hexadecimal digits
	PID         int         `json:"pid"`
	Address     string      `json:"address,omitempty"` // of its checkpoint stream
	Status      *ipc.Status `json:"status,omitempty"`  // nil: it has not said anything yet
	// Outdated says that it still runs the program that an upgrade of its host has replaced.
	Outdated bool `json:"outdated,omitempty"`
}

// CreateRequest asks for a new guest: POST /api/v1/guests.
type CreateRequest struct {
	Name  string         `json:"name"`
	Spec  raftstate.Spec `json:"spec"`
	Start bool           `json:"start"` // start it at once
	// Pool has the cluster choose its hosts, now and later, within a rule. Spec.Hosts is empty then.
	Pool *Rule `json:"pool,omitempty"`
	// UnprotectedMaxSeconds is its objective: how long it may be unprotected or down in a month. 0: it has none.
	UnprotectedMaxSeconds int64 `json:"unprotected_max_seconds,omitempty"`
	// Operator is who says so, in this request as in the others. What a user says of himself here does not count:
	// it is his name then.
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// StartRequest starts a guest: POST /api/v1/guests/{name}/start. It answers when the guest runs, or
// after WaitSeconds with CodeTimeout.
type StartRequest struct {
	// Host, with AcceptLoss, is the host whose disk copy is to be used.
	Host string `json:"host,omitempty"`
	// AcceptLoss orders a start from a disk copy that is not known to be current. It says in the
	// operator's words what loss is accepted, goes into the event log, and needs Confirm.
	AcceptLoss string `json:"accept_loss,omitempty"`
	// AcceptInconsistent extends AcceptLoss to a copy whose blocks are of different moments.
	AcceptInconsistent bool `json:"accept_inconsistent,omitempty"`
	// HostsOff are hosts of which the operator gives his word, or a fence agent has confirmed, that
	// they are powered off. Recorded; needed where such a host might still run the guest.
	HostsOff []string `json:"hosts_off,omitempty"`
	Confirm  string   `json:"confirm,omitempty"` // the guest's name, typed again
	Operator string   `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// StopRequest stops a guest: POST /api/v1/guests/{name}/stop: the power button, and force after a while.
type StopRequest struct {
	Force          bool    `json:"force,omitempty"`           // at once, as by pulling the plug
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"` // from the power button to force; 0: the daemon's default
	Operator       string  `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// DeleteRequest forgets a stopped guest: DELETE /api/v1/guests/{name}. Its disks are moved aside on
// each host, not erased.
type DeleteRequest struct {
	Confirm  string `json:"confirm"` // the guest's name, typed again
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SwitchoverRequest exchanges the roles: POST /api/v1/guests/{name}/switchover.
type SwitchoverRequest struct {
	// Restart shuts the guest down and boots it on the replica's host, instead of copying its memory.
	Restart bool `json:"restart,omitempty"`
	// Drill says that it is a test of the plan for the loss of a host, and which one. Evidence lists it as such.
	Drill    string `json:"drill,omitempty"`
	Operator string `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// ProtectRequest asks for a (new) replica: POST /api/v1/guests/{name}/protect.
type ProtectRequest struct {
	Operator string `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// Wait says how long to wait for the outcome.
type Wait struct {
	// WaitSeconds bounds the wait; 0 means a default of the operation, below 0 no wait at all: the
	// answer then says what was ordered, not what has come about.
	WaitSeconds float64 `json:"wait_seconds,omitempty"`
}

// TokenRequest asks for a join token: POST /api/v1/tokens. Only a host that holds the CA's key can
// issue one.
type TokenRequest struct {
	Name         string  `json:"name"`                    // of the machine that will join
	Role         string  `json:"role"`                    // "host" or "witness"
	ValidSeconds float64 `json:"valid_seconds,omitempty"` // 0: an hour
	Operator     string  `json:"operator,omitempty"`
	DryRun       bool    `json:"dry_run,omitempty"`
}

// Token lets one machine join, once.
type Token struct {
	Token   string    `json:"token"`
	Name    string    `json:"name"`
	Role    string    `json:"role"`
	Expires time.Time `json:"expires"`
	// Replaces says that there is a member of that name, which does not answer: it is out for good once the token is used.
	Replaces bool `json:"replaces,omitempty"`
}

// RemoveMemberRequest takes a machine out of the cluster: DELETE /api/v1/members/{name}.
type RemoveMemberRequest struct {
	Confirm string `json:"confirm"` // the member's name, typed again
	// Revoke takes it out whatever it runs, as one that was stolen: to its guests that is the loss of the host.
	Revoke   bool   `json:"revoke,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}
