// Package eventtext renders an event as a sentence: "ada moved ehr from a to b, from 10.0.0.7". Tables, pages and
// collectors all show these sentences. They are meant for people and may change. Software should read the event itself.
package eventtext

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
)

// Prefixes of authenticated actors.
const (
	userPrefix   = "user:"
	memberPrefix = "member:"
)

// Damaged is the kind of the placeholder for a modified line in event listings.
const Damaged audit.Kind = "damaged"

// Sentence describes an event in one line without a full stop. The result is safe for a terminal, whatever the event
// holds.
func Sentence(of audit.Event) string {
	e := &event{of}
	describe, known := kinds[e.Kind]
	if !known { // written by a newer version
		describe = form("{member} recorded an event of kind " + strings.NewReplacer("{", "", "[", "").Replace(Word(string(e.Kind))) + "[ about {guest}][: {what:text}][: {reason:text}]")
	}
	return describe(e) + e.repeats()
}

// kinds maps each event kind to its renderer.
var kinds = map[audit.Kind]func(*event) string{
	audit.DaemonStart: form("the daemon of {member} started[, version {version}]"),
	audit.DaemonStop:  form("the daemon of {member} stopped"),
	audit.GuestStart:  guestStart,
	audit.GuestStop:   form("{guest} stopped on {member}[: {reason:text}]"),
	audit.GuestReset:  form("{guest} rebooted on {member}[: {reason:text}]"),
	audit.GuestKept:   form("{guest} crashed and is paused on {member}[: {reason:text}]"),
	audit.GuestCrash:  form("{guest} crashed on {member}[: {reason:text}]"),
	audit.GuestDump:   unlessError("the memory of {guest} was written to {path} on {member}", "the memory of {guest} could not be written to {path} on {member}"),
	audit.GuestBackup: unlessError("the disks of {guest} were copied to {path} on {member}", "the disks of {guest} could not be copied to {path} on {member}"),
	audit.GuestExport: form("the disk export of {guest} on {member} ended[: {reason:text}]"),
	audit.GuestSuspend: unlessError("the memory of the suspended {guest} was written to {path} on {member}",
		"the memory of the suspended {guest} could not be written on {member}"),
	audit.GuestRestore: unlessError("the disks of {guest} were written on {member}[ from {from}][, by a {what}][; {lost_bytes} damaged bytes were replaced with zeros]", "the disks of {guest} could not be written on {member}[ from {from}][, by a {what}]"),
	audit.GuestDevice: by("outcome", map[string]string{
		"":       "{guest} has {device:text} ready on {member}[, for slot {slot}]",
		"closed": "{guest} released {device:text} on {member}",
	}),
	audit.GuestSnapshot: snapshot,
	audit.GuestViewed:   func(e *event) string { return e.who() + e.render(" viewed the {what} of {guest}") + e.where() },
	audit.Protect: by("mirrored", map[string]string{
		"":     "{guest} is protected: it runs on {member}[, and can fail over to {replica:host}]",
		"true": "{guest} is mirrored: it restarts[ on {replica:host}] if {member} is lost[ ({reason:text})]",
	}),
	audit.GoSolo:     form("{guest} continues unprotected on {member}[, which lost the replica on {without:host}][: {reason:text}]"),
	audit.RoleChange: roleChange,
	audit.Takeover: by("restarted", map[string]string{
		"":     "{guest} failed over to {member}[, as of epoch {epoch}]",
		"true": "{guest} failed over to {member} and restarted from its mirrored disks[, as of epoch {epoch}]",
	}),
	audit.Switchover: by("role", map[string]string{
		"":        "{guest} was switched over to {member}[, as of epoch {epoch}]",
		"replica": "{member} handed {guest} over[ to {to:host}], and holds its replica",
	}),
	audit.Evidence:     evidence,
	audit.Surrender:    form("{member} could no longer run {guest}, and handed it over[ to {to:host}][: {reason:text}]"),
	audit.Assignment:   assignment,
	audit.Fault:        fault,
	audit.Heal:         heal,
	audit.Fence:        fence,
	audit.DiskMark:     diskMark,
	audit.Membership:   membership,
	audit.Operator:     operation,
	audit.OrderOutcome: outcome,
	audit.TaskEnd:      taskEnd,
	audit.Alert: func(e *event) string {
		if e.text("kind") == "collector" {
			return unlessError("the collector {receiver} has caught up with the events of {member}", "the collector {receiver} is missing events of {member}")(e)
		}
		return unlessError("{member} notified {receiver} of alarms[, new: {new}][, cleared: {over}][, still open: {still}]", "{member} can't reach the receiver {receiver}")(e)
	},
	audit.Access:    access,
	audit.LogRepair: form("{member} truncated an incomplete line in its event log[, {bytes} bytes]"),
	audit.LogTrim:   form("{member} deleted the oldest part of its event log[, events {from} to {through}][: {reason:text}]"),
	audit.LogBreak:  form("the event log of {member} is truncated[ after event {through}][: {reason:text}]"),
	audit.LogUsed:   logUsed,
	audit.LogSeal:   logSeal,
	audit.Qualification: func(e *event) string {
		return e.who() + e.render(" qualified[ {machines}]") + e.where() + e.render("[: {verdict}][: {summary:text}]")
	},
	audit.BackupPlan: by("outcome", map[string]string{
		"":          "the backup plan of {guest} on {member}: {outcome}[: {error:text}]",
		"begun":     "{member} started a scheduled backup of {guest}[ in {path}]",
		"whole":     "{member} finished a scheduled backup of {guest}[ in {path}]",
		"failed":    "a scheduled backup of {guest} failed[ on {host}][: {error:text}]",
		"stopped":   "a scheduled backup of {guest} was cancelled on {member}",
		"deleting":  "{member} is deleting old backups of {guest}[ in {path}][ after number {after}]",
		"covered":   "{guest} now follows the backup policy[ {policy}]",
		"uncovered": "{guest} has left the backup policy[ {policy}] and has no backup plan",
		"undeleted": "{member} can't delete old backups of {guest}[: {error:text}]",
	}),
	audit.SiteCopy: by("outcome", map[string]string{
		"":               "a site copy[ of {guest}] to or from site {site} failed on {member}[: {error:text}]",
		"sent":           "{member} sent a copy of {guest} to the site {site}",
		"arrived":        "a copy of {guest} arrived on {member} from the site {site}",
		"refused":        "{member} refused a copy[ of {guest}] from the site {site}[: {error:text}]",
		"deleting":       "{member} is deleting old copies of {guest} from the site {site}[ in {path}]",
		"undeleted":      "{member} can't delete old copies of {guest} from the site {site}[: {error:text}]",
		"disconnected":   "{member} disconnected {guest} from its networks, because the site {site} has taken over",
		"taken-over":     "{guest} failed over from the site {site}[, and lost its changes since {lost_since}]",
		"moved-in":       "{guest} moved here from the site {site}",
		"move":           "a move to the site {site} reached the phase {phase}[: {error:text}]",
		"link":           "{member} {change} the link {site}, on which guests return to their first site",
		"not-taken-over": "{guest} could not fail over from the site {site}[: {error:text}]",
	}),
	audit.Incident: by("incident", map[string]string{
		"":                "{member} recorded a part of an incident[ about {guest}]",
		"change":          "{member} recorded an unplanned change of {guest}[: {effect} on {to}][, after a fault of {process:host}][ ({reason:text})]",
		"recovered":       "{member} recorded that {guest} has recovered from an incident",
		"unreachable":     "{member} recorded that {target} stopped responding during an incident",
		"site-failover":   "{member} recorded that {guest} has failed over from the site {site}",
		"site-started":    "{member} recorded the end of the site failover of {guest}",
		"site-taken-over": "{member} recorded that the site {site} has taken over {guest}",
		"shutdown":        "{member} ends the process of {guest} for a planned shutdown",
		"measurements":    "{member} saved its recent measurements",
	}),
	audit.SiteTest: form("a test of the site {site}[ with {guest}] on {member} ended: {text:text}"),
	audit.Drill:    form("a drill of {guest} on {member} ended: {outcome}[: {reason:text}][; {text:text}]"),
	Damaged:        form("a line[ of the log of {member}] is not shown[: {reason:text}]"),
}

