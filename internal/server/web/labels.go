package web

import (
	"encoding/json"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/cluster/judge/labels"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/server/api"
)

// lookLabels is the form for a guest's tags and its note.
func lookLabels(v *visit) (*view, error) {
	g, err := ofGuests.find(v)
	if err != nil {
		return nil, err
	}
	return labelsForm(g.Name, strings.Join(g.Tags, ", "), g.Note, faults{}), nil
}

func labelsForm(name, tags, note string, wrong faults) *view {
	s := sheet{Button: "Save", Back: "/guests/" + url.PathEscape(name), Groups: []group{{Inputs: []input{
		{Name: "tags", Label: "Tags", Value: tags, Help: "Comma-separated, such as: db, ward-3. At most " + count(labels.TagsMax, "tag", "tags")},
		{Name: "note", Label: "Note", Kind: "area", Value: note, Help: "Visible to all users and recorded in the event log. Do not enter passwords"},
	}}}}
	wrong.at(&s)
	return &view{Heading: "Tags and note of " + name, Body: s}
}

func takeLabels(v *visit, q url.Values) (string, *view, error) {
	name, tags, note := v.PathValue("name"), split(q.Get("tags")), q.Get("note")
	at := "/guests/" + url.PathEscape(name)
	var said json.RawMessage
	err := v.run(api.SetLabels.Request(name, console.LabelsRequest{Tags: &tags, Note: &note}), &said)
	if text := consequences(said); err == nil && text != "" {
		return "", &view{Heading: "The new tags change the backups of " + name, Tone: careful, form: "order", Body: offer{Title: "Tags", Answer: text, Page: at}}, nil
	}
	if err == nil {
		return at, nil, nil
	}
	e := asError(err)
	again := labelsForm(name, q.Get("tags"), note, faults{e.Field: e.Message})
	again.status = e.Code.HTTPStatus()
	return "", again, nil
}
