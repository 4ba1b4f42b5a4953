package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// action is an operation that the page of a T, such as a guest or a member, offers.
type action[T any] struct {
	ID    string // in the URL
	Title string // the button's label
	// Notice describes its effect. %[1]s is the name, and for a guest %[2]s is its host and %[3]s its replica's host.
	Notice string
	// heading replaces the question above its form, which names the object.
	heading string
	// Typed requires the name to be typed, because the action is destructive.
	Typed  bool
	Group  *actionGroup // nil: always visible
	Fields []field[T]
	// tab is where its form returns to, if that is not the tab of its group.
	tab guestTab
	// returnsTo replaces the page that follows it.
	returnsTo string
	// keywords are other words by which the search finds it.
	keywords string
	// applies reports whether it is available now; nil means always.
	applies func(T) bool
	// requires describes applies, and is shown while the action is unavailable. Without it the action is hidden then,
	// as is a "Cancel" with nothing to cancel.
	requires string
	// checked is true if a dry run without the fields shows whether it would be refused.
	checked bool
	// preview describes the response to that dry run.
	preview func(json.RawMessage) string
	// affects lists what an action without fields would change.
	affects func(T) string
	call    binding[T]
	// warns reports whether the submitted form gets a dry run first (warnFirst); nil means never.
	warns func(T) bool
	// result shows the API's response. If nil, the browser returns to the page that offers the action.
	result func(T, json.RawMessage) (*view, string, error)
	// restores shows the dry run for confirmation first; see reviewRestore.
	restores bool
	// gone is true if the object's page no longer exists afterwards.
	gone bool
}

// field is a parameter of an action.
type field[T any] struct {
	Name, Label, Help string
	Choices           []string                       // empty: free text
	Offers            func(T) []string               // choices that depend on T
	Options           func(*pageRequest, T) []option // choices that the API lists; the URL may preselect one
	Must              bool
	Secret            bool           // it is never shown
	Masked            bool           // it is typed like a password, and sent back after an error
	Field             string         // its name in API errors, if that is another
	Main              bool           // a refusal that names no field is about this one
	Now               func(T) string // the initial value
	// Zero is the special meaning of 0, if it has one. The form shows 0 as an empty field.
	Zero string
}

// actionSet holds the actions on one kind of object.
type actionSet[T any] struct {
	noun         string // "guest" or "machine"
	page         string // URL prefix of its page, before the name
	after        string // the page to go to once it is gone
	listed       bool   // it has no page of its own, so forms return to after
	name         func(T) string
	formatNotice func(notice string, t T) string
	find         func(*pageRequest) (T, error)
	// revision returns the revision of the settings with a key; nil if no action replaces settings.
	revision func(t T, key string) string
	actions  []action[T]
}

// offer is an action on a specific object, prepared for display.
type offer struct {
	ID, Title, Explanation string
	Typed                  bool
	Group                  *actionGroup
	Asks                   bool   // it has fields
	Saves                  bool   // it is a setting with fields: its title is no verb
	Name, Word             string // the object's name and kind
	Page                   string
	Tab                    guestTab // of Page, to return to
	Now                    string   // a setting's current value
	Inputs                 []choice
	Basis                  []input
	Unavailable            string // why it is disabled
	Against                string // why it would be refused now
	Refused                bool   // it was submitted and refused
	NameWrong              string // the error of the typed name
	Foreseen               string // its side effects
	Warned                 string // the field values for which Foreseen holds
	Answer                 string // its result
}

// choice is a field as the form has it.
type choice struct {
	Name, Label, Help string
	Choices           []string
	Options           []option
	Must, Secret      bool
	Unset             bool // it may be left empty
	Value             string
	Wrong             string // its error message
}

// offer prepares an action on t for display.
func (a *actionSet[T]) offer(o *action[T], t T) offer {
	f := offer{ID: o.ID, Title: o.Title, Explanation: a.formatNotice(o.Notice, t), Typed: o.Typed, Group: o.Group, Asks: len(o.Fields) > 0, Name: a.name(t), Word: a.noun}
	f.Saves = o.Group.isSetting() && f.Asks
	f.Page, f.Tab = a.page+url.PathEscape(f.Name), cmp.Or(o.tab, o.Group.tab())
	if a.listed || f.Name == "" {
		f.Page, f.Tab = a.after, ""
	}
	if len(o.Fields) > 0 && o.Fields[0].Now != nil {
		f.Now = o.now(t)
	}
	return f
}

