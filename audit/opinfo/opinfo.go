// Package opinfo describes operations to the packages below the API, which can't import their declarations: the event
// log, the task list and hosts that receive a forwarded command. Its table is generated from the declarations in
// package api.
package opinfo

// Flags classify an operation's events.
type Flags uint8

const (
	Data      Flags = 1 << iota // audit topic: it reads or copies a guest's data
	Users                       // audit topic: it changes who has access
	Exception                   // audit topic: a review lists it first
	Forwarded                   // a host accepts it from other members as a dispatch.Request
	Urgent                      // it runs even if the event log can't be written
)

// Audit is how the event log presents an operation: "start", "started", "{guest}[ on {host}]". Object is a template of
// package eventtext. Past claims only what holds when the request is answered, so for a task it is "began to ...".
type Audit struct {
	Verb, Past, Object string
	Flags              Flags
}

// Is reports whether a flag is set.
func (a Audit) Is(f Flags) bool { return a.Flags&f != 0 }

// Info is one entry of the table.
type Info struct {
	Audit
	AdminOnly bool
	Lane      string // of the task that it starts, if any
}

// Of looks an operation up by the `what` of its events. The result is zero for an unknown name.
func Of(what string) Info { return table[what] }
