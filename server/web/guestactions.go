package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

type guestField = field[*console.Guest]

func runs(g *console.Guest) bool    { return g.Primary != "" && !awaitsStart(g) }
func stopped(g *console.Guest) bool { return g.State == health.Stopped }

// suspended reports whether a host has the guest's saved memory, including while it is being saved or loaded.
func suspended(g *console.Guest) bool { return g.Assignment.Suspended.Active() }

// awaitsStart reports whether a guest should run but does not, because a host or something else is missing.
func awaitsStart(g *console.Guest) bool {
	return g.State == health.Down || g.State == health.Lost || g.State == health.Starting
}

// pausedAfterCrash reports whether a guest has crashed and is kept for a memory dump.
func pausedAfterCrash(g *console.Guest) bool {
	return slices.ContainsFunc(g.Processes, func(p console.Process) bool { return p.Status != nil && p.Status.Kept != "" })
}

// guestActions are the actions on guests.
var guestActions = actionSet[*console.Guest]{
	noun: "guest", page: "/guests/", after: "/guests", actions: slices.Concat(baseActions, diskActions, settingActions()),
	name:     func(g *console.Guest) string { return g.Name },
	revision: func(g *console.Guest, key string) string { return g.Revisions[key] },
	formatNotice: func(notice string, g *console.Guest) string {
		return fmt.Sprintf(notice, g.Name, cmp.Or(g.Primary, "its host"), cmp.Or(g.Replica, "the other host"))
	},
	find: func(v *pageRequest) (*console.Guest, error) {
		g := &console.Guest{}
		return g, v.get("/guests/"+url.PathEscape(v.PathValue("name")), g)
	},
}

// currentObjective returns a guest's objective, or the zero value if it has none.
func currentObjective(g *console.Guest) (o console.Objective) {
	if g.Objective != nil {
		o = *g.Objective
	}
	return o
}

// agentResult shows the guest agent's reply.
func agentResult(g *console.Guest, response json.RawMessage) (*view, string, error) {
	var a console.AgentAnswer
	if len(response) > 0 {
		if err := json.Unmarshal(response, &a); err != nil {
			return nil, "", err
		}
	}
	pretty, err := json.MarshalIndent(a.Answer, "", "  ")
	return &view{Heading: fmt.Sprintf("The guest agent of %s responded", g.Name), Tone: toneOK}, string(pretty), err
}

