package web

import (
	"net/http"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/health"
	evaluation "github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// API is what pages call. api.Server implements it, and a fake in tests.
type API interface {
	// Ask calls the API as the caller of r. body and into may be nil; if into is an io.Writer, it gets the raw
	// response.
	Ask(r *http.Request, method, path string, body, into any) error
}

// The types here are the subsets of API responses that pages read. Package console has the full types.

// caller is the response to GET /api/v1/session.
type caller struct {
	Name string `json:"name"`
	Role string `json:"role"`
	// NeedsCodes is true until the user has enabled the one-time codes that the cluster requires.
	NeedsCodes bool `json:"needs_codes"`
}

// permission is an operation's declaration, or a part of it that has its own roles.
type permission interface{ Allows(auth.Role) bool }

func (c caller) can(p permission) bool { return p.Allows(auth.Role(c.Role)) }

// Can is can for templates, which name the operation by its variable in package api.
func (c caller) Can(operation string) bool { return c.can(templateOperations[operation]) }

var templateOperations = map[string]permission{
	"AcceptLog": api.AcceptLog, "AddReceiver": api.AddReceiver, "AddUser": api.AddUser, "ArchiveLogs": api.ArchiveLogs,
	"CancelDiskJob": api.CancelDiskJob, "CreateGuest": api.CreateGuest, "IssueToken": api.IssueToken,
	"ScanBackups": api.ScanBackups, "SetBackupPolicy": api.SetBackupPolicy, "SetLabels": api.SetLabels, "SetLoginPolicy": api.SetLoginPolicy, "SetPlacement": api.SetPlacement,
	"ForgetStorage": api.ForgetStorage, "PurgeStorage": api.PurgeStorage,
	"SetHardware": api.SetHardware, "SetSite": api.SetSite, "EnableEncryption": api.EnableEncryption, "TestReceiver": api.TestReceiver, "CollectGuestData": api.CollectGuestData,
}

// status is the response to GET /api/v1/status.
type status struct {
	Host    string   `json:"host"`
	Version string   `json:"version"`
	Leader  string   `json:"leader"`
	Members []member `json:"members"`
	Guests  []guest  `json:"guests"`
	Apart   string   `json:"apart"`

	WithoutBackupPlan []string           `json:"without_backup_plan"`
	Incidents         []console.Incident `json:"incidents"`
	MoreIncidents     int                `json:"more_incidents"`
	// Forecast is nil for a pair.
	Forecast *console.Forecast `json:"forecast"`
	Quorum   struct {
		Voters    int  `json:"voters"`
		Reachable int  `json:"reachable"`
		Needed    int  `json:"needed"`
		Healthy   bool `json:"healthy"`
	} `json:"quorum"`
}

type member struct {
	Name        string               `json:"name"`
	Role        string               `json:"role"`
	Address     string               `json:"address"`
	State       string               `json:"state"`
	Version     string               `json:"version"`
	Voter       bool                 `json:"voter"`
	Leader      bool                 `json:"leader"`
	Standby     bool                 `json:"standby"`
	FileSystems []console.FileSystem `json:"file_systems"`
	// Maintenance is nil unless the member is in maintenance.
	Maintenance *console.Maintenance `json:"maintenance"`
	// Window is maintenance that has not begun; nil: none is planned.
	Window              *console.MaintenanceWindow `json:"maintenance_window"`
	MaintenanceRevision string                     `json:"maintenance_revision"`
}

type guest struct {
	Name      string        `json:"name"`
	Desired   string        `json:"desired"`
	Primary   string        `json:"primary"`
	Replica   string        `json:"replica"`
	State     string        `json:"state"`
	Detail    string        `json:"detail"`
	Tags      []string      `json:"tags"`
	Reasons   []reason      `json:"reasons"`
	Addresses []ipc.Address `json:"addresses"`
	Spec      struct {
		CPUs        int                  `json:"cpus"`
		MemoryBytes uint64               `json:"memory_bytes"`
		Disks       []raftstate.DiskSpec `json:"disks"`
	} `json:"spec"`
	Backups struct {
		Plan    backupplan.Plan     `json:"plan"`
		Policy  string              `json:"policy"`
		Last    backupplan.Backup   `json:"last"`
		Failure *backupplan.Failure `json:"failure"`
		Overdue bool                `json:"overdue"`
	} `json:"backups"`
}

// DiskBytes is the total size of the guest's disks.
func (g guest) DiskBytes() (sum uint64) {
	for _, d := range g.Spec.Disks {
		sum += d.SizeBytes
	}
	return sum
}

// IPSummary is the guest's address in lists.
func (g guest) IPSummary() string { return console.Guest{Addresses: g.Addresses}.IPSummary() }

// Down reports whether no host runs the guest. Primary is then where it last ran.
func (g guest) Down() bool { return health.IsDown(g.State) }

type reason = health.Reason

// readiness is the response to GET /api/v1/readiness.
type readiness struct {
	Sentence string            `json:"sentence"`
	Safe     bool              `json:"safe"`
	AtRisk   []string          `json:"at_risk"`
	Guests   []readyGuest      `json:"guests"`
	Hosts    []evaluation.Host `json:"hosts"`
	Losses   []evaluation.Loss `json:"losses"`
}

type readyGuest struct {
	Name        string   `json:"name"`
	State       string   `json:"state"`
	Ready       bool     `json:"ready"`
	Restarts    bool     `json:"restarts"`
	Sentence    string   `json:"sentence"`
	Reasons     []reason `json:"reasons"`
	Percent     float64  `json:"percent"`
	SecondsLeft float64  `json:"seconds_left"`
}

type alarm = console.Alarm
