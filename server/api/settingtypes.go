package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/guests"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
)

// Setting is an entry of Settings as the command line and the console use it.
type Setting struct {
	Flag, Type    string // Flag also names its command, route and page; Type is the placeholder in the flag's help
	Help, Details string // Details is added to the help of its command
	Form          SettingForm

	// Filled in by declare.
	*Declaration
	Text, FormText SettingSyntax
}

// ListType is the Type of a flag that may be repeated.
const ListType = "stringSlice"

// SettingForm describes a setting's form in the console.
type SettingForm struct {
	Title, Group, Notice string // %[1]s in Notice is the guest
	Field, Label, Help   string
	Zero                 string // what 0 means, for a number
}

// The groups of settings on a guest's page.
const HardwareSettings, ProtectionSettings, LifecycleSettings = "hardware", "protection", "life"

// SettingSyntax converts a setting to and from text.
type SettingSyntax struct {
	Values  string   // for a usage line
	Choices []string // nil unless the values can be listed
	Format  func(raftstate.Spec) string
	Parse   func(string) (*SettingValue, error)
}

// SettingValue is a new value of a setting.
type SettingValue struct {
	Command raftstate.Command
	Request func(guest string) Request
	Send    func(ctx context.Context, c *console.Client, guest, operator string, dryRun bool) (*console.Guest, error)
}

// setting defines a Setting with the request type Q and the value type V.
type setting[Q, V any] struct {
	Setting
	event, key, noun string // in the event log: the operation's name, the value's key, and what its sentence calls the setting
	summary          string
	text, form       syntax[V] // on the command line, and in the console if that differs
	get              func(raftstate.Spec) V
	value            func(*Q) *V
	command          func(V) raftstate.Command
	send             func(*console.Client, context.Context, string, Q) (*console.Guest, error)
	check            func(*call, V) error          // optional: beyond what the command itself refuses
	warnings         func(raftstate.Spec) []string // optional: about the changed spec
	record           func(*guests.Setting, V)      // optional: adjusts the event of a value that has several keys
	phrase           string                        // the sentence's part for those other keys
}

func (s setting[Q, V]) declare() *Setting {
	var zero V
	kind := s.command(zero).Kind
	unit := ""
	if strings.HasSuffix(s.key, "_ms") {
		unit = ":ms"
	}
	d := Declaration{Name: s.event, Route: "POST /api/v1/guests/{name}/" + s.Flag, Summary: s.summary, Roles: admins, Level: kind.Level(), replaces: guestSetting(kind),
		Audit: logged("set", "set", s.noun+" of {guest}[ to {"+s.key+unit+"}]"+s.phrase+"[ (it was {before"+unit+"})]", 0)}
	if string(kind) != s.event { // other members log the Raft entry under its kind
		d.Aliases = aliases{string(kind): d.Audit}
	}
	op := declare(d, s.prepare)
	s.Declaration, s.Text = op.Declaration, s.bind(op, s.text)
	if s.FormText = s.Text; s.form.parse != nil {
		s.FormText = s.bind(op, s.form)
	}
	return &s.Setting
}

func (s setting[Q, V]) prepare(c *call, q *Q, _ *console.Guest) (action, error) {
	v := *s.value(q)
	if s.check != nil {
		if err := s.check(c, v); err != nil {
			return nil, err
		}
	}
	change := guests.Setting{What: s.event, Key: s.key, Value: v, Before: func(spec raftstate.Spec) any { return s.get(spec) }, Command: s.command(v)}
	if s.record != nil {
		s.record(&change, v)
	}
	spec, refused := c.before.Preview(change.Command)
	if refused != "" {
		return nil, invalid(errors.New(refused))
	}
	if s.warnings != nil {
		c.warn(s.warnings(spec)...)
	}
	return func() error { return c.Register.Set(c.ctx, c.name, change, c.operator) }, c.d.Node().CheckCommand(change.Command)
}

