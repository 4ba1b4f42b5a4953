package eventtext

import (
	"cmp"
	"strings"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/opinfo"
)

// undeclared holds the wording of operations that the API does not declare.
var undeclared = map[string]opinfo.Audit{
	"log in":                   {Verb: "log in", Past: "logged in", Object: "at {member}[ as {role}]"},
	"log out":                  {Verb: "log out", Past: "logged out", Object: "at {member}"},
	"go on without a majority": {Verb: "continue", Past: "continued", Object: "without quorum[, removing {given_up}][, accepting the loss of {accepted_loss}]"},
}

func wording(what string) opinfo.Audit { return cmp.Or(opinfo.Of(what).Audit, undeclared[what]) }

// Knows reports whether an operation has its own wording. Any other is quoted.
func Knows(what string) bool { return wording(what).Verb != "" }

// phrase describes the operation in the infinitive and in the past tense.
func (e *event) phrase() (to, done string) {
	what := e.text("what")
	p := wording(what)
	switch {
	case p.Verb != "":
	case strings.HasPrefix(what, "agent "):
		p = opinfo.Audit{Verb: "send", Past: "sent", Object: "{what} to {guest}"}
	default:
		p = opinfo.Audit{Verb: "run", Past: "ran", Object: "{what}[ for {guest}][ for {name}]"}
	}
	rest := " " + e.render(p.Object)
	if e.Detail["force"] == true {
		rest += " by force"
	}
	rest += e.render("[, as a drill ({drill})]")
	return p.Verb + rest, p.Past + rest
}

// Operation describes an event's operation, like "move ehr from a to b".
func Operation(of audit.Event) string {
	to, _ := (&event{of}).phrase()
	return to
}

// who names the actor. A name that is only another member's claim is marked as such.
func (e *event) who() string {
	member, is := strings.CutPrefix(e.Actor, memberPrefix)
	switch {
	case e.Actor == "":
		return "somebody"
	case !is:
		return e.render("{actor}")
	case e.has("operator"):
		return Word(strings.TrimPrefix(e.text("operator"), userPrefix)) + " (according to " + Word(member) + ")"
	}
	return "member " + Word(member)
}

// where describes the source of the request.
func (e *event) where() string {
	if e.text("address") != "socket" {
		return e.render("[, from {address}][ (forwarded for {forwarded_for})][, through {.member}]")
	}
	at := e.render(", on the local socket of {member}")
	if e.has("member") {
		at = e.render(", on the local socket of {.member}")
	}
	if e.has("login_uid") && e.text("login_uid") != e.text("uid") {
		return at + e.render(" (logged in as user ID {login_uid})")
	}
	return at
}

func operation(e *event) string {
	to, done := e.phrase()
	switch what := e.text("what"); {
	case e.has("order") || what == "": // written by a guest's process
		return e.render("the process of {guest} on {member} received a request[, {order}][: {outcome}][: {what:text}][: {reason:text}]")
	case what == "log in" && !e.has("address"):
		return e.who() + " " + done + e.render("[, from {from}]")
	case what == "log in":
		return e.who() + " " + done + e.where()
	case !Knows(what) && strings.HasPrefix(what, "the guest"): // a step of a stop
		return e.render("{guest} on {member}: {what:text}[: {reason:text}]")
	}
	return e.who() + " requested to " + to + e.where()
}

func outcome(e *event) string {
	to, done := e.phrase()
	if e.Detail["dry_run"] == true {
		to += " (dry run)"
	}
	switch e.text("outcome") {
	case "done":
		return e.who() + " " + done + e.where()
	case "begun":
		return e.who() + " started to " + to + " without waiting" + e.where()
	}
	return e.who() + " tried to " + to + e.where() + e.renderBy("outcome", map[string]string{
		"":        ", and the outcome is unknown",
		"refused": ", and was refused",
		"failed":  ", and it failed",
	}) + e.render("[: {reason:text}]")
}
