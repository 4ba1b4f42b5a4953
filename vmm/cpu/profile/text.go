package profile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/vmm/cpu"
)

// Limits of a profile. A large server's has 20 KiB.
const (
	MaxBytes = 256 << 10
	maxLine  = 1 << 10
	maxItems = 2048 // of each kind
)

// ErrText means that a text is not a profile, or was written by a later version.
var ErrText = errors.New("host profile")

const header = "pollux-profile 1"

// Write writes a profile as text, one fact per line. Register and leaf numbers and their contents are hexadecimal, all
// others decimal.
//
//	pollux-profile 1
//	# notes
//	brand Intel(R) Xeon(R) Gold 6338 CPU @ 2.00GHz
//	microcode 0xd0003a5
//	bugs spectre_v1 spectre_v2 …
//	tsc 2000000                                  kHz
//	register 0000010a 400e06b                    a host MSR and its value
//	cpuid 00000001 - 000606a6 … … …              function, index, EAX, EBX, ECX, EDX, from the CPU
//	kernel 6.1.0-28-amd64
//	parameter kvm.ignore_msrs N
//	capability 208 2696                          number and value
//	supported 00000001 - 000606a6 … … …          from KVM_GET_SUPPORTED_CPUID
//	feature 0000010a 400e06b                     a feature MSR and its value
//	msr 00000048 lgt 0                           l: listed, g: readable, t: writable; its value in a new vCPU
//
// An index of "-" means that the leaf has none.
func Write(w io.Writer, p *Profile) error {
	var b bytes.Buffer
	line := func(words ...string) {
		s := strings.Join(strings.Fields(printable(strings.Join(words, " "))), " ")
		b.WriteString(strings.TrimSpace(s[:min(len(s), maxLine-1)]) + "\n")
	}
	word := func(key, value string) {
		if strings.TrimSpace(value) != "" {
			line(key, value)
		}
	}
	line(header)
	for _, n := range p.Notes {
		line("#", n)
	}
	word("brand", p.Brand)
	word("microcode", p.Microcode)
	word("bugs", strings.Join(p.Bugs, " "))
	if p.TSCKHz > 0 {
		line("tsc", strconv.Itoa(p.TSCKHz))
	}
	values(line, "register", p.Registers)
	leaves(line, "cpuid", p.CPUID)
	k := &p.KVM
	word("kernel", k.Kernel)
	for _, v := range k.Parameters {
		line("parameter", v.Name, v.Value)
	}
	for _, c := range k.Capabilities {
		line("capability", strconv.Itoa(c.Number), strconv.Itoa(c.Value))
	}
	leaves(line, "supported", k.CPUID)
	values(line, "feature", k.Features)
	for _, r := range k.MSRs {
		line("msr", fmt.Sprintf("%08x", r.Index), r.flags(), r.value())
	}
	if b.Len() > MaxBytes {
		return fmt.Errorf("%w: it has %d bytes, more than %d", ErrText, b.Len(), MaxBytes)
	}
	_, err := w.Write(b.Bytes())
	return err
}

func values(line func(...string), key string, list []Value) {
	for _, v := range list {
		line(key, fmt.Sprintf("%08x %x", v.Index, v.Value))
	}
}

func leaves(line func(...string), key string, list []cpu.Leaf) {
	for _, l := range list {
		index := "-"
		if l.Indexed {
			index = fmt.Sprintf("%x", l.Index)
		}
		line(key, fmt.Sprintf("%08x %s %08x %08x %08x %08x", l.Function, index, l.EAX, l.EBX, l.ECX, l.EDX))
	}
}

// flags returns the register's letters.
func (r MSR) flags() string {
	b := []byte("---")
	for i, is := range []bool{r.Listed, r.Readable, r.Writable} {
		if is {
			b[i] = "lgt"[i]
		}
	}
	return string(b)
}

func (r MSR) value() string {
	if !r.Readable {
		return ""
	}
	return fmt.Sprintf("%x", r.Value)
}

// printable replaces everything but printable ASCII with spaces.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return ' '
		}
		return r
	}, s)
}

// Parse parses the text of a profile. It tolerates what mail clients and editors add: CR LF, blank lines and trailing
// spaces. Its errors name the line.
func Parse(r io.Reader) (*Profile, error) {
	all, err := textfile.Read(r, MaxBytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrText, err)
	}
	p := &Profile{}
	begun := false
	for i, text := range strings.Split(string(all), "\n") {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		if !begun {
			if text != header {
				return nil, fmt.Errorf("%w: line %d: %q where %q is expected: it is no profile, or one of another version", ErrText, i+1, short(text), header)
			}
			begun = true
			continue
		}
		if err := p.line(text); err != nil {
			return nil, fmt.Errorf("%w: line %d: %w", ErrText, i+1, err)
		}
	}
	if !begun {
		return nil, fmt.Errorf("%w: it is empty", ErrText)
	}
	slices.SortFunc(p.KVM.MSRs, func(a, b MSR) int { return cmp.Compare(a.Index, b.Index) })
	return p, p.validate()
}

func short(s string) string { return s[:min(len(s), 40)] }

