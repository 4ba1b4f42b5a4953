package web

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

// inlineForm is a small form on a larger page. After an error it is shown on a page of its own, with what was typed.
type inlineForm struct {
	title  string  // of its button
	back   string  // the larger page, with the route's wildcard
	inputs []input // a text field is shown only if it was sent
}

func button(title, back string) *inlineForm { return &inlineForm{title: title, back: back} }

var (
	incidentForm       = &inlineForm{"Acknowledge", "/incidents/{id}", []input{{Name: "note", Label: "Note"}}}
	maintenanceForm    = &inlineForm{"Change maintenance", "/hosts/{name}", []input{{Name: "note", Label: "Reason"}}}
	removeReceiverForm = &inlineForm{"Remove receiver", "/receivers", []input{{Name: "name", Label: "To confirm, type the receiver's name", Must: true}}}
	bulkForm           = &inlineForm{"Run on the selected guests", "/guests", []input{{Name: "number", Label: "To confirm, type the number of guests", Must: true}}}
	placementForm      = &inlineForm{"Change automatic placement", "/placement", []input{{Name: "minutes", Label: "Wait for a failed host (minutes)", Kind: "number"}}}
	scanForm           = &inlineForm{"Scan", "/guests/{name}/restore-points", []input{{Name: "directory", Label: "Directory on the hosts", Must: true, Main: true}}}
	acceptLogForm      = &inlineForm{"Accept", "/seals", []input{{Name: "reason", Label: "Reason", Must: true}}}
	archiveForm        = &inlineForm{"Download archive", "/seals", []input{{Name: "for", Label: "Purpose", Must: true}}}
	reviewForm         = &inlineForm{"Mark as reviewed", "/events?since_review=1", []input{
		{Name: "note", Label: "Findings"}, {Name: "days", Field: "next_seconds", Label: "Days until the next review (0: never)", Kind: "number"},
	}}
	currentLogin = []input{{Name: "password", Label: "Current password", Kind: "secret", Must: true}, {Name: "code", Label: "One-time code", Kind: "unseen", Must: true}}
	codesOffForm = &inlineForm{"Disable one-time codes", "/account", currentLogin}
	passwordForm = &inlineForm{"Change password", "/account", append(slices.Clip(currentLogin),
		input{Name: "new", Label: "New password", Kind: "secret", Must: true}, input{Name: "again", Label: "Confirm new password", Kind: "secret", Must: true})}
)

// again returns the form of a request that has failed. It returns nil if it has not, or if there is nothing to retry.
func (f *inlineForm) again(r *http.Request, failure error) *view {
	if f == nil || failure == nil {
		return nil
	}
	e := asError(failure)
	if slices.Contains([]console.Code{codeNoPage, console.CodeNoSuchGuest, console.CodeForbidden}, e.Code) {
		return nil
	}
	back := strings.NewReplacer("{name}", url.PathEscape(r.PathValue("name")), "{id}", url.PathEscape(r.PathValue("id"))).Replace(f.back)
	s, rest := sheet{Button: f.title, Back: back}, maps.Clone(r.PostForm)
	var shown group
	for _, in := range f.inputs {
		if rest.Has(in.Name) || in.Kind == "check" {
			shown.Inputs = append(shown.Inputs, in.with(rest.Get(in.Name)))
			rest.Del(in.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(rest)) {
		for _, value := range rest[name] {
			s.Basis = append(s.Basis, input{Name: name, Kind: "hidden", Value: value})
		}
	}
	if len(shown.Inputs) > 0 {
		s.Groups = []group{shown}
	}
	fieldErrors{blame(e, shown.Inputs): refusal(e)}.assignTo(&s)
	return &view{Heading: f.title + ": failed", Tone: toneWarning, Body: s, form: "sheet", status: e.Code.HTTPStatus()}
}
