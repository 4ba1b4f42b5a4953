package eventtext

import (
	"slices"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/opinfo"
)

// Topic is a selection of events for auditors that no single kind provides.
type Topic struct {
	Name  string
	About string // human-readable description
	// Kinds lists the kinds that its events can have. Empty means any.
	Kinds []audit.Kind
	has   func(*event) bool
}

// The topics of a review. Each event belongs to exactly one of the two.
const (
	Exceptions = "exceptions"
	Routine    = "routine"
)

// Topics returns all topics.
func Topics() []Topic {
	operations := []audit.Kind{audit.Operator, audit.OrderOutcome}
	return []Topic{
		{"orders", "user operations and their outcomes", operations, isOperation},
		{"refused", "denied and failed attempts", []audit.Kind{audit.OrderOutcome, audit.Access}, isRefused},
		{"data", "access to guest data",
			append(slices.Clone(operations), audit.GuestViewed, audit.GuestDump, audit.GuestBackup, audit.GuestExport, audit.SiteCopy), isData},
		{"users", "changes to users and permissions", operations, isAboutUsers},
		{"log", "reads, exports and reviews of the event log, and changes to it",
			[]audit.Kind{audit.LogUsed, audit.LogRepair, audit.LogTrim, audit.LogBreak, audit.LogSeal}, isAboutLog},
		{Exceptions, "exceptions to review first", nil, isException},
		{Routine, "routine events", nil, func(e *event) bool { return !isException(e) }},
	}
}

// TopicNamed looks a topic up by name.
func TopicNamed(name string) (Topic, bool) {
	all := Topics()
	if i := slices.IndexFunc(all, func(t Topic) bool { return t.Name == name }); i >= 0 {
		return all[i], true
	}
	return Topic{}, false
}

// Has reports whether an event belongs to the topic.
func (t *Topic) Has(e audit.Event) bool {
	return (len(t.Kinds) == 0 || slices.Contains(t.Kinds, e.Kind)) && t.has(&event{e})
}

// MayHave is Has for audit.Query.MayKeep. So a topic may depend only on the values that the index keeps, and on the
// presence of other keys. Routine depends on their absence, and is most of the log anyway.
func (t *Topic) MayHave(outline audit.Event) bool { return t.Name == Routine || t.Has(outline) }

// isOperation excludes the steps that a daemon or a guest's process logs for an operation.
func isOperation(e *event) bool { return e.Actor != "daemon" && e.Actor != "dataplane" }

// flagged reports whether the event is an operation with the given flag, or its outcome.
func (e *event) flagged(f opinfo.Flags) bool {
	return (e.Kind == audit.Operator || e.Kind == audit.OrderOutcome) && opinfo.Of(e.text("what")).Is(f)
}

func isRefused(e *event) bool {
	return e.Kind == audit.Access || e.Kind == audit.OrderOutcome && e.text("outcome") != "done" && e.text("outcome") != "begun"
}

func isData(e *event) bool {
	if e.Kind == audit.SiteCopy {
		return e.text("outcome") == "sent"
	}
	return e.Kind != audit.Operator && e.Kind != audit.OrderOutcome || e.flagged(opinfo.Data)
}

func isAboutUsers(e *event) bool { return e.flagged(opinfo.Users) }

func isAboutLog(e *event) bool { return e.Kind != audit.LogSeal || isException(e) }

// isException reports whether an event is a failure, or an action that is dangerous or grants access.
func isException(e *event) bool {
	switch e.Kind {
	case audit.Access, audit.Takeover, audit.Surrender, audit.GoSolo, audit.Fault, audit.GuestKept, audit.GuestCrash, audit.GuestDump, audit.GuestExport, audit.GuestViewed,
		audit.LogRepair, audit.LogTrim, audit.LogBreak:
		return true
	case audit.Fence:
		return e.has("stage") || e.has("reason")
	case audit.LogSeal: // events about keys and heads have neither
		return e.has("reason") || e.has("error")
	case audit.Drill, audit.SiteTest:
		return e.text("outcome") != "passed"
	case audit.OrderOutcome:
		return isRefused(e)
	case audit.Operator:
		return e.flagged(opinfo.Exception) || e.has("accepted_loss") || e.Detail["force"] == true
	}
	return e.has("error")
}
