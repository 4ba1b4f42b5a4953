package domain

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Limits for an XML definition.
const (
	maxDepth    = 64
	maxElements = 100_000
)

// element is an XML element that tracks which of its parts have been read. The unread parts are those that this package
// does not understand, and noteUnread reports them. So every part of a definition is read, explicitly ignored, or
// reported.
type element struct {
	name    string // without its namespace
	attrs   []attribute
	inner   []*element
	chars   []byte
	visited bool // the parser has accessed it
	done    bool // neither it nor its content needs to be reported
}

type attribute struct {
	name, value string
	visited     bool
}

// parseXML parses all top-level elements. An XML document has only one, but users concatenate files.
func parseXML(text []byte) (top []*element, err error) {
	d := xml.NewDecoder(bytes.NewReader(text))
	d.CharsetReader = func(_ string, in io.Reader) (io.Reader, error) { return in, nil } // the text is already UTF-8, whatever it declares
	var open []*element
	for count := 0; ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return top, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%w: malformed XML: %w", ErrDescription, err)
		}
		switch t := token.(type) {
		case xml.StartElement:
			if count++; count > maxElements || len(open) == maxDepth {
				return nil, fmt.Errorf("%w: it has more than %d elements or more than %d levels of nesting", ErrDescription, maxElements, maxDepth)
			}
			e := &element{name: t.Name.Local}
			for _, a := range t.Attr {
				if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" {
					e.attrs = append(e.attrs, attribute{name: a.Name.Local, value: strings.TrimSpace(a.Value)})
				}
			}
			if len(open) == 0 {
				top = append(top, e)
			} else {
				parent := open[len(open)-1]
				parent.inner = append(parent.inner, e)
			}
			open = append(open, e)
		case xml.EndElement:
			open = open[:len(open)-1]
		case xml.CharData:
			if len(open) > 0 {
				parent := open[len(open)-1]
				parent.chars = append(parent.chars, t...)
			}
		}
	}
}

// attr returns the value of an attribute, or "".
func (e *element) attr(name string) string {
	if e == nil {
		return ""
	}
	for i := range e.attrs {
		if a := &e.attrs[i]; a.name == name {
			a.visited = true
			return a.value
		}
	}
	return ""
}

// child returns the first child element with that name, or nil.
func (e *element) child(name string) *element {
	if e == nil {
		return nil
	}
	for _, c := range e.inner {
		if c.name == name {
			c.visited = true
			return c
		}
	}
	return nil
}

// all returns the child elements that have one of the names.
func (e *element) all(names ...string) (found []*element) {
	if e == nil {
		return nil
	}
	for _, c := range e.inner {
		for _, n := range names {
			if c.name == n {
				c.visited = true
				found = append(found, c)
			}
		}
	}
	return found
}

func (e *element) text() string {
	if e == nil {
		return ""
	}
	return strings.TrimSpace(string(e.chars))
}

// skip ignores the named attributes and children, which do not affect the guest.
func (e *element) skip(names ...string) {
	if e == nil {
		return
	}
	for _, n := range names {
		e.attr(n)
		for _, c := range e.all(n) {
			c.done = true
		}
	}
}

// ignore excludes the whole element from the notes.
func (e *element) ignore() {
	if e != nil {
		e.visited, e.done = true, true
	}
}

// title formats an element for the user: <video type="qxl">.
func (e *element) title() string {
	s := "<" + e.name
	for _, name := range []string{"type", "device", "model", "mode", "name", "key", "href", "diskId"} {
		if v := e.attr(name); v != "" {
			s += " " + name + "=" + strconv.Quote(v)
		}
	}
	return s + ">"
}

// noteUnread adds a note for each unread part of e. Each is prefixed with where, which names the element's owner.
func (d *Domain) noteUnread(where string, e *element, reasons map[string]string) {
	d.noteUnreadInside(where, where, e, reasons)
}

func (d *Domain) noteUnreadInside(where, inside string, e *element, reasons map[string]string) {
	if e == nil || e.done {
		return
	}
	e.done = true
	for _, a := range e.attrs {
		if !a.visited {
			d.notef(where+"<"+e.name+" "+a.name+"="+strconv.Quote(a.value)+">", "%s", reason(reasons, a.name))
		}
	}
	for _, c := range e.inner {
		switch {
		case c.visited && c.name == "devices":
			d.noteUnreadInside(inside, inside, c, reasons)
		case c.visited:
			d.noteUnreadInside(inside, inside+"<"+c.name+">: ", c, reasons)
		case !c.done:
			d.notef(inside+c.title(), "%s", reason(reasons, c.name))
		}
	}
}

// unknown is the default reason for anything that this package does not recognize.
const unknown = "not supported by Pollux"

func reason(reasons map[string]string, name string) string {
	if r, ok := reasons[name]; ok {
		return r
	}
	return unknown
}
