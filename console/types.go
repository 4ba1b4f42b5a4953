// Package console is the client of a cluster's HTTP API. Its types are the documented, stable form of all requests and
// responses, as JSON under /api/v1. The API is served on the daemon's Unix socket and, if api_address is set, over TLS
// to users with a token. The command line is one such client, and package api is the server.
package console

import (
	"fmt"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Code is a stable, machine-readable error class.
type Code string

const (
	CodeInvalid           Code = "invalid"            // the request is malformed or breaks a rule
	CodeNoSuchGuest       Code = "no_such_guest"      //
	CodeExists            Code = "exists"             // a guest of that name already exists
	CodeNoQuorum          Code = "no_quorum"          // no majority of voters responds; nothing was changed
	CodeUnprotected       Code = "unprotected"        // it needs a protected guest, and this one is not
	CodeTimeout           Code = "timeout"            // the operation was accepted, but did not complete in time
	CodeUnknown           Code = "outcome_unknown"    // it is not yet known whether the change was committed
	CodeNeedsConfirmation Code = "needs_confirmation" // dangerous, and not confirmed by the guest's name
	CodeRefused           Code = "refused"            // the current state forbids it; the message gives the reason
	CodeOutdated          Code = "outdated"           // the request's revision is no longer current
	CodeUnauthorized      Code = "unauthorized"       // the token is missing or invalid
	CodeForbidden         Code = "forbidden"          // the user's role is insufficient
	CodeTooMany           Code = "too_many_requests"  // retry after the time in the Retry-After header
	CodeUnavailable       Code = "unavailable"        // the daemon, or the member that must act, is unreachable
	CodeFailed            Code = "failed"             // anything else
)

// HTTPStatus returns the HTTP status for the code.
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

// Error is the type of all API errors.
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"` // readable description and remedy
	// Field is the JSON key of the request or of the guest's spec that it concerns, such as "nets.0.vlan"; of several, the first.
	Field string `json:"field,omitempty"`
	// UnknownGuest or UnknownMember is the name in the request that does not exist.
	UnknownGuest  string `json:"unknown_guest,omitempty"`
	UnknownMember string `json:"unknown_member,omitempty"`
	// RetryAfter is how long to wait, with CodeTooMany.
	RetryAfter time.Duration `json:"-"`
}

func (e *Error) Error() string { return e.Message }

// Is makes errors.Is(err, &Error{Code: c}) compare codes.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code
}

// Errorf returns an Error with a formatted message.
func Errorf(code Code, format string, a ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, a...)}
}

// ClusterStatus is the response to GET /api/v1/status.
type ClusterStatus struct {
	// Sentence is the one-sentence summary from GET /api/v1/readiness.
	Sentence string `json:"sentence,omitempty"`
	// Incidents are the most important unacknowledged incidents, and MoreIncidents counts the others.
	Incidents     []Incident `json:"incidents,omitempty"`
	MoreIncidents int        `json:"more_incidents,omitempty"`

	Host    string `json:"host"` // the responding member
	Role    string `json:"role"` // "host" or "witness"
	Version string `json:"version"`
	Cluster string `json:"cluster"` // the cluster's id

	Leader    string `json:"leader"` // name; empty: none is known
	RaftTerm  uint64 `json:"raft_term"`
	RaftIndex uint64 `json:"raft_index"` // last applied here
	Quorum    Quorum `json:"quorum"`
	// Level is the lowest protocol level among the members. Operations that need a higher one are refused until the
	// members in Behind, whose level is below this daemon's, have been upgraded.
	Level  int      `json:"level"`
	Behind []string `json:"behind,omitempty"`

	Members []Member `json:"members"`
	Guests  []Guest  `json:"guests"`
	// Page is set if Guests were selected by a StatusQuery.
	Page *StatusPage `json:"page,omitempty"`
	// Revision changes with the response, except for its counters and measurements. It is also the ETag.
	Revision string `json:"revision,omitempty"`
	// AtRisk lists the guests that should run and don't, and those that the loss of one machine would stop, as in GET
	// /api/v1/readiness.
	AtRisk []string `json:"at_risk,omitzero"`
	// WithoutBackupPlan are those of Guests that have a writable disk, and neither a backup plan nor a policy.
	WithoutBackupPlan []string `json:"without_backup_plan,omitempty"`
	// Forecast reports whether there is capacity for new copies after the loss of one more host; GET /api/v1/placement
	// has it per host. It is nil if the cluster has fewer than three hosts, or no quorum.
	Forecast *Forecast `json:"forecast,omitempty"`
	// Alarms are the texts of the active alarms, causes before their effects.
	Alarms []string `json:"alarms"`
	// Headlines are the alarms with one line for each cause that affects many guests.
	Headlines []string `json:"headlines,omitempty"`
	// Troubles are the alarms about members that respond but have a problem with their disk, clock or version.
	Troubles []string `json:"troubles,omitempty"`
	// Apart is the reason why the responding machine is not active in its cluster, with the remedy: it was removed,
	// revoked or given up, its certificate has expired, or it may be a clone and waits for the others. Members and
	// guests are then unknown. It is empty for an active member.
	Apart string `json:"apart,omitempty"`
}

