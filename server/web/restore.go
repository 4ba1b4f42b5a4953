package web

import (
	"slices"
	"strconv"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

func hasSnapshots(g *console.Guest) bool { return len(g.Snapshots) > 0 }

// snapshotNames returns the names of a guest's snapshots, newest first.
func snapshotNames(g *console.Guest) (all []string) {
	for _, n := range slices.Backward(g.Snapshots) {
		all = append(all, n.Name)
	}
	return all
}

// snapshotPlan returns a guest's plan, or the defaults for a new one.
func snapshotPlan(g *console.Guest) console.SnapshotPlan {
	if g.SnapshotSchedule == nil {
		return console.SnapshotPlan{KeepSeconds: 7 * 24 * 60 * 60}
	}
	return g.SnapshotSchedule.Plan
}

// cancellable returns the target guests of this guest's cancellable disk jobs, which may include itself.
func cancellable(g *console.Guest) (all []string) {
	for _, j := range g.DiskJobs {
		if !j.Done && !j.Final {
			all = append(all, j.Guest)
		}
	}
	return all
}

// Choices in the restore forms.
const (
	presentDisks = "as they are now"
	staysStopped = "stays stopped"
	startsAlone  = "starts with its cables pulled"
	starts       = "starts"
	startsLive   = "starts connected, even beside the original"
	disksOnly    = "the disks alone"
	withMemory   = "disks and memory"
	salvage      = "replace damaged blocks with zeros"
	discard      = "discard them"
	allItHas     = "all that the snapshot has"
)

var (
	afterwards    = guestField{Name: "then", Label: "When finished", Choices: []string{staysStopped, startsAlone, starts}}
	copyStarts    = guestField{Name: "then", Label: "When finished", Choices: []string{staysStopped, startsAlone, starts, startsLive}, Help: "A copy is disconnected if the original is in service on one of its networks"}
	whatToKeep    = guestField{Name: "what", Label: "Include", Choices: []string{disksOnly, withMemory}, Help: "Saving memory briefly pauses a guest that has no replica"}
	replacedDisks = guestField{Name: "undo", Label: "Current disks", Choices: []string{"keep as an undo point", discard}}
	newStorage    = guestField{Name: "storage", Label: "Storage", Options: func(v *pageRequest, g *console.Guest) []option {
		return append([]option{{"", "that of the original disks"}}, v.storageOptions(g.Spec.Hosts)...)
	}}
	newName       = guestField{Name: "as", Field: "name", Label: "New guest name", Must: true}
	whichSnapshot = guestField{Name: "snapshot", Label: "Snapshot", Must: true, Offers: snapshotNames}
	whichBackup   = []guestField{
		{Name: "point", Label: "Restore point", Options: pointOptions},
		{Name: "directory", Label: "Or a backup directory on one of the hosts"},
		{Name: "backup", Label: "Backup number", Help: "As in the backup's file names. Empty: the latest. The next page shows its date"},
		{Name: "damage", Label: "If it is damaged", Choices: []string{"fail", salvage}},
	}
)

// restoreBody builds the request for restores, reverts and clones. Each form has only some of these fields.
func restoreBody(g *console.Guest, q *formValues) console.RestoreRequest {
	r := console.RestoreRequest{
		Point: q.text("point"), Host: q.text("host"), Directory: q.text("directory"), As: q.text("as"), Confirm: g.Name, Salvage: q.text("damage") == salvage,
		Start: slices.Contains([]string{starts, startsAlone, startsLive}, q.text("then")), Isolated: q.text("then") == startsAlone,
		Connected: q.text("then") == startsLive, DisksOnly: q.text("what") == disksOnly,
		NoUndo: q.text("undo") == discard, Storage: q.text("storage"),
	}
	if q.text("snapshot") != presentDisks {
		r.Snapshot = q.text("snapshot")
	}
	var err error
	if r.Backup, err = strconv.Atoi(q.text("backup")); q.text("backup") != "" && (err != nil || r.Backup < 1) {
		q.reject("backup", "%q is not a positive integer", q.text("backup"))
	}
	return r
}

// restoreAsBody never replaces the disks of the guest itself.
func restoreAsBody(g *console.Guest, q *formValues) console.RestoreRequest {
	r := restoreBody(g, q)
	r.Confirm = ""
	return r
}

// diskActions are the actions for snapshots, restores and clones.
var diskActions = []action[*console.Guest]{
	{ID: "cancel", tab: backupsTab, Title: "Cancel disk job", Notice: "Cancels a running restore, clone or snapshot of %[1]s and discards the partial data. The guest is not changed.",
		applies: func(g *console.Guest) bool { return len(cancellable(g)) > 0 },
		Fields:  []guestField{{Name: "for", Label: "Target guest", Offers: cancellable}},
		call: bind(api.CancelDiskJob, func(_ *console.Guest, q *formValues) console.CancelRequest {
			return console.CancelRequest{For: q.Get("for")}
		})},
	{ID: "snapshot", Group: copiesGroup, Title: "Create snapshot", Notice: "Saves the current state of the disks of %[1]s on one of its hosts. With a guest agent, file systems are frozen briefly.",
		Fields: []guestField{{Name: "snapshot", Label: "Snapshot name", Must: true}, {Name: "note", Label: "Description"}, whatToKeep,
			{Name: "days", Label: "Retention (days)", Zero: "keep until deleted", Must: true, Now: func(*console.Guest) string { return "7" }}},
		call: bind(api.CreateSnapshot, func(_ *console.Guest, q *formValues) console.SnapshotRequest {
			return console.SnapshotRequest{Snapshot: q.text("snapshot"), Note: q.Get("note"), KeepSeconds: q.number("days", 24*60*60), Memory: q.Get("what") == withMemory}
		})},
	{ID: "snapshot-schedule", Group: schedulesGroup, Title: "Snapshot schedule", Notice: "Creates a snapshot of %[1]s now, and at these times while it is running. A missed snapshot raises an alarm.",
		Fields: []guestField{
			{Name: "when", Label: "Schedule", Help: `For example "daily 02:00" or "every 6h". Empty: none`, Now: func(g *console.Guest) string { return snapshotPlan(g).When }},
			{Name: "zone", Label: "Time zone", Help: "For example Europe/Berlin. Empty: UTC", Now: func(g *console.Guest) string { return snapshotPlan(g).Zone }},
			{Name: "days", Label: "Retention (days)", Must: true, Now: func(g *console.Guest) string {
				return strconv.FormatFloat(snapshotPlan(g).Keep().Hours()/24, 'f', -1, 64)
			}},
			lockField(func(g *console.Guest) int64 { return snapshotPlan(g).LockSeconds }),
			{Name: "what", Label: "Include", Offers: func(g *console.Guest) []string { // the current value comes first
				if snapshotPlan(g).Memory {
					return []string{withMemory, disksOnly}
				}
				return whatToKeep.Choices
			}},
		},
		warns: func(g *console.Guest) bool { return g.SnapshotSchedule != nil },
		call: bind(api.ScheduleSnapshots, func(g *console.Guest, q *formValues) console.ScheduleSnapshotsRequest {
			return console.ScheduleSnapshotsRequest{AllowDeletion: q.Has("warned"), SnapshotPlan: console.SnapshotPlan{When: q.text("when"), Zone: q.text("zone"), LockSeconds: lockOf(q),
				KeepSeconds: int64(q.number("days", 24*60*60)), Memory: q.Get("what") == withMemory, NoFreeze: snapshotPlan(g).NoFreeze}}
		})},
	{ID: "clone", keywords: "copy duplicate template", returnsTo: "/guests", Title: "Clone", Notice: "Creates a new guest from the disks of %[1]s without affecting its users. The clone has the same host name and static IP addresses.",
		Fields: []guestField{newName, {Name: "snapshot", Label: "Disks", Offers: func(g *console.Guest) []string { return append([]string{presentDisks}, snapshotNames(g)...) }}, newStorage, copyStarts},
		call:   bind(api.CloneGuest, restoreAsBody)},
	{ID: "revert", requires: "a stopped guest with a snapshot", Group: copiesGroup, Title: "Revert to snapshot", Typed: true, Notice: "Reverts the disks of %[1]s to a snapshot, and its memory if the snapshot includes it. All later writes are lost, and disks added later are emptied.",
		applies: func(g *console.Guest) bool { return restorable(g) && hasSnapshots(g) }, restores: true, call: bind(api.RevertGuest, restoreBody),
		Fields: []guestField{whichSnapshot, {Name: "what", Label: "Revert", Choices: []string{allItHas, disksOnly}}, replacedDisks, afterwards}},
	{ID: "restore", requires: "a stopped guest", Group: copiesGroup, Title: "Restore backup", Typed: true, Notice: "Replaces the disks of %[1]s with a backup. All later writes are lost, and disks added later are emptied.",
		applies: restorable, restores: true, Fields: append(slices.Clone(whichBackup), replacedDisks, afterwards), call: bind(api.RestoreGuest, restoreBody)},
	{ID: "restore-as", Group: copiesGroup, Title: "Restore backup as a new guest", Notice: "Creates a new guest from a backup of %[1]s. The original is not changed.",
		Fields: append(slices.Clone(whichBackup), newName, newStorage, copyStarts), restores: true, call: bind(api.RestoreGuest, restoreAsBody)},
	{ID: "delete-snapshot", requires: "a snapshot", Group: copiesGroup, Title: "Delete snapshot", Typed: true, Notice: "%[1]s can no longer be reverted to this snapshot. Other snapshots are not affected.",
		applies: hasSnapshots, Fields: []guestField{whichSnapshot}, call: bind(api.DeleteSnapshot, func(_ *console.Guest, q *formValues) console.DeleteSnapshotRequest {
			return console.DeleteSnapshotRequest{Snapshot: q.text("snapshot")}
		})},
	adoptAction,
	removePlanAction,
}
