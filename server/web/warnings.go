package web

import (
	"encoding/json"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/console"
)

// consequences formats the losses and warnings in the response to a dry run.
func consequences(response json.RawMessage) string {
	var answer struct {
		Warnings []string                `json:"warnings"`
		Change   console.RetentionEffect `json:"change"`
		Cost     *console.BackupCost     `json:"cost"`
	}
	text := lostWithIt(response)
	if json.Unmarshal(response, &answer) == nil && len(answer.Warnings)+len(answer.Change.Warnings) > 0 {
		text += " Warning: " + strings.Join(append(answer.Warnings, answer.Change.Warnings...), "; ") + "."
	}
	if c := answer.Cost; c != nil {
		if text += " Estimated space: " + c.String() + "."; !c.Fits() {
			text += " Warning: " + backupplan.MayNotFit + "."
		}
	}
	return strings.TrimSpace(text)
}

// warnFirst returns a submitted form again if its dry run has consequences that the user has not seen for these values,
// and otherwise nil.
func (a *actionSet[T]) warnFirst(v *pageRequest, o *action[T], t T, q url.Values) *view {
	values := url.Values{}
	for _, f := range o.Fields {
		values.Set(f.Name, q.Get(f.Name))
	}
	var response json.RawMessage
	if o.warns == nil || !o.warns(t) || q.Get("warned") == values.Encode() || a.execute(v, o, t, q, true, &response) != nil {
		return nil // the request itself reports an error
	}
	f := a.form(v, o, t, q)
	if f.Foreseen, f.Warned = consequences(response), values.Encode(); f.Foreseen == "" {
		return nil
	}
	page := o.confirmation(f)
	page.Lead = "Nothing has been changed yet. Submit the form again to continue."
	return page
}