// Quorum is the health of the voters.
type Quorum struct {
	Voters    int `json:"voters"`
	Reachable int `json:"reachable"`
	Needed    int `json:"needed"`
	// Tolerates is how many more voters may fail without loss of quorum.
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
	// Standby is true if there are enough voters, and this member will replace one that is lost.
	Standby bool   `json:"standby,omitempty"`
	State   string `json:"state"` // from gossip: "alive", "gone" or "left"; "unknown" if never seen
	Version string `json:"version,omitempty"`
	RaftID  string `json:"raft_id"`
	// LostWithIt, in the response to a removal or revocation, lists the guest data that no other member has.
	LostWithIt []string `json:"lost_with_it,omitempty"`
	// Warnings, in the same responses, name the backup plans that stop.
	Warnings []string `json:"warnings,omitempty"`
	// CPU is what it can offer to guests; nil for a witness.
	CPU *CPU `json:"cpu,omitempty"`
	// FileSystems are those that Pollux uses there; empty if it does not respond.
	FileSystems []FileSystem `json:"file_systems,omitempty"`
	// Maintenance is nil unless the member is in maintenance.
	Maintenance *Maintenance `json:"maintenance,omitempty"`
	// MaintenanceWindow is maintenance that is planned and has not begun, or was missed.
	MaintenanceWindow *MaintenanceWindow `json:"maintenance_window,omitempty"`
	// MaintenanceRevision covers Maintenance and MaintenanceWindow.
	MaintenanceRevision string `json:"maintenance_revision,omitempty"`
}

// NoRevision is the revision of a site, policy or receiver that does not exist. A request with it only creates.
const NoRevision = "none"

// Guest is a guest as the responding daemon knows it.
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
	// State is one word for people and scripts: "stopped", "starting", "solo", "syncing", "protected", "mirrored" (a
	// failover restarts it), "unprotected" (it has a replica, but a failover would fail now), "deciding", "switching",
	// "stopping", "down" (it should run, but no host runs it), "lost" (the same, and no host may start it),
	// "suspending", "suspended" or "unknown" (the responding member reaches neither a quorum nor a host that runs it).
	State string `json:"state"`
	// Detail describes what it is waiting for.
	Detail string `json:"detail,omitempty"`
	// Reasons are why it is not running, or why a failover would fail now, most important first.
	Reasons []Reason `json:"reasons,omitempty"`
	// Forced is the reason for its last forced stop. It is cleared when the guest starts again.
	Forced     string               `json:"forced,omitempty"`
	Spec       raftstate.Spec       `json:"spec"`
	Assignment raftstate.Assignment `json:"assignment"`
	// HardwareRevision is for SetHardwareRequest.Revision.
	HardwareRevision string `json:"hardware_revision,omitempty"`
	// Revisions has the revision of each setting, by the last word of its route, such as "backup-plan". Lists of guests omit it.
	Revisions map[string]string `json:"revisions,omitempty"`
	// Tags and Note are set by users. The tags are sorted, and the note may have several lines.
	Tags []string `json:"tags,omitempty"`
	Note string   `json:"note,omitempty"`
	// Addresses are the IP addresses that it has used since it started or last failed over. The guest can claim any address.
	Addresses []ipc.Address `json:"addresses,omitempty"`
	// Objective is how long it may be unprotected or down in a month; nil if it has none.
	Objective *Objective `json:"objective,omitempty"`
	// Pool is the rule within which the cluster chooses its hosts; nil if they are fixed.
	Pool *Rule `json:"pool,omitempty"`
	// Backups holds its plan, its last successful backup and the running one; nil if it has none of them.
	Backups *Backups `json:"backups,omitempty"`
	// Drill holds its drill results and plan; nil if it has neither.
	Drill *DrillStatus `json:"drill,omitempty"`
	// CPU is the model that the guest sees; nil if it sees whatever its host has.
	CPU *CPU `json:"cpu,omitempty"`
	// Processes are the data-plane processes on all hosts that responded.
	Processes []Process `json:"processes"`
	// Warnings, in the response to an operation that creates or enlarges the guest, explain why it will not get
	// everything requested.
	Warnings []string `json:"warnings,omitempty"`
	// Snapshots are those on hosts that responded, oldest first. DiskJobs are the jobs with this guest as source or
	// target.
	Snapshots []Snapshot `json:"snapshots,omitempty"`
	DiskJobs  []DiskJob  `json:"disk_jobs,omitempty"`
	// SnapshotSchedule is nil if it has none.
	SnapshotSchedule *SnapshotSchedule `json:"snapshot_schedule,omitempty"`
	// Move is the move of its replica to another host. It is set while the disks are preseeded, and for some minutes
	// after the move was abandoned.
	Move *ReplicaMove `json:"move,omitempty"`
	// OldCopies are unused copies left on its former hosts.
	OldCopies []OldCopy `json:"old_copies,omitempty"`
}

