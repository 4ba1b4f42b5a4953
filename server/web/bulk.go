package web

import (
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// bulkAction is an action that the guest list offers for the selected guests.
type bulkAction struct {
	ID, Title string // ID is the API's name for it
	notice    string
}

var bulkActions = []bulkAction{
	{"start", "Start", "Boots the guests in their start order."},
	{"switchover", "Switch over", "Moves each guest to its replica's host. Connections stay open; clients see a pause of some milliseconds."},
	{"protect", "Protect", "Creates a replica for each guest that has none. Users are not affected."},
	{"stop", "Stop", "Shuts down the guests with the ACPI power button, in reverse start order. They are unavailable until you start them again."},
	{"reboot", "Reboot", "Shuts down the guests and starts them again, with their pending hardware changes."},
	{"reset", "Reset", "Hard-resets the guests. Unsaved data is lost."},
	{"suspend", "Suspend", "Pauses the guests and saves their memory on their hosts. They are unavailable until you resume them."},
	{"resume", "Resume", "Resumes the guests from their saved state."},
}

// bulkActionsFor returns the bulk actions that a user may run.
func bulkActionsFor(who caller) []bulkAction {
	if who.can(api.OrderSeveral) {
		return bulkActions
	}
	return nil
}

// bulkBody is the data of the confirmation page, and of the result page.
type bulkBody struct {
	bulkAction
	console.Several
	Typed, Given bool
}

// parseBulkForm converts a form to a request.
func parseBulkForm(q url.Values) (b bulkBody, r console.SeveralRequest, err error) {
	i := slices.IndexFunc(bulkActions, func(o bulkAction) bool { return o.ID == q.Get("order") })
	if i < 0 {
		return b, r, &console.Error{Code: codeNoPage, Message: "No such action."}
	}
	r = console.SeveralRequest{Order: q.Get("order"), Tag: q.Get("tag"), Wait: console.Wait{WaitSeconds: -1}}
	if r.Tag == "" {
		if r.Guests = q["guest"]; len(r.Guests) == 0 {
			err = console.Errorf(console.CodeInvalid, "No guests selected. Go back and select at least one.")
		}
	}
	return bulkBody{bulkAction: bulkActions[i], Typed: r.Interrupts()}, r, err
}

// viewBulk asks for confirmation. Its form lists the names instead of the tag, so a guest that gets the tag meanwhile
// is not affected.
func viewBulk(v *pageRequest) (*view, error) {
	b, r, err := parseBulkForm(v.URL.Query())
	if r.DryRun = true; err == nil {
		err = v.run(api.OrderSeveral.Request("", r), &b.Several)
	}
	if err != nil {
		return nil, err
	}
	o := &view{Heading: fmt.Sprintf("%s: %s?", b.Title, count(len(b.Guests), "guest", "guests")), Lead: b.notice, Tone: toneWarning, Body: b}
	if b.Typed {
		o.Tone = toneCritical
	}
	return o, nil
}

func submitBulk(v *pageRequest, q url.Values) (string, *view, error) {
	b, r, err := parseBulkForm(q)
	if err != nil {
		return "", nil, err
	}
	if number := strconv.Itoa(len(r.Guests)); b.Typed && strings.TrimSpace(q.Get("number")) != number {
		return "", nil, wrongField("number", console.CodeNeedsConfirmation, "The number you typed does not match %s. Nothing was changed.", number)
	}
	r.Confirm, b.Given = r.Guests, true
	if err := v.run(api.OrderSeveral.Request("", r), &b.Several); err != nil {
		return "", nil, err
	}
	if failure := b.Failure(); failure != nil {
		return "", &view{Heading: b.Title + ": " + failure.Message, Tone: toneCritical, Body: b}, nil //nolint:nilerr // the page shows the error
	}
	return "", &view{Heading: fmt.Sprintf("%s: requested for %s", b.Title, count(len(b.Guests), "guest", "guests")), Tone: toneOK, Body: b}, nil
}
