package web

import (
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
)

// input is a form field.
type input struct {
	Name, Label, Help string
	// Kind is "" for one line of text, "area", "secret", "unseen" (a secret that is visible while it is typed),
	// "masked" (a long secret, which is sent back after an error), "check", "number" or "hidden".
	Kind    string
	Value   string
	Options []option // makes it a select
	Must    bool
	Wrong   string // its error message
	ID      string // empty: the name
	Field   string // its name in API errors, if that is not its ID
	Hint    string // placeholder
	Row     string // the title of its row
	Locked  bool
	Main    bool // a refusal that names no field is about this one
}

// with sets the value. A list that lacks it gains it, or the browser would silently send another.
func (i input) with(value string) input {
	if i.Value = value; i.Options != nil && value != "" && !slices.ContainsFunc(i.Options, func(o option) bool { return o.Value == value }) {
		i.Options = append([]option{{value, value}}, i.Options...)
	}
	return i
}

// inputRow has the fields of one device.
type inputRow struct {
	Title, Note string
	Key         string // its ID, and the value of its Remove button
	Stays       bool   // that button is disabled
	Inputs      []input
}

// option is a value of a select, with its label.
type option struct{ Value, Label string }

// group is a section of a form.
type group struct {
	Title, Explanation string
	Inputs             []input
	Rows               []inputRow
	More               string // the kind of row that its Add button adds
	Folded             bool   // collapsed by default
}

func (g group) all() (all []*input) {
	for _, row := range append([]inputRow{{Inputs: g.Inputs}}, g.Rows...) {
		for i := range row.Inputs {
			all = append(all, &row.Inputs[i])
		}
	}
	return all
}

// sheet is a form that shows errors next to its fields and keeps the entered values.
type sheet struct {
	Groups  []group
	Basis   []input
	Against string // errors that belong to no field
	Button  string
	Back    string
}

// Errors returns the fields that have errors.
func (s sheet) Errors() (all []input) {
	for _, g := range s.Groups {
		for _, i := range g.all() {
			if i.Wrong != "" {
				all = append(all, *i)
			}
		}
	}
	return all
}

// Open reports whether a collapsed section must be expanded because it has an error.
func (g group) Open() bool {
	return slices.ContainsFunc(g.Inputs, func(i input) bool { return i.Wrong != "" })
}

// At returns the field's HTML id.
func (i input) At() string {
	if i.ID != "" {
		return i.ID
	}
	return i.Name
}

// Checked reports whether a checkbox is ticked.
func (i input) Checked() bool { return i.Value != "" }

// fieldErrors maps field IDs to error messages. The ID "" holds those of no field.
type fieldErrors map[string]string

// add records err, unless it is nil or the field already has an error.
func (f fieldErrors) add(id string, err error) {
	if err != nil && f[id] == "" {
		f[id] = err.Error()
	}
}

// put appends a message to a field's errors.
func (f fieldErrors) put(id, text string) {
	if f[id] != "" {
		text = f[id] + "; " + text
	}
	f[id] = text
}

// refused records an API error under the field that it names.
func (f fieldErrors) refused(err error) {
	e := asError(err)
	f.put(e.Field, refusal(e))
}

// refusal returns an error's message for a form.
func refusal(e *console.Error) string {
	return strings.ReplaceAll(strings.TrimPrefix(e.Message, "refused: "), "\n", "; ")
}

// blame returns the name of the input that an error is about, or "".
func blame(e *console.Error, inputs []input) string {
	for _, in := range inputs {
		bad := e.Code == console.CodeInvalid && len(inputs) == 1 || in.Main && (e.Code == console.CodeInvalid || e.Code == console.CodeRefused)
		if e.Field == "" && bad || e.Field != "" && (e.Field == in.Name || e.Field == in.Field) {
			return in.Name
		}
	}
	return ""
}

// wrongField returns an error about a form's field.
func wrongField(name string, code console.Code, format string, a ...any) error {
	e := console.Errorf(code, format, a...)
	e.Field = name
	return e
}

// assignTo moves the errors to their fields. The rest go to the sheet.
func (f fieldErrors) assignTo(s *sheet) {
	for _, g := range s.Groups {
		for _, in := range g.all() {
			for _, id := range []string{in.At(), in.Field} {
				if id != "" && f[id] != "" {
					in.Wrong = f[id]
					delete(f, id)
				}
			}
		}
	}
	for _, text := range f {
		if s.Against != "" {
			s.Against += "; "
		}
		s.Against += text
	}
}

// numbered returns the ID of the i-th of several fields with the same name.
func numbered(name string, i int) string { return fmt.Sprintf("%s-%d", name, i) }

// values returns the values of all fields with a name, padded to at least least.
func values(q url.Values, name string, least int) []string {
	all := slices.Clone(q[name])
	for len(all) < least {
		all = append(all, "")
	}
	return all
}