// Reason is one cause of a guest's problem: a code, the host concerned, a text, and a remedy.
type Reason = health.Reason

// Process is one data-plane process.
type Process struct {
	Host        string      `json:"host"`
	Incarnation string      `json:"incarnation"` // 16 hexadecimal digits
	PID         int         `json:"pid"`
	Address     string      `json:"address,omitempty"` // of its checkpoint stream
	Status      *ipc.Status `json:"status,omitempty"`  // nil until its first report
	// Outdated is true if it still runs the binary that an upgrade of its host has replaced.
	Outdated bool `json:"outdated,omitempty"`
}

// CreateRequest asks for a new guest: POST /api/v1/guests.
type CreateRequest struct {
	Name  string         `json:"name"`
	Spec  raftstate.Spec `json:"spec"`
	Start bool           `json:"start"` // start it at once
	// Pool makes the cluster choose its hosts, now and later, within a rule. Spec.Hosts must then be empty.
	Pool *Rule `json:"pool,omitempty"`
	// UnprotectedMaxSeconds is its objective: how long it may be unprotected or down in a month. 0: it has none.
	UnprotectedMaxSeconds int64 `json:"unprotected_max_seconds,omitempty"`
	// Operator names the caller, here and in all other requests. For an authenticated user it is ignored, and the
	// user's name is used.
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// StartRequest starts a guest: POST /api/v1/guests/{name}/start. It responds when the guest runs, or with CodeTimeout
// after WaitSeconds.
type StartRequest struct {
	// Host, with AcceptLoss, is the host whose disk copy is to be used.
	Host string `json:"host,omitempty"`
	// AcceptLoss forces a start from a disk copy that is not known to be current. It is the operator's description of
	// the accepted loss, is written to the event log, and requires Confirm.
	AcceptLoss string `json:"accept_loss,omitempty"`
	// AcceptInconsistent extends AcceptLoss to a copy whose blocks are from different points in time.
	AcceptInconsistent bool `json:"accept_inconsistent,omitempty"`
	// HostsOff lists hosts that are powered off, as asserted by the operator or confirmed by a fence agent. It is
	// logged, and required if such a host might still run the guest.
	HostsOff []string `json:"hosts_off,omitempty"`
	Confirm  string   `json:"confirm,omitempty"` // the guest's name, typed again
	Operator string   `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// StopRequest stops a guest: POST /api/v1/guests/{name}/stop. It presses the power button, and forces the stop after a
// timeout.
type StopRequest struct {
	Force          bool    `json:"force,omitempty"`           // at once, as by pulling the plug
	TimeoutSeconds float64 `json:"timeout_seconds,omitempty"` // from the power button to force; 0: the daemon's default
	Operator       string  `json:"operator,omitempty"`
	Wait
	DryRun bool `json:"dry_run,omitempty"`
}

// DeleteRequest deletes a stopped guest: DELETE /api/v1/guests/{name}. Its disks are moved aside on each host, not
// erased.
type DeleteRequest struct {
	Confirm  string `json:"confirm"` // the guest's name, typed again
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// SwitchoverRequest exchanges the roles: POST /api/v1/guests/{name}/switchover.
type SwitchoverRequest struct {
	// Restart shuts the guest down and boots it on the replica's host, instead of copying its memory.
	Restart bool `json:"restart,omitempty"`
	// Drill marks the switchover as a test of the plan for the loss of a host, and names the test. Evidence lists it as
	// such.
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

// Wait sets how long to wait for the outcome.
type Wait struct {
	// WaitSeconds limits the wait. 0 selects the operation's default. If it is negative there is no wait, and the
	// response shows what was requested, not the outcome.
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
	// Replaces is true if an unresponsive member of that name exists. Using the token removes that member permanently.
	Replaces bool `json:"replaces,omitempty"`
}

// RemoveMemberRequest removes a member from the cluster: DELETE /api/v1/members/{name}.
type RemoveMemberRequest struct {
	Confirm string `json:"confirm"` // the member's name, typed again
	// Revoke removes it regardless of what it runs, for example after a theft. Its guests treat that as the loss of the
	// host.
	Revoke   bool   `json:"revoke,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}
