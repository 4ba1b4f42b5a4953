package api

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/health/readiness"
	"github.com/pollux-ha/pollux/console"
)

// seen lists the text fields of everything that can be read, by type and field, and which of the authorized callers get
// them. Every new one needs an entry here: can it hold a password in any way? A field for operators has the tag
// `see:"operator"`.
var seen = map[string]string{
	"everybody": `
		tasks.Stop: Effect Role
		tasks.Task: By Detail Guest Host ID Member Order State Text Unstoppable What
		console.DeletedGuest: Guest
		console.LoginPolicy: Warnings
		hostinfo.Leftover: Folder Guest
		console.Network: Bridge Guests Name
		console.NetworkHost: Host State Text
		console.Tasks: Warnings
		console.Incidents: Warnings
		incident.Effect: Cause Guest Host Outcome
		incident.Incident: Action Cause Explanation Host ID Impact Loss Pending Title
		incident.Measurements: Host
		incident.Step: Text
		alarms.Acknowledgement: By Note
		alarms.Alarm: Because Code Guest Host ID Manual Remedy Severity Subject Text
		alarms.Effect: Code Guests Text
		alarms.Group: Guests
		alert.Settings: Authentication CA Certificate ClientID Encryption Format From Guests Hours Kind Name Scope Security Server Severities Site Template To TokenURL User Zone
		backupplan.Backup: Directory Host
		backupplan.Failure: Error Host
		backupplan.Plan: Directory Host When Zone
		backupplan.RetentionEffect: Warnings
		backupplan.Running: Host
		backupplan.StoredGuest: FormerNames Name StartAfter UUID
		console.StoredGuests: Warnings
		backupplan.Status: Policy Undeleted Waiting
		backupplan.Policy: ExceptTag Name Tag
		backupplan.PolicyStatus: Guests Revision
		images.Copy: Error Host
		images.Image: Hosts Kind Name SHA256 UploadedBy
		images.Status: Guests
		site.Copy: Error Guest
		site.From: Directory Host ReuseBackups
		site.Mapping: Bridges CPU Storage
		site.Move: Error Host ID Operator Phase Waiting
		site.Settings: Name
		site.Standby: Cluster Error ID Problem
		site.Status: ReturnOf Revision TestProblem
		site.Test: ID Operator Reason State
		site.TestPlan: Guests Schedule Zone
		site.TestedGuest: Guest Reason State Test
		site.Taken: Error Guest Warnings
		site.To: Address Guests ReturnAddress ReturnHost
		console.Account: Session
		console.CPU: Brand Features Kernel Level MSRList Microcode Policy Problem Vendor XCR0
		console.CertificateTimes: Serial
		console.ClusterStatus: Alarms Apart AtRisk Behind Cluster Headlines Host Leader Revision Role Sentence Troubles Version WithoutBackupPlan
		console.StatusPage: Next
		console.Event: Actor Detail Guest Host Kind
		console.Guest: CurrentDisk Desired Detail HardwareRevision Forced Mode Name Note Primary Replica Revisions State Tags Warnings
		console.HistoryEnd: SHA256 Selection Warnings
		console.HistoryLog: Hash Missing Name
		review.Line: Hash
		review.Review: By Note
		console.GuestLoad: Hosts Name Replicas
		console.HostLoad: Name
		console.Maintenance: By Note
		maintenanceplan.Window: By Note Problem
		console.Member: Address LostWithIt MaintenanceRevision Name RaftID Role State Version Warnings
		console.MemberCertificate: Name
		console.OldCopy: Host Path
		console.Receiver: By EngineID Revision Warnings
		console.DeliveryFailure: Member
		console.Process: Address Host Incarnation
		console.Handover: Token
		console.Seals: Member
		console.SealedLog: Cosigners Key Kind Log Member Origin Root
		console.SealFinding: Member Text
		console.Session: Name Role Session
		console.User: Logins Name Role
		console.UserSession: At From ID User Way
		console.GuestConsole: Host Next
		display.Update: Host Next
		availability.Cause: Code Host Text
		availability.Coverage: Guest Month
		availability.Dispute: Members Others State
		availability.Mark: Kind Text
		availability.Story: Guest Sentences State
		availability.Span: Primary Replica State Text
		drill.Plan: Schedule Zone
		drill.Request: Address From Probes
		drill.Result: Host ID Reason State
		evidence.Decision: Change From Mode Primary Reason
		evidence.Entry: Kind Outcome Summary
		evidence.Fact: About Text
		evidence.Loser: Process Reason
		evidence.Move: Basis Contradictions Drill From To
		evidence.Record: Hash Member Of
		evidence.Report: Guest Remarks Tested
		evidence.Survivor: Cause Digest From Mode Process
		health.Reason: Code Host Remedy Text
		ipc.DiskDamage: Kind
		ipc.DiskHealth: Reason
		ipc.Backup: Error Note Path
		ipc.Comparison: Outcome Reason
		ipc.Dump: Error Path
		ipc.Fact: Cause Host Kind Text
		ipc.Freeze: FullBackup Why
		ipc.SandboxGap: Measure
		ipc.Link: Address Detail State
		ipc.Lockstep: Differed State Why
		ipc.Hotplug: Held Stuck
		ipc.Preseed: Error
		replicamove.Status: From GivenUp Hosts To
		ipc.Status: AheadFull Confinement Detail Filled Guest Kept LogTrouble Mode NoRoom Off Role
		ipc.Sync: Stage To
		ipc.SwitchFrames: Protocol
		ipc.Address: Address
		raftstate.Assignment: Desired Guest Halted Mode Seed
		raftstate.FormerName: Name
		raftstate.NICConnectionChange: Bridge Cable
		raftstate.CDROM: Bus Medium
		raftstate.Disc: Medium
		raftstate.CPUSpec: Model Policy
		raftstate.DiskCopy: Host
		raftstate.DiskSpec: Bus Serial Storage
		raftstate.Hardware: Clock DiskBuses Firmware
		raftstate.Identity: BIOSDate BIOSVendor BIOSVersion BoardAsset BoardManufacturer BoardProduct BoardSerial BoardVersion ChassisAsset ChassisManufacturer ChassisSKU ChassisSerial ChassisVersion Family Manufacturer Product SKU Serial UUID Version
		raftstate.LostImage: Host Reason
		raftstate.NetSpec: Bridge MAC Model
		raftstate.NICChange: MAC Model
		raftstate.Quarantine: By Host Kind Reason
		raftstate.ProcessID: Host
		raftstate.Spec: Clock Firmware Hosts Initrd Kernel Mode OnPanic OnPoweroff StartAfter
		raftstate.Restored: ID
		ipc.BackupOutcome: Error Note Path
		console.Snapshots: Silent
		snapshotplan.Plan: When Zone
		console.RestorePoints: Warnings
		restorepoint.Point: Retention Damage Directory Guest Hosts ID Kind Name Parent Site Status UUID MissingKey Unreadable
		retention.Hold: Guest Reason By
		console.Holds: Warnings
		hostinfo.Encryption: Unreachable Warnings
		hostinfo.EncryptionKey: ID MissingOn
		restorepoint.Capture: Cluster GuestState
		hostinfo.DiskJob: Directory Error Guest Host ID Kind Of Phase Step
		hostinfo.Storage: Host ID Name Path Problem
		hostinfo.Volume: Path
		hostinfo.GuestStorage: Guest
		hostinfo.LostRange: Disk
		hostinfo.Snapshot: FormerName Guest Host Name NotFrozen Note State
		raftstate.Suspension: Hosts ResumeOn
		hostinfo.FenceDevice: Action Agent Host Power
		hostinfo.Fencing: When
		hostinfo.FenceReport: Guest Host Stage
		hostinfo.Watchdog: Device Error Identity
		console.Placement: Revision Unknown Waits
		placement.Breach: Guest Text
		placement.Forecast: Sentence
		placement.Loss: Bare Fixed Host Labels Overfull Room Why
		placement.Rule: Apart Hosts Labels
		placement.Step: Do From Guest To Why
		readiness.Cluster: AtRisk Sentence
		readiness.Guest: Name Sentence State
		readiness.Host: Moves Restarts Name Sentence
		readiness.Loss: Alone Guests Member Restarts Sentence
		hostinfo.Support: Missing
		hostinfo.SupportFile: Name Text
		hostinfo.FileSystem: For Path`,
	"operators": `
		alarms.Alarm: Detail
		console.DeliveryFailure: Error
		console.GuestConsole: Text
		drill.Result: Said
		raftstate.Spec: Cmdline
		hostinfo.FenceDevice: Error
		hostinfo.FenceReport: Detail`,
}

