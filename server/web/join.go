package web

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/server/api"
)

// viewJoin shows the form for adding a member.
func viewJoin(v *pageRequest) (*view, error) {
	if err := v.require(api.IssueToken); err != nil {
		return nil, err
	}
	return joinForm(url.Values{}, nil), nil
}

func joinForm(q url.Values, wrong fieldErrors) *view {
	f := sheet{Button: "Create token", Back: "/", Groups: []group{{Inputs: []input{
		{Name: "name", Label: "Member name", Value: q.Get("name"), Must: true, Help: "Its name in the cluster. To replace a failed host, enter that host's name"},
		{Name: "role", Label: "Role", Value: q.Get("role"), Options: []option{{"host", "host (runs guests)"}, {"witness", "witness (only votes)"}}},
	}}}}
	wrong.assignTo(&f)
	o := &view{Heading: "Add member", Lead: "A new member joins with a single-use token that is valid for one hour. Guests are not affected.", Body: f}
	if wrong != nil {
		o.Tone, o.status, o.form = toneWarning, http.StatusBadRequest, "sheet"
	}
	return o
}

// submitJoin shows a join token, only once, with instructions.
func submitJoin(v *pageRequest, q url.Values) (string, *view, error) {
	name, wrong := strings.TrimSpace(q.Get("name")), fieldErrors{}
	wrong.add("name", names.Machine(name))
	if len(wrong) > 0 {
		return "", joinForm(q, wrong), nil
	}
	var t console.Token
	if err := v.run(api.IssueToken.Request("", console.TokenRequest{Name: name, Role: q.Get("role")}), &t); err != nil {
		return "", joinForm(q, fieldErrors{"": asError(err).Message}), nil
	}
	b := struct {
		console.Token
		Command string
	}{t, "pollux setup --token-file -"}
	if t.Role == "witness" {
		b.Command = "pollux setup --witness --token-file -"
	}
	o := &view{Heading: fmt.Sprintf("%s can now join", t.Name), Lead: "Install Pollux on it, run this command as root, and paste the token. The token is shown only once.", Tone: toneWarning, Body: b}
	if t.Replaces {
		o.Lead += fmt.Sprintf(" %s is an existing member that is not responding. The new member replaces it permanently.", t.Name)
	}
	return "", o, nil
}