// baseActions are listed in display order.
var baseActions = []action[*console.Guest]{
	{ID: "start", Title: "Start", Notice: "Boots %[1]s. It can fail over once its replica is synchronized.", applies: stopped, checked: true, call: constant(api.StartGuest, console.StartRequest{Wait: noWait})},
	{ID: "resume", Title: "Resume", Notice: "Resumes %[1]s from its saved state. It can fail over once its replica is synchronized.",
		applies: func(g *console.Guest) bool { return suspended(g) && !awaitsStart(g) }, checked: true, call: constant(api.ResumeGuest, console.ResumeRequest{Wait: noWait})},
	{ID: "switchover", requires: "a running guest with a replica", keywords: "move migrate failover", Title: "Switch over", Notice: "Moves %[1]s to %[3]s. Connections stay open; clients see a pause of some milliseconds.",
		applies: func(g *console.Guest) bool { return runs(g) && g.Replica != "" }, checked: true, preview: consequences, call: constant(api.Switchover, console.SwitchoverRequest{Wait: noWait})},
	{ID: "protect", Title: "Protect", Notice: "Creates a new replica of %[1]s on the other host. Users are not affected.",
		applies: func(g *console.Guest) bool { return runs(g) && g.Replica == "" && len(g.Spec.Hosts) > 1 }, checked: true, call: constant(api.ProtectGuest, console.ProtectRequest{Wait: noWait})},
	{ID: "stop", keywords: "shutdown", Title: "Stop", Notice: "Shuts down %[1]s with the ACPI power button. It is unavailable until you start it again.", Typed: true, applies: runs, checked: true, preview: consequences, call: constant(api.StopGuest, console.StopRequest{Wait: noWait})},
	{ID: "reboot", requires: "a running guest", keywords: "restart", Title: "Reboot", Notice: "Shuts down %[1]s, by force after its stop timeout, and starts it with its pending hardware changes.", Typed: true, applies: runs, checked: true, preview: consequences, call: constant(api.RebootGuest, console.RebootRequest{Wait: noWait})},
	{ID: "call-off", Title: "Cancel start", Notice: "%[1]s is not running, and stays stopped until you start it again.", applies: awaitsStart, checked: true, call: constant(api.StopGuest, console.StopRequest{Wait: noWait})},
	{ID: "leave-off", Title: "Confirm stop", Notice: "%[1]s stopped unexpectedly. Confirming the stop clears the alarm and stops counting downtime.",
		applies: func(g *console.Guest) bool { return stopped(g) && g.Assignment.Halted != "" }, checked: true, call: constant(api.StopGuest, console.StopRequest{Wait: noWait})},
	{ID: "reset", requires: "a running guest", keywords: "restart reboot", Group: powerGroup, Title: "Reset", Notice: "Hard-resets %[1]s. Unsaved data is lost, and it is unavailable until it has booted.", Typed: true, applies: runs, checked: true, call: constant(api.ResetGuest, console.ResetRequest{})},
	{ID: "suspend", requires: "a running guest", Group: powerGroup, Title: "Suspend", Notice: "Pauses %[1]s and saves its memory on its hosts. It is unavailable until you resume it.", Typed: true, applies: runs, checked: true, preview: consequences, call: constant(api.SuspendGuest, console.SuspendRequest{Wait: noWait})},
	{ID: "kill", requires: "a running guest", Group: powerGroup, Title: "Force stop", Notice: "Powers off %[1]s immediately. Unsaved data is lost.", Typed: true, applies: runs,
		call: constant(api.StopGuest, console.StopRequest{Force: true, Wait: noWait})},
	{ID: "discard-memory", Group: powerGroup, Title: "Discard saved memory", Notice: "Leaves %[1]s stopped, as after a power loss. Data not written to its disks is lost.", Typed: true, applies: suspended,
		call: bind(api.DiscardMemory, func(g *console.Guest, _ *formValues) console.DiscardMemoryRequest {
			return console.DiscardMemoryRequest{Confirm: g.Name}
		})},
	{ID: "start-from", Group: powerGroup, Title: "Force start from an outdated disk copy", Typed: true, applies: func(g *console.Guest) bool { return !runs(g) && !suspended(g) },
		Notice: "Starts %[1]s from a disk copy that may lack the latest writes. Those writes are lost permanently. " +
			"Use this only if the host with the current disk copy cannot be recovered.",
		Fields: []guestField{
			{Name: "host", Label: "Use the disk copy on host", Must: true},
			{Name: "accept_loss", Label: "Describe the data loss you accept (for the event log)", Must: true},
			{Name: "hosts_off", Label: "Hosts you have confirmed are powered off", Help: "Comma-separated names"},
			{Name: "accept_inconsistent", Label: "Partly synchronized disk copy", Choices: []string{"is refused", "is accepted"}},
		},
		call: bind(api.StartGuest, func(g *console.Guest, q *formValues) console.StartRequest {
			return console.StartRequest{Host: q.text("host"), AcceptLoss: q.Get("accept_loss"), HostsOff: q.list("hosts_off"),
				AcceptInconsistent: q.Get("accept_inconsistent") == "is accepted", Confirm: g.Name, Wait: noWait}
		}).needs(api.AcceptLoss)},
	{ID: "renew", requires: "a running guest with a replica", Group: upkeepGroup, Title: "Upgrade to the installed version", Notice: "Replaces the replica of %[1]s with one that runs the version installed on %[3]s. Users are not affected. The guest is unprotected until the replica is synchronized.",
		applies: func(g *console.Guest) bool { return runs(g) && g.Replica != "" }, checked: true, call: constant(api.RenewGuest, console.RenewGuestRequest{Wait: noWait})},
	{ID: "agent", requires: "a running guest", Group: upkeepGroup, Title: "Send guest agent command", Notice: "Sends a command to the guest agent in %[1]s. Frozen file systems block applications until they are thawed.", applies: runs,
		Fields: []guestField{{Name: "command", Label: "Command", Choices: []string{"ping", "info", "version", "freeze", "thaw", "freeze-status", "shutdown"}}}, call: bind(api.CallAgent, func(_ *console.Guest, q *formValues) console.AgentRequest {
			return console.AgentRequest{Command: q.text("command")}
		}), result: agentResult},
	{ID: "balloon", requires: "a running guest", Group: upkeepGroup, Title: "Reclaim memory", Notice: "Limits the memory of %[1]s with the balloon driver. Too little memory slows it down.", applies: runs,
		Fields: []guestField{{Name: "memory", Label: "Target memory (MiB)", Must: true, Now: func(g *console.Guest) string { return fmt.Sprint(g.Spec.MemoryBytes >> 20) }}},
		call: bind(api.Balloon, func(_ *console.Guest, q *formValues) console.BalloonRequest {
			return console.BalloonRequest{MemoryBytes: uint64(q.number("memory", 1<<20))}
		})},
	runPlanAction,
	{ID: "backup", requires: "a running or stopped guest", Group: copiesGroup, Title: "Back up to a directory", Notice: "Writes a point-in-time backup of the disks of %[1]s to new files on the replica's host, or on %[2]s if there is no replica. " +
		"With a guest agent, file systems are frozen briefly.",
		applies: func(g *console.Guest) bool { return runs(g) || stopped(g) },
		Fields: []guestField{{Name: "directory", Label: "Directory on that host", Must: true},
			{Name: "holds", Label: "Backup type", Choices: []string{"what has changed since the last backup there", "the whole disks, as raw files"}}},
		call: bind(api.StartBackup, func(_ *console.Guest, q *formValues) console.BackupRequest {
			return console.BackupRequest{Directory: q.Get("directory"), Series: !strings.HasSuffix(q.Get("holds"), "as raw files")}
		})},
	stopBackupAction, stopExportAction,
	{ID: "dump", requires: "a guest that is paused after a crash", Group: upkeepGroup, Title: "Dump memory", Notice: "Writes the memory of %[1]s, which is paused after a crash, to a new file on %[2]s.", applies: pausedAfterCrash,
		Fields: []guestField{{Name: "path", Label: "File on the host", Must: true}}, call: bind(api.DumpMemory, func(_ *console.Guest, q *formValues) console.DumpRequest {
			return console.DumpRequest{Path: q.text("path")}
		})},
	drillAction, stopDrillAction,
	{ID: "test-move", requires: "a running guest with a replica", Group: testsGroup, Title: "Test switchover", Notice: "Moves %[1]s to %[3]s and records it as a test in the guest's evidence. Connections stay open; clients see a pause of some milliseconds.",
		applies: func(g *console.Guest) bool { return runs(g) && g.Replica != "" },
		Fields:  []guestField{{Name: "drill", Label: "Test description", Help: "For example: quarterly test, ticket 4711", Must: true}},
		call: bind(api.Switchover, func(_ *console.Guest, q *formValues) console.SwitchoverRequest {
			return console.SwitchoverRequest{Drill: q.Get("drill"), Wait: noWait}
		})},
	{ID: "fault", requires: "a running guest", Group: testsGroup, Title: "Inject a fault", Typed: true, Notice: "Kills the process that runs %[1]s, to test failover. Unless %[1]s is fault tolerant, this causes an outage.",
		applies: runs, call: bind(api.InjectFault, func(g *console.Guest, _ *formValues) console.FaultRequest {
			return console.FaultRequest{Fault: "process", Process: &ipc.ProcessFault{Kind: "kill"}, Confirm: g.Name}
		})},

	hardwareAction, moveDiskAction,
	{ID: "cpu", requires: "a stopped guest", Group: hardwareGroup, Title: "CPU model", Notice: "Changes the CPU model of %[1]s at its next start.", applies: stopped,
		Fields: []guestField{
			{Name: "policy", Label: "CPU model", Help: "pair (features common to its hosts), host, or a level such as x86-64-v3", Now: func(g *console.Guest) string { return g.Spec.CPU.Policy }},
			{Name: "os", Label: "Operating system", Help: "Windows gets the Hyper-V clock and timers", Choices: []string{"other", osWindows}, Now: func(g *console.Guest) string {
				return map[bool]string{false: "other", true: osWindows}[g.Spec.CPU.HyperV]
			}},
		}, call: bind(api.SetCPU, func(_ *console.Guest, q *formValues) console.SetCPURequest {
			r := console.SetCPURequest{Policy: q.text("policy")}
			if q.Has("os") {
				r.HyperV = new(q.Get("os") == osWindows)
			}
			return r
		})},
	{ID: "cdrom", requires: "a CD-ROM drive, or a stopped guest to add one", Group: hardwareGroup, Title: "CD-ROM", Notice: "Changes the ISO image in the CD-ROM drive of %[1]s. A drive can only be added while the guest is stopped.",
		applies: func(g *console.Guest) bool { return g.Spec.CDROM.Drive || stopped(g) },
		Fields:  mediumFields(0), call: bind(api.SetCDROM, mediumIn(0))},
	{ID: "cdrom-1", Group: hardwareGroup, Title: "Second CD-ROM", Notice: "Changes the ISO image in the second CD-ROM drive of %[1]s.",
		applies: func(g *console.Guest) bool { return g.Spec.CDROM.Bus == raftstate.BusSATA },
		Fields:  mediumFields(1),
		call:    bind(api.SetCDROM, mediumIn(1))},
	{ID: "hosts", Group: protectionGroup, Title: "Hosts", Notice: "Sets the hosts of %[1]s. A new host needs an initial sync. With only one host there is no replica and no failover. A guest in the pool leaves the pool.",
		Fields: []guestField{{Name: "hosts", Label: "Hosts (preferred host first)", Must: true, Now: func(g *console.Guest) string { return strings.Join(g.Spec.Hosts, ", ") }}}, call: bind(api.SetHosts, func(_ *console.Guest, q *formValues) console.SetHostsRequest {
			return console.SetHostsRequest{Hosts: q.list("hosts"), Wait: noWait}
		}),
		warns: func(g *console.Guest) bool {
			return g.Backups != nil || g.Exported() != nil || g.Drill.Running() != nil
		}},
	placementAction,
	{ID: "objective", Group: protectionGroup, Title: "Protection objective", Notice: "Raises an alarm when %[1]s is unprotected or down for longer than this in a month.",
		Fields: []guestField{{Name: "minutes", Label: "Minutes per month", Zero: "no objective", Must: true, Now: func(g *console.Guest) string {
			return strconv.FormatFloat(float64(currentObjective(g).UnprotectedMaxSeconds)/60, 'f', -1, 64)
		}},
			{Name: "maintenance", Label: "Unprotected time during host maintenance", Choices: []string{"does not count", "counts"}, Now: func(g *console.Guest) string {
				if currentObjective(g).CountMaintenance {
					return "counts"
				}
				return "does not count"
			}}},
		call: bind(api.SetObjective, func(_ *console.Guest, q *formValues) console.SetObjectiveRequest {
			return console.SetObjectiveRequest{UnprotectedMaxSeconds: int64(q.number("minutes", 60)), CountMaintenance: q.Get("maintenance") == "counts"}
		})},
	setPlanAction,
	drillPlanAction,
	{ID: "take-back", Group: hardwareGroup, Title: "Discard pending changes", Notice: "%[1]s keeps its current hardware after its next stop.",
		applies: func(g *console.Guest) bool { return !g.Assignment.Waiting.IsZero() },
		affects: func(g *console.Guest) string {
			return "Discards: " + strings.Join(append(g.Assignment.AfterHotplug().PendingChanges(admission.Size), g.Assignment.PendingHotplugs(admission.Size)...), ", ")
		},
		call: constant(api.SetHardware, console.SetHardwareRequest{Hardware: raftstate.Hardware{TakeBack: true}})},
	{ID: "rename", requires: "a stopped guest", Group: upkeepGroup, gone: true, Title: "Rename", applies: stopped,
		Notice: "Gives %[1]s another name. Its history, restore points, plans and start order follow it. Its UUID and MAC addresses stay.",
		Fields: []guestField{{Name: "new_name", Label: "New name", Help: "Lower-case letters, digits and hyphens", Must: true}},
		call: bind(api.RenameGuest, func(_ *console.Guest, q *formValues) console.RenameRequest {
			return console.RenameRequest{NewName: q.text("new_name")}
		})},
	{ID: "delete", requires: "a stopped or suspended guest", Group: deletionGroup, gone: true, Title: "Delete", Typed: true, Notice: "Deletes %[1]s. Its disks are moved to deleted/ on each host, not erased. Saved memory is erased.",
		applies: func(g *console.Guest) bool { return health.IsInactive(g.State) }, call: bind(api.DeleteGuest, func(g *console.Guest, _ *formValues) console.DeleteRequest {
			return console.DeleteRequest{Confirm: g.Name}
		})},
}

