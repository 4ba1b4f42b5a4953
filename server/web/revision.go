package web

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

// A form that replaces settings has two hidden fields: the revision that it is based on, and the values that it was
// opened with.
const revisionField, openedField = "revision", "opened"

// opening returns the values of a new form, with those fields.
func opening(values url.Values, revision string) url.Values {
	q := url.Values{revisionField: {revision}, openedField: {values.Encode()}}
	maps.Copy(q, values)
	return q
}

// basis are the hidden fields of a form with these values, if it has a revision.
func basis(q url.Values) []input {
	if q.Get(revisionField) == "" {
		return nil
	}
	return []input{{Name: revisionField, Kind: "hidden", Value: q.Get(revisionField)}, {Name: openedField, Kind: "hidden", Value: q.Get(openedField)}}
}

func isOutdated(err error) bool { return errors.Is(err, &console.Error{Code: console.CodeOutdated}) }

// reopen returns the values with which a refused form is shown again, and the error to show. An outdated form gets the
// current revision and values, as open returns them, and keeps the fields that the user has edited.
func (v *pageRequest) reopen(typed url.Values, refused error, open func() (url.Values, error)) (url.Values, error) {
	if !isOutdated(refused) {
		return typed, refused
	}
	v.web.cache.invalidate(make(chan struct{}))
	now, err := open()
	if err != nil {
		return typed, err
	}
	opened, _ := url.ParseQuery(typed.Get(openedField)) // without it, all fields count as edited
	text := func(q url.Values, name string) string {
		return strings.TrimSpace(strings.ReplaceAll(q.Get(name), "\r\n", "\n"))
	}
	names := maps.Clone(now)
	maps.Copy(names, typed)
	maps.Copy(names, opened)
	delete(names, revisionField)
	delete(names, openedField)
	message := "Somebody changed these settings after you opened the form, so nothing was saved. It now shows the current settings with your edits."
	for _, name := range slices.Sorted(maps.Keys(names)) {
		was, mine, theirs := text(opened, name), text(typed, name), text(now, name)
		if mine == was {
			continue
		}
		if theirs != was && theirs != mine {
			message += " Saving replaces their “" + theirs + "” with your “" + mine + "”."
		}
		now.Set(name, typed.Get(name))
	}
	return now, &console.Error{Code: console.CodeOutdated, Message: message}
}

// outdatedSwitch shows an outdated on/off form of a live page again, on a page of its own. now describes the current state.
func outdatedSwitch(f offer, typed url.Values, revision, now string) *view {
	f.Basis = []input{{Name: revisionField, Value: revision}, {Name: "on", Value: typed.Get("on")}}
	f.Against, f.Refused = "Somebody changed this after you opened the page, so nothing was saved. "+now, true
	return &view{form: "operation", Heading: f.Title + "?", Tone: toneWarning, status: http.StatusConflict, Body: f}
}