// now describes a setting's current value, by its first field.
func (o *action[T]) now(t T) string {
	first := o.Fields[0]
	now := first.Now(t)
	_, err := strconv.ParseFloat(now, 64)
	switch {
	case now == "0" && first.Zero != "":
		return "not set (" + first.Zero + ")"
	case now == "":
		return "not set"
	case err == nil || len(o.Fields) > 1: // the title alone does not explain the value
		return first.Label + ": " + choiceLabel(now)
	}
	return choiceLabel(now)
}

// form is like offer, with the fields. typed holds previously entered values, or is nil.
func (a *actionSet[T]) form(v *pageRequest, o *action[T], t T, typed url.Values) offer {
	f := a.offer(o, t)
	if o.affects != nil {
		f.Foreseen = o.affects(t)
	}
	for _, i := range o.Fields {
		c := choice{Name: i.Name, Label: i.Label, Help: i.Help, Choices: i.Choices, Must: i.Must, Secret: i.Secret || i.Masked}
		if i.Zero != "" {
			c.Help, c.Must, c.Unset = "Empty: "+i.Zero, false, true
		}
		if i.Offers != nil {
			c.Choices = i.Offers(t)
		}
		if i.Options != nil {
			c.Options, c.Value = i.Options(v, t), v.URL.Query().Get(i.Name)
		}
		switch {
		case i.Secret:
		case typed != nil:
			c.Value = typed.Get(i.Name)
		case i.Now != nil:
			c.Value = i.Now(t)
		}
		if c.Unset && c.Value == "0" {
			c.Value = ""
		}
		f.Inputs = append(f.Inputs, c)
	}
	if typed == nil {
		typed = a.opening(o, t, f.Inputs)
	}
	f.Basis = basis(typed)
	return f
}

// opening returns what a browser would send for a new form with these inputs.
func (a *actionSet[T]) opening(o *action[T], t T, inputs []choice) url.Values {
	values := url.Values{}
	for _, c := range inputs {
		if len(c.Choices) > 0 && !slices.Contains(c.Choices, c.Value) {
			c.Value = c.Choices[0]
		}
		values.Set(c.Name, c.Value)
	}
	if key := o.call.revisionKey(); key != "" {
		return opening(values, a.revision(t, key))
	}
	return values
}

// offered lists the actions or settings, including unavailable ones with their reasons. Read-only roles get none of those.
func (a *actionSet[T]) offered(t T, who caller, setting bool) (some []offer) {
	for i := range a.actions {
		o := &a.actions[i]
		fits := o.applies == nil || o.applies(t)
		if o.Group.isSetting() != setting || !fits && o.requires == "" || !who.can(o.call) && who.Role != string(auth.Operator) {
			continue
		}
		f := a.offer(o, t)
		if !who.can(o.call) {
			f.Unavailable = "Requires the administrator role."
		} else if !fits {
			f.Unavailable = "Requires " + o.requires + "."
		}
		some = append(some, f)
	}
	return some
}

func (o *action[T]) offeredTo(who caller, t T) bool {
	return who.can(o.call) && (o.applies == nil || o.applies(t))
}

// lookup returns the action that a request names, and its object.
func (a *actionSet[T]) lookup(v *pageRequest) (o *action[T], t T, err error) {
	i := slices.IndexFunc(a.actions, func(o action[T]) bool { return o.ID == v.PathValue("action") })
	if i < 0 {
		return nil, t, &console.Error{Code: codeNoPage, Message: "No such action."}
	}
	t, err = a.find(v)
	return &a.actions[i], t, err
}

// confirmView shows an action's form or confirmation.
func (a *actionSet[T]) confirmView(v *pageRequest) (*view, error) {
	o, t, err := a.lookup(v)
	if err != nil {
		return nil, err
	}
	f := a.form(v, o, t, nil)
	if o.checked {
		var response json.RawMessage
		var into any
		if o.preview != nil {
			into = &response
		}
		if err := a.execute(v, o, t, url.Values{}, true, into); err != nil {
			f.Against = strings.TrimPrefix(asError(err).Message, "refused: ")
		} else if o.preview != nil {
			f.Foreseen = o.preview(response)
		}
	}
	return o.confirmation(f), nil
}

