package web

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// form is a POST route of the console.
type form struct {
	path string
	// page is the template for a result that is shown directly.
	page string
	// handle runs the operation. It returns either a page to redirect to, or a view to show.
	handle func(v *pageRequest, fields url.Values) (next string, answer *view, err error)
	// inline describes a form that is part of a larger page. Other forms show themselves again after an error.
	inline *inlineForm
}

// maxForm limits a form's body, in bytes.
const maxForm = 64 << 10

func (w *Web) submit(rw http.ResponseWriter, r *http.Request, f form) {
	r.Body = http.MaxBytesReader(rw, r.Body, maxForm)
	v, err := w.newPageRequest(r)
	if err == nil {
		if err = r.ParseForm(); err != nil {
			err = console.Errorf(console.CodeInvalid, "Invalid form data (%v). Nothing was changed.", err)
		}
	}
	next, answer := "", (*view)(nil)
	if v != nil {
		v.header = rw.Header()
	}
	if err == nil {
		next, answer, err = f.handle(v, maps.Clone(r.PostForm))
		if again := f.inline.again(r, err); again != nil {
			answer, err = again, nil
		}
	}
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	w.cache.invalidate(make(chan struct{})) // so that the user sees the effect at once
	if answer != nil {
		w.show(rw, r, page{name: cmp.Or(answer.form, f.page), fixed: true}, answer)
		return
	}
	http.Redirect(rw, r, next, http.StatusSeeOther)
}

// forms returns all form routes.
func forms() []form {
	return []form{
		{path: "/alarms/{id}/acknowledge", handle: acknowledgeAlarm, inline: button("Acknowledge", "/alarms")},
		{path: "/alarms/{id}/release", handle: unacknowledgeAlarm, inline: button("Unacknowledge", "/alarms")},
		{path: "/incidents/{id}/acknowledge", handle: acknowledgeIncident, inline: incidentForm},
		{path: "/hosts/{name}/maintenance", handle: submitMaintenance, inline: maintenanceForm},
		{path: "/hosts/{name}/window", page: "sheet", handle: submitWindow},
		{path: "/hosts/{name}/window/cancel", handle: cancelWindow, inline: button("Cancel window", "/hosts/{name}")},
		{path: "/receivers/{name}", page: "receiver", handle: submitReceiver},
		{path: "/new-receiver/{kind}", page: "receiver", handle: submitNewReceiver},
		{path: "/receivers/{name}/test", page: "tested", handle: testReceiver, inline: button("Send a test", "/receivers")},
		{path: "/receivers/{name}/remove", handle: removeReceiver, inline: removeReceiverForm},
		{path: "/events/reviewed", handle: submitReview, inline: reviewForm},
		{path: "/several", page: "several", handle: submitBulk, inline: bulkForm},
		{path: "/tasks/{id}/stop", handle: stopTask, inline: button("Stop task", "/tasks")},
		{path: "/backup-policies/{name}/do/{action}", page: "operation", handle: policyActions.submit},
		{path: "/holds/{name}/do/{action}", page: "operation", handle: holdActions.submit},
		{path: "/images/{name}/import", page: "editor", handle: submitImageImport},
		{path: "/images/{name}/do/{action}", page: "operation", handle: imageActions.submit},
		{path: "/placement", handle: submitPlacement, inline: placementForm},
		{path: "/join", page: "joining", handle: submitJoin},
		{path: "/restore", page: "sheet", handle: submitRestore},
		{path: "/restore/{name}/cancel", handle: cancelRestore, inline: button("Cancel the restore", "/guests")},
		{path: "/create", page: "editor", handle: submitCreate},
		{path: "/hosts/{name}/do/{action}", page: "operation", handle: memberActions.submit},
		{path: "/guests/{name}/scan-backups", handle: submitScan, inline: scanForm},
		{path: "/guests/{name}/labels", page: "sheet", handle: submitLabels},
		{path: "/guests/{name}/do/{action}", page: "operation", handle: guestActions.submit},
		{path: "/account/password", handle: changePassword, inline: passwordForm},
		{path: "/account/codes/on", page: "codes", handle: switchCodesOn},
		{path: "/account/codes/off", handle: switchCodesOff, inline: codesOffForm},
		{path: "/account/logout", handle: endSession, inline: button("Log out", "/account")},
		{path: "/users/{name}/do/{action}", page: "operation", handle: userActions.submit},
		{path: "/seals/accept", handle: acceptLog, inline: acceptLogForm},
		{path: "/encryption/enable", handle: submitKey(api.EnableEncryption), inline: keyForm("Enable encryption", savedInput)},
		{path: "/encryption/rotate", handle: submitKey(api.RotateEncryptionKey), inline: keyForm("Rotate the key", savedInput)},
		{path: "/encryption/keys", handle: submitKey(api.AddEncryptionKey), inline: keyForm("Add key")},
		{path: "/sites/{name}/do/{action}", page: "operation", handle: siteActions.submit},
		{path: "/guests/{name}/do/hardware", page: "editor", handle: submitHardware},
	}
}

func acknowledgeAlarm(v *pageRequest, q url.Values) (string, *view, error) {
	return "/alarms", nil, v.run(api.AcknowledgeAlarm.Request(v.PathValue("id"), console.AcknowledgeRequest{Note: q.Get("note")}), nil)
}

func unacknowledgeAlarm(v *pageRequest, _ url.Values) (string, *view, error) {
	return "/alarms", nil, v.run(api.UnacknowledgeAlarm.Request(v.PathValue("id"), console.AcknowledgeRequest{}), nil)
}