func mediumIn(drive int) func(*console.Guest, *formValues) console.SetCDROMRequest {
	return func(g *console.Guest, q *formValues) console.SetCDROMRequest {
		medium, err := joinMedium(q.Get("image"), q.text("medium"), mediumOf(g, drive))
		if err != nil {
			q.reject("medium", "%s", err.Error())
		}
		return console.SetCDROMRequest{Medium: medium, Drive: drive}
	}
}

// settingActions returns the forms of api.Settings.
func settingActions() (all []action[*console.Guest]) {
	for _, s := range api.Settings {
		f := s.Form
		all = append(all, action[*console.Guest]{ID: s.Flag, Title: f.Title, Notice: f.Notice,
			Group: actionGroups[slices.IndexFunc(actionGroups, func(g *actionGroup) bool { return g.ID == f.Group })],
			Fields: []guestField{{Name: f.Field, Label: f.Label, Help: f.Help, Zero: f.Zero, Must: f.Zero != "" || s.FormText.Choices != nil, Choices: s.FormText.Choices,
				Now: func(g *console.Guest) string { return s.FormText.Format(g.Spec) }}},
			call: binding[*console.Guest]{s, func(name string, _ *console.Guest, q url.Values) (api.Request, error) {
				value, err := s.FormText.Parse(strings.TrimSpace(q.Get(f.Field)))
				if err != nil {
					return api.Request{}, err
				}
				return value.Request(name), nil
			}}})
	}
	return all
}

func split(names string) []string {
	return append([]string{}, strings.FieldsFunc(names, func(r rune) bool { return r == ',' || r == ' ' })...)
}