func (o *action[T]) confirmation(f offer) *view {
	if o.heading != "" {
		return &view{Heading: o.heading, Lead: f.Explanation, Body: f}
	}
	if f.Saves {
		return &view{Heading: f.Name + ": " + o.Title, Lead: f.Explanation, Body: f}
	}
	tone := toneWarning
	if o.Typed {
		tone = toneCritical
	}
	return &view{Heading: fmt.Sprintf("%s: %s?", o.Title, f.Name), Lead: f.Explanation, Tone: tone, Body: f}
}

func (a *actionSet[T]) execute(v *pageRequest, o *action[T], t T, q url.Values, dry bool, into any) error {
	request, err := o.call.request(a.name(t), t, q)
	if err != nil {
		return err
	}
	request.SetDryRun(dry)
	return v.run(request.FromForm(q.Get(revisionField)), into)
}

// submit runs an action. If it is refused, the form is shown again with the entered values.
func (a *actionSet[T]) submit(v *pageRequest, q url.Values) (string, *view, error) {
	o, t, err := a.lookup(v)
	if err != nil {
		return "", nil, err
	}
	var response json.RawMessage
	var into any
	if o.result != nil {
		into = &response
	}
	typed := maps.Clone(q)
	for _, f := range o.Fields {
		if f.Zero != "" && q.Has(f.Name) && strings.TrimSpace(q.Get(f.Name)) == "" {
			q.Set(f.Name, "0")
		}
	}
	if err = o.validate(a.name(t), q); err == nil && o.restores && !reviewed(q) {
		var plan console.DiskJobBegun
		if err = a.execute(v, o, t, q, true, &plan); err == nil {
			return "", reviewRestore(plan, q), nil
		}
	} else if err == nil {
		if page := a.warnFirst(v, o, t, q); page != nil {
			return "", page, nil
		}
		err = a.execute(v, o, t, q, false, into)
	}
	if err != nil {
		typed, err = v.reopen(typed, err, func() (url.Values, error) {
			now, err := a.find(v)
			if err != nil {
				return nil, err
			}
			t = now
			return a.opening(o, t, a.form(v, o, t, nil).Inputs), nil
		})
		e := asError(err)
		f := a.form(v, o, t, typed)
		o.showError(&f, e)
		again := o.confirmation(f)
		again.Heading, again.status = fmt.Sprintf("%s: failed for %s", o.Title, f.Name), e.Code.HTTPStatus()
		if o.heading != "" {
			again.Heading = o.heading + ": failed"
		}
		again.Tone = cmp.Or(again.Tone, toneWarning)
		return "", again, nil
	}
	f := a.offer(o, t)
	if o.gone {
		f.Page = a.after
	}
	if o.result == nil {
		return cmp.Or(o.returnsTo, f.Page+string(f.Tab)), nil, nil
	}
	shown, text, err := o.result(t, response)
	if err != nil {
		return "", nil, err
	}
	f.Answer = text
	shown.Body = f
	return "", shown, nil
}

// showError puts an error beside its field, or else above the form.
func (o *action[T]) showError(f *offer, e *console.Error) {
	f.Refused = true
	inputs := make([]input, len(o.Fields))
	for i, field := range o.Fields {
		inputs[i] = input{Name: field.Name, Field: field.Field, Main: field.Main}
	}
	name := blame(e, inputs)
	switch i := slices.IndexFunc(f.Inputs, func(c choice) bool { return c.Name == name }); {
	case o.Typed && e.Field == "name":
		f.NameWrong = e.Message
	case i >= 0:
		f.Inputs[i].Wrong = refusal(e)
	default:
		f.Against = refusal(e)
	}
}

// validate returns an error if the confirmation or a required field is missing.
func (o *action[T]) validate(name string, q url.Values) error {
	if o.Typed && q.Get("name") != name {
		return wrongField("name", console.CodeNeedsConfirmation, "The name you typed does not match %s. Nothing was changed.", name)
	}
	for _, f := range o.Fields {
		if f.Must && strings.TrimSpace(q.Get(f.Name)) == "" {
			return wrongField(f.Name, console.CodeInvalid, "%q is required. Nothing was changed.", f.Label)
		}
	}
	return nil
}

// parseNumber reads a field and multiplies it by its unit. A value that a form shows with a fraction comes back
// unchanged.
func parseNumber(q url.Values, name string, times float64) (float64, error) {
	n, err := api.ParseNumber(q.Get(name), times)
	if err != nil {
		return 0, wrongField(name, console.CodeInvalid, "%s", asError(err).Message)
	}
	return n, nil
}