func (s setting[Q, V]) bind(op Operation[Q], x syntax[V]) SettingSyntax {
	parse := func(text string) (*SettingValue, error) {
		v, err := x.parse(text)
		if err != nil {
			return nil, invalid(err)
		}
		var q Q
		*s.value(&q) = v
		send := func(ctx context.Context, c *console.Client, guest, operator string, dryRun bool) (*console.Guest, error) {
			q := q
			*field[string](&q, "Operator"), *field[bool](&q, "DryRun") = operator, dryRun
			return s.send(c, ctx, guest, q)
		}
		return &SettingValue{s.command(v), func(guest string) Request { return op.Request(guest, q) }, send}, nil
	}
	return SettingSyntax{cmp.Or(x.values, strings.Join(x.choices, "|")), x.choices, func(spec raftstate.Spec) string { return x.format(s.get(spec)) }, parse}
}

// syntax is the text form of values. It has either values or choices.
type syntax[V any] struct {
	values  string
	choices []string
	format  func(V) string
	parse   func(string) (V, error)
}

// oneOf is a choice of words. The first one is the default.
func oneOf[V ~string](check func(V) error, choices ...string) syntax[V] {
	format := func(v V) string { return cmp.Or(string(v), choices[0]) }
	return syntax[V]{choices: choices, format: format, parse: func(text string) (V, error) { return V(format(V(text))), check(V(text)) }}
}

func boolText(on, off string) syntax[bool] {
	format := func(v bool) string { return map[bool]string{true: on, false: off}[v] }
	return syntax[bool]{choices: []string{on, off}, format: format, parse: func(text string) (bool, error) {
		if text != on && text != off {
			return false, fmt.Errorf("%q: %s or %s", text, on, off)
		}
		return text == on, nil
	}}
}

// durationText writes milliseconds as a prefix and a time from 1s to 24h, and 0 as a word.
func durationText(zero, prefix, hint string) syntax[uint32] {
	return syntax[uint32]{values: zero + "|" + prefix + "TIME", format: func(ms uint32) string {
		if ms == 0 {
			return zero
		}
		return prefix + (time.Duration(ms) * time.Millisecond).String()
	}, parse: func(text string) (uint32, error) {
		rest, found := strings.CutPrefix(text, prefix)
		d, err := time.ParseDuration(rest)
		if text != zero && (!found || err != nil || d < time.Second || d > 24*time.Hour) {
			return 0, fmt.Errorf("%s: %s", text, hint)
		}
		return uint32(d.Milliseconds()), nil
	}}
}

// numberText writes a value as a multiple of unit.
func numberText(unit float64) syntax[uint32] {
	format := func(v uint32) string { return strconv.FormatFloat(float64(v)/unit, 'f', -1, 64) }
	return syntax[uint32]{format: format, parse: func(text string) (uint32, error) {
		n, err := ParseNumber(text, unit)
		return uint32(min(n, math.MaxUint32)), err
	}}
}

// ParseNumber reads a form's number and multiplies it by unit. It rounds, so that a value shown with a fraction comes
// back unchanged.
func ParseNumber(text string, unit float64) (float64, error) {
	n, err := strconv.ParseFloat(strings.Replace(strings.TrimSpace(text), ",", ".", 1), 64)
	if err != nil || !(n >= 0 && n <= 1e9) { // also rejects NaN
		return 0, console.Errorf(console.CodeInvalid, "%q is not a non-negative number", text)
	}
	if unit > 1 {
		n = math.Round(n * unit)
	}
	return n, nil
}

// Lists of guests, on the command line and in a form.
var (
	namesText = syntax[[]string]{values: "OTHER[,OTHER…]|none",
		format: func(names []string) string { return cmp.Or(strings.Join(names, ","), "none") },
		parse: func(text string) ([]string, error) {
			if text == "none" {
				return []string{}, nil
			}
			return strings.Split(text, ","), nil
		}}
	namesField = syntax[[]string]{
		format: func(names []string) string { return strings.Join(names, ", ") },
		parse:  func(text string) ([]string, error) { return strings.Fields(strings.ReplaceAll(text, ",", " ")), nil }}
)