// getResponses are the answers to all GET requests of users, empty.
var getResponses = map[string]any{
	"GET /api/v1/receivers":       []console.Receiver{},
	"GET /api/v1/seals":           console.Seals{},
	"GET /api/v1/incidents":       console.Incidents{},
	"GET /api/v1/incidents/{id}":  console.Incident{},
	"GET /api/v1/tasks":           console.Tasks{},
	"GET /api/v1/encryption":      console.Encryption{},
	"GET /api/v1/networks":        []console.Network{},
	"GET /api/v1/stored-guests":   console.StoredGuests{},
	"GET /api/v1/holds":           console.Holds{},
	"GET /api/v1/login-policy":    console.LoginPolicy{},
	"GET /api/v1/deleted-guests":  []console.DeletedGuest{},
	"GET /api/v1/backup-policies": []console.BackupPolicyStatus{},

	"GET /api/v1/images":  []console.Image{},
	"GET /api/v1/storage": console.StorageList{},
	"GET /api/v1/sites":   []console.Site{},

	"GET /api/v1/members/{name}/support": console.Support{},

	"GET /api/v1/guests/{name}/screen":     console.ScreenPicture{},
	"GET /api/v1/guests/{name}/screenshot": struct{}{}, // an image

	"GET /api/v1/status":                console.ClusterStatus{},
	"GET /api/v1/alarms":                []alarms.Alarm{},
	"GET /api/v1/alarms/causes":         []alarms.Group{},
	"GET /api/v1/readiness":             readiness.Cluster{},
	"GET /api/v1/placement":             console.Placement{},
	"GET /api/v1/guests":                []console.Guest{},
	"GET /api/v1/guests/{name}":         &console.Guest{},
	"GET /api/v1/guests/{name}/console": console.GuestConsole{},
	"GET /api/v1/guests/{name}/series":  &console.Series{},
	"GET /api/v1/members/{name}/series": &console.Series{},
	"GET /api/v1/load":                  &console.Load{},
	"GET /api/v1/fence":                 console.Fencing{},
	"GET /api/v1/events":                []console.Event{},
	"GET /api/v1/events/log":            []console.Event{},    // line by line
	"GET /api/v1/history":               console.HistoryEnd{}, // behind such lines
	"GET /api/v1/certificates":          console.Certificates{},
	"GET /api/v1/users":                 []console.User{},
	"GET /api/v1/session/account":       console.Account{},
	"GET /api/v1/session":               console.Session{},
	"GET /api/v1/session/handover":      console.Handover{},
	"GET /api/v1/sessions":              []console.UserSession{},
	"GET /api/v1/openapi.json":          struct{}{}, // the same in every cluster
	"GET /readyz":                       struct{}{}, // it only confirms readiness

	"GET /api/v1/guests/{name}/timeline":  &console.Timeline{},
	"GET /api/v1/guests/{name}/evidence":  &console.Evidence{},
	"GET /api/v1/guests/{name}/story":     &console.Story{},
	"GET /api/v1/guests/{name}/snapshots": console.Snapshots{},
	"GET /api/v1/disk-jobs":               []console.DiskJob{},

	"GET /api/v1/guests/{name}/restore-points": console.RestorePoints{},
	"GET /api/v1/coverage":                     []console.Coverage{},
	"GET /metrics":                             struct{}{}, // numbers, and names that everybody reads in the status
}

