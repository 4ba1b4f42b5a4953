package web

import (
	"cmp"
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
		next, answer, err = f.handle(v, r.PostForm)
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
		{path: "/alarms/{id}/acknowledge", handle: acknowledgeAlarm},
		{path: "/alarms/{id}/release", handle: unacknowledgeAlarm},
		{path: "/incidents/{id}/acknowledge", handle: acknowledgeIncident},
		{path: "/hosts/{name}/maintenance", handle: submitMaintenance},
		{path: "/hosts/{name}/window", page: "sheet", handle: submitWindow},
		{path: "/hosts/{name}/window/cancel", handle: cancelWindow},
		{path: "/receivers/{name}", page: "receiver", handle: submitReceiver},
		{path: "/new-receiver/{kind}", page: "receiver", handle: submitNewReceiver},
		{path: "/receivers/{name}/test", page: "tested", handle: testReceiver},
		{path: "/receivers/{name}/remove", handle: removeReceiver},
		{path: "/events/reviewed", handle: submitReview},
		{path: "/several", page: "several", handle: submitBulk},
		{path: "/tasks/{id}/stop", handle: stopTask},
		{path: "/backup-policies/{name}/do/{action}", page: "operation", handle: policyActions.submit},
		{path: "/holds/{name}/do/{action}", page: "operation", handle: holdActions.submit},
		{path: "/images/{name}/import", page: "editor", handle: submitImageImport},
		{path: "/images/{name}/do/{action}", page: "operation", handle: imageActions.submit},
		{path: "/placement", handle: submitPlacement},
		{path: "/join", page: "joining", handle: submitJoin},
		{path: "/restore", page: "sheet", handle: submitRestore},
		{path: "/restore/{name}/cancel", handle: cancelRestore},
		{path: "/create", page: "editor", handle: submitCreate},
		{path: "/hosts/{name}/do/{action}", page: "operation", handle: memberActions.submit},
		{path: "/guests/{name}/scan-backups", handle: submitScan},
		{path: "/guests/{name}/labels", page: "sheet", handle: submitLabels},
		{path: "/guests/{name}/do/{action}", page: "operation", handle: guestActions.submit},
		{path: "/account/password", page: "account", handle: changePassword},
		{path: "/account/codes/on", page: "codes", handle: switchCodesOn},
		{path: "/account/codes/off", page: "account", handle: switchCodesOff},
		{path: "/account/logout", page: "account", handle: endSession},
		{path: "/users", page: "token", handle: addUser},
		{path: "/users/{name}/renew", page: "token", handle: renewUser},
		{path: "/users/{name}/remove", handle: removeUser},
		{path: "/seals/accept", handle: acceptLog},
		{path: "/encryption/enable", page: "operation", handle: submitKey(api.EnableEncryption)},
		{path: "/encryption/rotate", page: "operation", handle: submitKey(api.RotateEncryptionKey)},
		{path: "/encryption/keys", page: "operation", handle: submitKey(api.AddEncryptionKey)},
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
