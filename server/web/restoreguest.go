package web

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/server/api"
)

// A guest that does not exist in the cluster has no page. It is restored with a separate form, and the guest list shows
// the job until the guest exists.

func viewRestore(v *pageRequest) (*view, error) {
	if err := v.require(api.RestoreGuest); err != nil {
		return nil, err
	}
	return restoreForm(v.URL.Query(), nil), nil
}

func restoreForm(q url.Values, wrong fieldErrors) *view {
	inputs := []input{{Name: "name", Label: "Original guest name", Must: true, Help: "The prefix of the backup's file names"}}
	for _, f := range append(slices.Clone(whichBackup), guestField{Name: "bridge", Label: "Bridge for its NICs", Help: "Such as lan, or lan/20 to set the VLAN too. Empty: the original bridges"}, afterwards) {
		in := input{Name: f.Name, Label: f.Label, Help: f.Help, Must: f.Must}
		for _, c := range f.Choices {
			in.Options = append(in.Options, option{c, choiceLabel(c)})
		}
		inputs = append(inputs, in)
	}
	for i := range inputs {
		inputs[i].Value = q.Get(inputs[i].Name)
	}
	f := sheet{Button: "Restore", Back: "/guests", Groups: []group{{Inputs: inputs}}}
	wrong.assignTo(&f)
	o := &view{Heading: "Restore a guest", Lead: "Recreates a guest that does not exist in this cluster from its backup, with the original UUID and MAC addresses.", Body: f}
	if wrong != nil {
		o.Tone, o.status = toneWarning, http.StatusBadRequest
	}
	return o
}

func submitRestore(v *pageRequest, q url.Values) (string, *view, error) {
	name, wrong := strings.TrimSpace(q.Get("name")), fieldErrors{}
	wrong.add("name", names.Guest(name))
	values := &formValues{Values: q}
	body := restoreAsBody(&console.Guest{}, values)
	if wrong.add("backup", values.err); len(wrong) > 0 {
		return "", restoreForm(q, wrong), nil
	}
	body.Bridge, body.DryRun = values.text("bridge"), !reviewed(q)
	var plan console.DiskJobBegun
	switch err := v.run(api.RestoreGuest.Request(name, body), &plan); {
	case len(plan.GivenUp) > 0, errors.Is(err, &console.Error{Code: console.CodeNeedsConfirmation}):
		return "", restoreForm(q, fieldErrors{"name": "Guest " + strconv.Quote(name) + " already exists. Restore it from its Backups tab."}), nil
	case err != nil:
		wrong.refused(err)
		return "", restoreForm(q, wrong), nil
	case !reviewed(q):
		return "", reviewRestore(plan, q), nil
	}
	return "/guests", nil, nil
}

// cancelRestore cancels the restore of a guest that does not exist yet.
func cancelRestore(v *pageRequest, _ url.Values) (string, *view, error) {
	return "/guests", nil, v.run(api.CancelDiskJob.Request(v.PathValue("name"), console.CancelRequest{}), nil)
}

// pendingGuests returns the running or failed restores and clones of guests that are not among rows.
func (v *pageRequest) pendingGuests(rows []row) []console.DiskJob {
	all, _ := cachedGet[[]console.DiskJob](v, "/disk-jobs") // optional
	return slices.DeleteFunc(slices.Clone(all), func(j console.DiskJob) bool {
		return j.Kind == hostinfo.JobSnapshot || j.Kind == hostinfo.JobBackup || j.Done && j.Error == "" || slices.ContainsFunc(rows, func(r row) bool { return r.Name == j.Guest })
	})
}