// fillStrings puts a unique text into every string of a type, and records where.
func fillStrings(v reflect.Value, at string, depth int, texts map[string]bool) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(at)
		texts[at] = true
	case reflect.Interface:
		texts[at] = true
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillStrings(v.Elem(), at, depth, texts)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillStrings(v.Index(0), at, depth, texts)
	case reflect.Map:
		k, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
		fillStrings(e, at, depth, texts)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(k, e)
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Type().Field(i)
			if f.IsExported() && f.Tag.Get("json") != "-" && depth < 12 {
				fillStrings(v.Field(i), v.Type().String()+"."+f.Name, depth+1, texts)
			}
		}
	}
}

func TestWhatUsersSee(t *testing.T) {
	decided := map[string]string{}
	for who, list := range seen {
		for line := range strings.SplitSeq(strings.TrimSpace(list), "\n") {
			typ, fields, _ := strings.Cut(strings.TrimSpace(line), ":")
			for f := range strings.FieldsSeq(fields) {
				decided[typ+"."+f] = who
			}
		}
	}
	found := map[string]bool{}
	for _, e := range (&Server{}).endpoints() {
		empty, known := getResponses[e.pattern]
		if !strings.HasPrefix(e.pattern, http.MethodGet) || e.open {
			continue
		}
		if !known {
			t.Errorf("%s is new: what does it answer?", e.pattern)
			continue
		}
		answer := reflect.New(reflect.TypeOf(empty)).Elem()
		texts := map[string]bool{}
		fillStrings(answer, "", 0, texts)
		before, err := json.Marshal(answer.Interface())
		if err != nil {
			t.Fatal(err)
		}
		for _, role := range e.allow {
			r := new(http.Request).WithContext(credential{user: auth.User{Name: "x", Role: role}}.attach(t.Context()))
			b, err := json.Marshal(visible(r, answer.Interface()))
			if err != nil {
				t.Fatal(err)
			}
			for at := range texts {
				want := decided[at] == "everybody" || role == auth.Operator || role == auth.Administrator
				if got := strings.Contains(string(b), `"`+at+`"`); strings.Contains(string(before), `"`+at+`"`) && got != want {
					t.Errorf("%s by a %s: %s is shown: %v", e.pattern, role, at, got)
				}
			}
			if role == auth.Viewer && strings.Count(string(b), `":`) != strings.Count(string(before), `":`) {
				t.Errorf("%s: a viewer gets other keys:\n%s\n%s", e.pattern, b, before)
			}
		}
		if after, _ := json.Marshal(answer.Interface()); string(after) != string(before) {
			t.Errorf("%s: what is shown to one has changed what others see", e.pattern)
		}
		for at := range texts {
			found[at] = true
			if decided[at] == "" && at != "" {
				t.Errorf("%s is a new text in %s: who may read it?", at, e.pattern)
			}
		}
	}
	for at := range decided {
		if !found[at] {
			t.Errorf("%s is in no answer any more", at)
		}
	}
	if !slices.Contains(strings.Fields(seen["operators"]), "Cmdline") {
		t.Error("everybody reads command lines")
	}
}
