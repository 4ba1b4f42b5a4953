package web

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// input is a field of a form as people see it.
type input struct {
	Name, Label, Help string
	Kind              string // "": a line of text; "area": several lines; "secret"; "unseen", a secret that is seen while it is typed; "check"; "number"; "hidden"
	Value             string
	Options           []option // it is one of these
	Must              bool
	Wrong             string // what is wrong with it
	ID                string // empty: the name
	Field             string // what the API's errors call it, if not by its ID
	Hint              string // is shown while it is empty
	Row               string // the title of its row
	Locked            bool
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

// option is one of several values, and how people call it.
type option struct{ Value, Label string }

// group is a part of a form.
type group struct {
	Title, Told string
	Inputs      []input
	Rows        []inputRow
	More        string // what a further row of it is called, which a button adds
	Folded      bool   // most people leave it as it is
}

func (g group) all() (all []*input) {
	for _, row := range append([]inputRow{{Inputs: g.Inputs}}, g.Rows...) {
		for i := range row.Inputs {
			all = append(all, &row.Inputs[i])
		}
	}
	return all
}

// sheet is a form whose fields tell what is wrong with them, and which keeps what was typed.
type sheet struct {
	Groups  []group
	Basis   []input
	Against string // what is wrong, and belongs to no field
	Button  string
	Back    string
}

// Errors are the fields with which something is wrong.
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

// Open says that a part that is folded has to be seen: something in it is wrong.
func (g group) Open() bool {
	return slices.ContainsFunc(g.Inputs, func(i input) bool { return i.Wrong != "" })
}

// At is the field's id in the page.
func (i input) At() string {
	if i.ID != "" {
		return i.ID
	}
	return i.Name
}

// Checked says that a box is ticked.
func (i input) Checked() bool { return i.Value != "" }

// faults are what is wrong with fields, by their ids. What belongs to none has the id "".
type faults map[string]string

// add notes an error, where there is one. Only the first of a field is told.
func (f faults) add(id string, err error) {
	if err != nil && f[id] == "" {
		f[id] = err.Error()
	}
}

// put adds to what is wrong with a field.
func (f faults) put(id, text string) {
	if f[id] != "" {
		text = f[id] + "; " + text
	}
	f[id] = text
}

// refused notes an error of the API under the field that it names.
func (f faults) refused(err error) {
	e := asError(err)
	f.put(e.Field, strings.ReplaceAll(strings.TrimPrefix(e.Message, "refused: "), "\n", "; "))
}

// at puts the faults beside their fields. What is left belongs to none.
func (f faults) at(s *sheet) {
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

// numbered is the id of one of several fields of the same name, from 0 on.
func numbered(name string, i int) string { return fmt.Sprintf("%s-%d", name, i) }

// values are all that was typed into fields of one name, at least so many.
func values(q url.Values, name string, least int) []string {
	all := slices.Clone(q[name])
	for len(all) < least {
		all = append(all, "")
	}
	return all
}