func form(text string) func(*event) string { return func(e *event) string { return e.render(text) } }

func by(key string, forms map[string]string) func(*event) string {
	return func(e *event) string { return e.renderBy(key, forms) }
}

func unlessError(good, bad string) func(*event) string {
	return func(e *event) string {
		if e.has("error") {
			return e.render(bad + ": {error:text}")
		}
		return e.render(good)
	}
}

// repeats returns a suffix about the other events that this one summarizes, or "".
func (e *event) repeats() string {
	var notes []string
	if first, last := e.time("first"), e.time("last"); e.has("count") && !first.IsZero() && !last.IsZero() {
		if e.text("count") == "1" {
			notes = append(notes, "once more, at "+formatTime(last))
		} else {
			notes = append(notes, fmt.Sprintf("%s times from %s to %s", e.render("{count}"), formatTime(first), formatTime(last)))
		}
	}
	if e.Detail["various"] == true {
		notes = append(notes, "the last of several that differ")
	}
	if n := e.text("not_mentioned_before"); n != "" && n != "0" {
		notes = append(notes, e.render("{not_mentioned_before} similar events were suppressed"))
	}
	if len(notes) == 0 {
		return ""
	}
	return " (" + strings.Join(notes, "; ") + ")"
}

func (e *event) time(key string) time.Time {
	if t, is := e.Detail[key].(time.Time); is {
		return t
	}
	t, _ := time.Parse(time.RFC3339Nano, e.text(key))
	return t
}