// validate checks the constraints that span lines.
func (p *Profile) validate() error {
	k := &p.KVM
	if k.Kernel == "" && (k.Parameters != nil || k.Capabilities != nil || k.CPUID != nil || k.Features != nil || k.MSRs != nil) {
		return fmt.Errorf("%w: it has KVM's features but no kernel", ErrText)
	}
	if p.CPUID == nil && k.CPUID == nil {
		return fmt.Errorf("%w: it has no CPUID leaves: it was cut off, or it is empty", ErrText)
	}
	return nil
}

// line parses one line.
func (p *Profile) line(s string) error {
	if len(s) >= maxLine || s != printable(s) { // a space may follow a "#"
		return fmt.Errorf("it is longer than %d bytes, or has other characters than printable ASCII", maxLine)
	}
	key, rest, _ := strings.Cut(s, " ")
	rest = strings.TrimSpace(rest)
	if key[0] == '#' {
		return add(&p.Notes, strings.Join(strings.Fields(s[1:]), " "), func(string) bool { return false })
	}
	if rest == "" {
		return fmt.Errorf("%q has no value", short(key))
	}
	k := &p.KVM
	f := fields{words: strings.Fields(rest)}
	switch key {
	case "brand":
		return once(&p.Brand, strings.Join(f.words, " "))
	case "microcode":
		return once(&p.Microcode, strings.Join(f.words, " "))
	case "kernel":
		return once(&k.Kernel, strings.Join(f.words, " "))
	case "bugs":
		if p.Bugs != nil {
			return errDuplicate
		}
		p.Bugs = f.words
		return nil
	case "tsc":
		if p.TSCKHz != 0 {
			return errDuplicate
		}
		p.TSCKHz = int(f.number(10, 30))
	case "register":
		return f.value(&p.Registers)
	case "cpuid":
		return f.leaf(&p.CPUID)
	case "supported":
		return f.leaf(&k.CPUID)
	case "parameter":
		v := Parameter{Name: f.word()}
		v.Value, f.words = strings.Join(f.words, " "), nil
		return add(&k.Parameters, v, func(o Parameter) bool { return o.Name == v.Name })
	case "capability":
		c := Capability{int(f.number(10, 16)), int(f.number(10, 31))}
		return cmp.Or(f.end(), add(&k.Capabilities, c, func(o Capability) bool { return o.Number == c.Number }))
	case "feature":
		return f.value(&k.Features)
	case "msr":
		return f.msr(&k.MSRs)
	default:
		return fmt.Errorf("%q is not a profile keyword", short(key))
	}
	return f.end()
}

var errDuplicate = errors.New("it is a duplicate")

func once(to *string, s string) error {
	if *to != "" {
		return errDuplicate
	}
	*to = s
	return nil
}

// add appends an item, and returns an error for a duplicate or if the list is full.
func add[T any](list *[]T, v T, same func(T) bool) error {
	if len(*list) >= maxItems {
		return fmt.Errorf("more than %d lines of the kind", maxItems)
	}
	if slices.ContainsFunc(*list, same) {
		return errDuplicate
	}
	*list = append(*list, v)
	return nil
}

// fields holds the unread fields of a line. It keeps the first error.
type fields struct {
	words []string
	err   error
}

func (f *fields) word() string {
	if len(f.words) == 0 {
		if f.err == nil {
			f.err = errors.New("it ends too early")
		}
		return ""
	}
	w := f.words[0]
	f.words = f.words[1:]
	return w
}

func (f *fields) number(base, size int) uint64 {
	w := f.word()
	if f.err != nil {
		return 0
	}
	n, err := strconv.ParseUint(w, base, size)
	if err != nil {
		f.err = fmt.Errorf("%q is not a number of base %d and at most %d bits", short(w), base, size)
	}
	return n
}

func (f *fields) end() error {
	if f.err == nil && len(f.words) > 0 {
		f.err = fmt.Errorf("%q is too much", short(f.words[0]))
	}
	return f.err
}

func (f *fields) leaf(list *[]cpu.Leaf) error {
	l := cpu.Leaf{Function: uint32(f.number(16, 32))}
	if len(f.words) > 0 && f.words[0] == "-" {
		f.word()
	} else {
		l.Index, l.Indexed = uint32(f.number(16, 32)), true
	}
	for _, r := range []*uint32{&l.EAX, &l.EBX, &l.ECX, &l.EDX} {
		*r = uint32(f.number(16, 32))
	}
	return cmp.Or(f.end(), add(list, l, func(o cpu.Leaf) bool {
		return o.Function == l.Function && (o.Index == l.Index || !o.Indexed || !l.Indexed)
	}))
}

func (f *fields) value(list *[]Value) error {
	v := Value{uint32(f.number(16, 32)), f.number(16, 64)}
	return cmp.Or(f.end(), add(list, v, func(o Value) bool { return o.Index == v.Index }))
}

func (f *fields) msr(list *[]MSR) error {
	r := MSR{Index: uint32(f.number(16, 32))}
	how := f.word()
	r.Listed, r.Readable, r.Writable = strings.Contains(how, "l"), strings.Contains(how, "g"), strings.Contains(how, "t")
	if f.err == nil && how != r.flags() {
		f.err = fmt.Errorf("%q is not made of l, g and t, or - in their places", short(how))
	}
	if r.Readable {
		r.Value = f.number(16, 64)
	}
	return cmp.Or(f.end(), add(list, r, func(o MSR) bool { return o.Index == r.Index }))
}
