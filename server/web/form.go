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
	order func(v *pageRequest, fields url.Values) (next string, answer *view, err error)
}

// maxForm limits a form's body, in bytes.
const maxForm = 64 << 10

func (w *Web) take(rw http.ResponseWriter, r *http.Request, f form) {
	r.Body = http.MaxBytesReader(rw, r.Body, maxForm)
	v, err := w.visit(r)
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
		next, answer, err = f.order(v, r.PostForm)
	}
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	w.looks.forget(make(chan struct{})) // so that the user sees the effect at once
	if answer != nil {
		w.show(rw, r, page{name: cmp.Or(answer.form, f.page), fixed: true}, answer)
		return
	}
	http.Redirect(rw, r, next, http.StatusSeeOther)
}

// forms returns all form routes.
func forms() []form {
	return []form{
		{path: "/alarms/{id}/acknowledge", order: takeAlarm},
		{path: "/alarms/{id}/release", order: releaseAlarm},
		{path: "/incidents/{id}/acknowledge", order: acknowledgeIncident},
		{path: "/hosts/{name}/maintenance", order: takeMaintenance},
		{path: "/hosts/{name}/window", page: "sheet", order: takeWindow},
		{path: "/hosts/{name}/window/cancel", order: callOffWindow},
		{path: "/receivers/{name}", page: "receiver", order: takeReceiver},
		{path: "/new-receiver/{kind}", page: "receiver", order: takeNewReceiver},
		{path: "/receivers/{name}/test", page: "tested", order: testReceiver},
		{path: "/receivers/{name}/remove", order: removeReceiver},
		{path: "/events/reviewed", order: takeReview},
		{path: "/several", page: "several", order: takeSeveral},
		{path: "/tasks/{id}/stop", order: stopTask},
		{path: "/backup-policies/{name}/do/{order}", page: "order", order: ofBackupPolicies.take},
		{path: "/holds/{name}/do/{order}", page: "order", order: ofHolds.take},
		{path: "/images/{name}/import", page: "editor", order: takeImageImport},
		{path: "/images/{name}/do/{order}", page: "order", order: ofImages.take},
		{path: "/placement", order: takePlacement},
		{path: "/join", page: "joining", order: takeJoin},
		{path: "/restore", page: "sheet", order: takeRestore},
		{path: "/restore/{name}/cancel", order: cancelRestore},
		{path: "/create", page: "editor", order: takeCreate},
		{path: "/hosts/{name}/do/{order}", page: "order", order: ofMachines.take},
		{path: "/guests/{name}/scan-backups", order: takeScan},
		{path: "/guests/{name}/labels", page: "sheet", order: takeLabels},
		{path: "/guests/{name}/do/{order}", page: "order", order: ofGuests.take},
		{path: "/account/password", page: "account", order: changePassword},
		{path: "/account/codes/on", page: "codes", order: switchCodesOn},
		{path: "/account/codes/off", page: "account", order: switchCodesOff},
		{path: "/account/logout", page: "account", order: endSession},
		{path: "/users", page: "token", order: addUser},
		{path: "/users/{name}/renew", page: "token", order: renewUser},
		{path: "/users/{name}/remove", order: removeUser},
		{path: "/seals/accept", order: acceptLog},
		{path: "/encryption/enable", page: "order", order: takeKey(api.EnableEncryption)},
		{path: "/encryption/rotate", page: "order", order: takeKey(api.RotateEncryptionKey)},
		{path: "/encryption/keys", page: "order", order: takeKey(api.AddEncryptionKey)},
		{path: "/sites/{name}/do/{order}", page: "order", order: ofSites.take},
		{path: "/guests/{name}/do/hardware", page: "editor", order: takeHardware},
	}
}

func takeAlarm(v *pageRequest, q url.Values) (string, *view, error) {
	return "/alarms", nil, v.run(api.AcknowledgeAlarm.Request(v.PathValue("id"), console.AcknowledgeRequest{Note: q.Get("note")}), nil)
}

func releaseAlarm(v *pageRequest, _ url.Values) (string, *view, error) {
	return "/alarms", nil, v.run(api.UnacknowledgeAlarm.Request(v.PathValue("id"), console.AcknowledgeRequest{}), nil)
}