// formatTime includes the zone, because a sentence may be read anywhere.
func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 UTC") }

func guestStart(e *event) string {
	switch {
	case e.has("resumed"):
		return e.render("{guest} was resumed on {member} from its saved memory")
	case e.has("accepted"):
		return e.render("{guest} was started on {member}, from a disk that was marked {disk}")
	}
	return e.render("{guest} was started on {member}")
}

func evidence(e *event) string {
	switch {
	case e.text("role") == "loser":
		return e.render("{member} recorded the released output of {guest}[: up to epoch {released}, of {captured} epochs]")
	case e.Detail["restarted"] == true:
		return e.render("{member} recorded where it restarted {guest}[: from the disks of epoch {epoch}, having acknowledged epoch {acked}]")
	}
	return e.render("{member} recorded where it resumed {guest}[: from epoch {epoch}, having acknowledged epoch {acked}]")
}

func snapshot(e *event) string {
	if e.has("error") {
		return e.render("a snapshot[ {snapshot}] of {guest} failed on {member}: {error:text}")
	}
	return e.renderBy("what", map[string]string{
		"":         "the snapshot[ {snapshot}] of {guest} on {member}: {what:text}",
		"snapshot": "{member} created the snapshot[ {snapshot}] of {guest}",
		"missed":   "a scheduled snapshot of {guest} was missed on {member}",
		"deleted":  "{member} deleted the snapshot[ {snapshot}] of {guest}",
		"expired":  "the snapshot[ {snapshot}] of {guest} has expired on {member}",
	})
}

// roles describes who may run a guest.
func (e *event) roles() string {
	return e.renderBy("mode", map[string]string{
		"":          "{guest} is {mode}[ on {primary:host}]",
		"stopped":   "{guest} is not running",
		"solo":      "{primary:host} runs {guest}, which can't fail over",
		"mirrored":  "{primary:host} runs {guest}, which is mirrored and can restart on {replica:host}",
		"protected": "{primary:host} runs {guest}, which can fail over to {replica:host}",
	})
}

func roleChange(e *event) string {
	switch {
	case e.has("mode"):
		return e.render("{member} learned that ") + e.roles() + e.render("[ (term {term})]")
	case e.text("to") == "ended":
		return e.render("the replica of {guest} on {member} exited[: {reason:text}]")
	}
	return e.renderBy("what", map[string]string{
		"":                     "{guest} on {member}: {what:text}[ (to {to:host})][: {reason:text}]",
		"promotion-asked":      "{member} requested a failover of {guest}[: {reason:text}]",
		"promotion-not-asked":  "{member} can't request a failover of {guest}[: {reason:text}]",
		"promote-refused":      "{member} was denied a failover of {guest}[: {reason:text}]",
		"confirmation-asked":   "{member} is checking whether it may still run {guest}[: {reason:text}]",
		"confirm-refused":      "{member} may no longer run {guest}[: {reason:text}]",
		"replica-entitled":     "the replica of {guest} on {member} is now eligible for failover",
		"replica-not-entitled": "the replica of {guest} on {member} is not eligible for failover[: {reason:text}]",
		"replica-not-ready":    "the replica of {guest} on {member} is not ready[: {reason:text}]",
		"replica-unfit":        "the replica of {guest} on {member} can't take over[: {reason:text}]",
		"stream-lost":          "the replica of {guest} on {member} lost its checkpoint stream[: {reason:text}]",
		"stream-violation":     "the replica of {guest} on {member} rejected its checkpoint stream[: {reason:text}]",
		"no-right":             "the process of {guest} on {member} is no longer primary or replica[: {reason:text}]",
	})
}

// decisionDelayThreshold is how much later than its decision an event must be for the sentence to include the
// decision's time.
const decisionDelayThreshold = time.Minute

func assignment(e *event) string {
	text := e.renderBy("change", map[string]string{
		"":           "the cluster decided that ",
		"snapshot":   "{member} caught up with the cluster, and learned that ",
		"promote":    "the cluster approved the failover of {guest}[ from {from_primary:host}] to {primary:host}: ",
		"surrender":  "the cluster approved the handover of {guest} by {from_primary:host}: ",
		"switchover": "the cluster approved the switchover of {guest}: ",
	})
	switch e.text("change") {
	case "create":
		text = e.render("{guest} was added to the cluster")
	case "delete":
		text = e.render("{guest} was removed from the cluster")
	default:
		text += e.roles()
	}
	text += e.render(" ([term {term}, ]entry {index})")
	if at := e.time("decided"); !at.IsZero() && e.Time.Sub(at) > decisionDelayThreshold {
		text += ", decided at " + formatTime(at)
	}
	return text
}

