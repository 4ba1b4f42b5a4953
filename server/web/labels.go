package web

import (
	"encoding/json"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// viewLabels shows the form for a guest's tags and note.
func viewLabels(v *pageRequest) (*view, error) {
	q, err := v.openLabels()
	return labelsForm(v.PathValue("name"), q, fieldErrors{}), err
}

func (v *pageRequest) openLabels() (url.Values, error) {
	g, err := guestActions.find(v)
	return opening(url.Values{"tags": {strings.Join(g.Tags, ", ")}, "note": {g.Note}}, g.Revisions[api.SetLabels.RevisionKey()]), err
}

func labelsForm(name string, q url.Values, wrong fieldErrors) *view {
	s := sheet{Basis: basis(q), Button: "Save", Back: "/guests/" + url.PathEscape(name), Groups: []group{{Inputs: []input{
		{Name: "tags", Label: "Tags", Value: q.Get("tags"), Help: "Comma-separated, such as: db, ward-3. At most " + count(labels.MaxTags, "tag", "tags")},
		{Name: "note", Label: "Note", Kind: "area", Value: q.Get("note"), Help: "Visible to all users and recorded in the event log. Do not enter passwords"},
	}}}}
	wrong.assignTo(&s)
	return &view{Heading: "Tags and note of " + name, Body: s}
}

func submitLabels(v *pageRequest, q url.Values) (string, *view, error) {
	name, tags, note := v.PathValue("name"), split(q.Get("tags")), q.Get("note")
	at := "/guests/" + url.PathEscape(name)
	var response json.RawMessage
	err := v.run(api.SetLabels.Request(name, console.LabelsRequest{Tags: &tags, Note: &note}).FromForm(q.Get(revisionField)), &response)
	if text := consequences(response); err == nil && text != "" {
		return "", &view{Heading: "The new tags change the backups of " + name, Tone: toneWarning, form: "operation", Body: offer{Title: "Tags", Answer: text, Page: at}}, nil
	}
	if err == nil {
		return at, nil, nil
	}
	q, err = v.reopen(q, err, v.openLabels)
	e := asError(err)
	again := labelsForm(name, q, fieldErrors{e.Field: e.Message})
	again.status = e.Code.HTTPStatus()
	return "", again, nil
}
