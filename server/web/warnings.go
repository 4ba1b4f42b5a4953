package web

import (
	"encoding/json"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

// consequences formats the losses and warnings in the response to a dry run.
func consequences(said json.RawMessage) string {
	var answer struct {
		Warnings []string                `json:"warnings"`
		Change   console.RetentionEffect `json:"change"`
	}
	text := lostWithIt(said)
	if json.Unmarshal(said, &answer) == nil && len(answer.Warnings)+len(answer.Change.Warnings) > 0 {
		text += " Warning: " + strings.Join(append(answer.Warnings, answer.Change.Warnings...), "; ") + "."
	}
	return strings.TrimSpace(text)
}

// warnFirst returns a submitted form again if its dry run has consequences that the user has not seen for these values,
// and otherwise nil.
func (a *about[T]) warnFirst(v *pageRequest, o *order[T], t T, q url.Values) *view {
	values := url.Values{}
	for _, f := range o.Fields {
		values.Set(f.Name, q.Get(f.Name))
	}
	var said json.RawMessage
	if o.warns == nil || !o.warns(t) || q.Get("warned") == values.Encode() || a.carryOut(v, o, t, q, true, &said) != nil {
		return nil // the request itself reports an error
	}
	f := a.form(v, o, t, q)
	if f.Foreseen, f.Warned = consequences(said), values.Encode(); f.Foreseen == "" {
		return nil
	}
	page := o.question(f)
	page.Lead = "Nothing has been changed yet. Submit the form again to continue."
	return page
}
