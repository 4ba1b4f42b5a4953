package eventtext

import (
	"slices"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/opinfo"
)

// Topic is a question of auditors that no kind of events answers alone.
type Topic struct {
	Name  string
	About string // for people
	// Kinds are those that its events can have; none: any.
	Kinds []audit.Kind
	has   func(*event) bool
}

// The topics of a review. Each event is of exactly one of the two.
const (
	Exceptions = "exceptions"
	Routine    = "routine"
)

// Topics are all of them.
func Topics() []Topic {
	orders := []audit.Kind{audit.Operator, audit.OrderOutcome}
	return []Topic{
		{"orders", "user operations and their outcomes", orders, isOrder},
		{"refused", "denied and failed attempts", []audit.Kind{audit.OrderOutcome, audit.Access}, isRefused},
		{"data", "access to guest data",
			append(slices.Clone(orders), audit.GuestViewed, audit.GuestDump, audit.GuestBackup, audit.GuestExport, audit.SiteCopy), isData},
		{"users", "changes to users and permissions", orders, isAboutUsers},
		{"log", "reads, exports and reviews of the event log, and changes to it",
			[]audit.Kind{audit.LogUsed, audit.LogRepair, audit.LogTrim, audit.LogBreak, audit.LogSeal}, isAboutLog},
		{Exceptions, "exceptions to review first", nil, isException},
		{Routine, "routine events", nil, func(e *event) bool { return !isException(e) }},
	}
}

// TopicNamed finds a topic.
func TopicNamed(name string) (Topic, bool) {
	all := Topics()
	if i := slices.IndexFunc(all, func(t Topic) bool { return t.Name == name }); i >= 0 {
		return all[i], true
	}
	return Topic{}, false
}

// Has says whether an event is of the topic.
func (t *Topic) Has(e audit.Event) bool {
	return (len(t.Kinds) == 0 || slices.Contains(t.Kinds, e.Kind)) && t.has(&event{e})
}

// MayHave is Has for audit.Query.MayKeep. So a topic may depend only on the values that the index keeps, and on the presence of other keys.
// Routine depends on their absence, and is most of the log anyway.
func (t *Topic) MayHave(outline audit.Event) bool { return t.Name == Routine || t.Has(outline) }

// isOrder leaves out the steps that a daemon or a guest's process takes for an order.
func isOrder(e *event) bool { return e.Actor != "daemon" && e.Actor != "dataplane" }

// flagged says whether the event is an order with a flag, or its outcome.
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

// isException says that something has gone wrong, or that somebody has done what is dangerous or gives access.
func isException(e *event) bool {
	switch e.Kind {
	case audit.Access, audit.Takeover, audit.Surrender, audit.GoSolo, audit.Fault, audit.GuestKept, audit.GuestCrash, audit.GuestDump, audit.GuestExport, audit.GuestViewed,
		audit.LogRepair, audit.LogTrim, audit.LogBreak:
		return true
	case audit.Fence:
		return e.has("stage") || e.has("reason")
	case audit.LogSeal: // keys and heads have none of these
		return e.has("reason") || e.has("error")
	case audit.Drill:
		return e.text("outcome") != "passed"
	case audit.OrderOutcome:
		return isRefused(e)
	case audit.Operator:
		return e.flagged(opinfo.Exception) || e.has("accepted_loss") || e.Detail["force"] == true
	}
	return e.has("error")
}