func fault(e *event) string {
	if !e.has("what") {
		return e.render("a fault occurred[ in {guest}] on {member}[: {reason:text}][ ({where:text})]")
	}
	return e.renderBy("what", map[string]string{
		"":             "[{guest} on ]{member}: {what:text}[ ({network})][ (to {.member})][: {reason:text}]",
		"disk":         "a disk of {guest} failed on {member}[: {reason:text}]",
		"disk-data":    "{guest} has damaged data on {member}[: {reason:text}]",
		"memory":       "a memory page of {guest} is damaged on {member}",
		"link":         "the link of {guest} from {member}[ to {address}] is {state}[: {reason:text}]",
		"room":         "{guest} is out of disk space on {member}[: {reason:text}]",
		"degraded":     "{guest} is degraded on {member}[: {reason:text}]",
		"tpm":          "the TPM of {guest} has failed on {member}[: {reason:text}]",
		"kvm":          "KVM on {member} can no longer run {guest}[: {reason:text}]",
		"reset":        "{guest} can't reboot on {member}[: {reason:text}]",
		"network-card": "a NIC of {guest} on {member}[: {reason:text}]",
	})
}

func heal(e *event) string {
	return e.renderBy("what", map[string]string{
		"":               "[{guest} on ]{member}[: {what:text}][: {reason:text}]",
		"disk":           "a disk read error of {guest} on {member} was repaired from the replica[: {reason:text}]",
		"memory":         "a damaged page of {guest} on {member} was repaired from the replica",
		"disk-data":      "data of {guest} on {member} was repaired from the other host[: {reason:text}]",
		"replica-memory": "{member} replaced pages of the replica of {guest}[: {reason:text}]",
		"replica-disk":   "{member} replaced blocks of the replica of {guest}[: {reason:text}]",
		"link":           "the link of {guest} from {member}[ to {address}] works again",
		"tpm":            "the TPM of {guest} on {member} continues with a new swtpm[: {reason:text}]",
		"room":           "{guest} has disk space again on {member}",
	})
}

func fence(e *event) string {
	return e.renderBy("stage", map[string]string{
		"":           "the watchdog of {member}[: {what:text}]",
		"waiting":    "{member} is waiting for {target} to self-fence",
		"not-needed": "{member} need not fence {target}",
		"refused":    "{member} may not fence {target}",
		"fencing":    "{member} is fencing {target}[ with {agent}]",
		"off":        "{member} powered off {target}[ with {agent}]",
		"cut-off":    "{member} isolated {target}[ with {agent}]",
		"failed":     "{member} could not fence {target}",
	}) + e.render("[: {reason:text}]")
}

func diskMark(e *event) string {
	if e.has("state") {
		return e.render("the disks of {guest} on {member} are now {state}[, rolled back to {rolled_back_to}]")
	}
	return e.render("the disks of {guest} on {member}[: {what:text}][: {reason:text}]")
}

func membership(e *event) string {
	return e.renderBy("state", map[string]string{
		"":                    "state of {.member} according to {member}: {state:text}",
		"alive":               "{member} can reach {.member}",
		"gone":                "{member} lost contact with {.member}",
		"left":                "{member} saw {.member} leave",
		"votes":               "{.member} is now a voter",
		"let in by its token": "{member} admitted {.member}[ as a {role}] with a join token",
		"certificate renewed": "{member} renewed the certificate of {.member}",
	}) + e.render("[: {reason:text}]")
}

func access(e *event) string {
	who := e.who()
	if e.Actor == "stranger" {
		who = "an unauthenticated client"
	}
	return who + e.render(" was denied access by {member}[, from {from}][ (forwarded for {forwarded_for})][, requesting {what}][ as {name}][: {reason:text}]")
}

func logUsed(e *event) string {
	did := e.renderBy("what", map[string]string{
		"":        " read the events",
		"export":  " exported the events",
		"archive": " created an archive of all logs",
		"review":  " reviewed the events",
	})
	if !e.has("selection") {
		did += e.render("[ of {of_guest}]")
	}
	return e.who() + did + e.render("[ in the log of {of_member}][ (only {selection})][ through {through}]") + e.where() + e.render("[, for {for}][, and noted {note}]")
}

// Task describes a task like the operation that starts it. name is the host or site that it concerns.
func Task(what, guest, name string) string {
	detail := map[string]any{"what": what}
	if name != "" {
		detail["name"], detail["site"] = name, name
	}
	return Operation(audit.Event{Guest: guest, Detail: detail})
}

func taskEnd(e *event) string {
	return "the task to " + Task(e.text("what"), e.Guest, e.text("name")) + e.render(" ended[ as {outcome}][: {reason:text}]")
}
