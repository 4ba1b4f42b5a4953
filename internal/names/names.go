// Package names validates the names of guests, members, users and other objects, with one rule for each kind. Every
// entry point uses it: the command line, the API, the configuration, imports, joins and calls between members.
//
// Code that applies Raft entries must not use it, because all versions must reach the same state. A guest that was
// named under older rules can still be shown, run and deleted.
//
// Errors name the offending character and its position, and suggest a valid name.
package names

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// rule defines the valid names of one kind.
type rule struct {
	what     string // "a guest's name"
	form     string // describes a valid name
	maxBytes int
	// allowed reports whether a name may contain a character. If alnumEnds is set, the first and last must be a letter
	// or digit.
	allowed   func(rune) bool
	alnumEnds bool
	// reserved lists names that mean something else.
	reserved []string
	example  string
}

var (
	guest = rule{
		what: "a guest's name", form: "give lower-case letters, digits and hyphens, a letter or digit first and last", maxBytes: 63,
		allowed: func(r rune) bool { return lower(r) || r == '-' }, alnumEnds: true, example: "ehr-1",
	}
	machine = rule{
		what: "a machine's name", form: guest.form, maxBytes: guest.maxBytes, allowed: guest.allowed, alnumEnds: true, example: "host-1",
	}
	snapshot = rule{
		what: "a snapshot's name", form: user.form, maxBytes: user.maxBytes, allowed: user.allowed, alnumEnds: true, example: "before-upgrade",
	}
	tag = rule{
		what: "a tag", form: user.form, maxBytes: 32, allowed: user.allowed, alnumEnds: true, example: "ward-3",
	}
	site = rule{
		what: "a site's name", form: guest.form, maxBytes: guest.maxBytes, allowed: guest.allowed, alnumEnds: true, example: "north",
	}
	storage = rule{
		what: "a storage name", form: user.form, maxBytes: 32, allowed: user.allowed, alnumEnds: true, example: "bulk",
	}
	label = rule{
		what: "a host's label or server room", form: user.form, maxBytes: user.maxBytes, allowed: user.allowed, alnumEnds: true, example: "north",
	}
	probe = rule{
		what: "a probe's name", form: guest.form, maxBytes: guest.maxBytes, allowed: guest.allowed, alnumEnds: true, example: "ehr-sql",
	}
	user = rule{
		what: "a user's name", form: "give lower-case letters, digits, dots, hyphens and underscores, a letter or digit first and last", maxBytes: 63,
		allowed: func(r rune) bool { return lower(r) || strings.ContainsRune("._-", r) }, alnumEnds: true, example: "jane.doe",
	}
	// The visible subset of what Linux accepts as an interface name. The kernel classifies bytes as Latin-1, where a0
	// is a space, so it refuses "à" and accepts "é". It also replaces %d with a number.
	device = rule{
		what: "the name of a network interface", form: "give what `ip link` shows, without spaces", maxBytes: 15,
		allowed: func(r rune) bool {
			return isVisible(r) && !unicode.IsSpace(r) && !strings.ContainsRune("/:%", r) && !strings.Contains(string(r), "\xa0")
		},
		reserved: []string{".", ".."}, example: "br0",
	}
	network = rule{
		what: "a network's name", form: "give letters, digits, spaces and . _ - + @ : ( )", maxBytes: 64,
		allowed: func(r rune) bool {
			return isVisible(r) && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune(" ._-+@:()", r)) || isCombining(r)
		},
		example: "lan",
	}
	serial = rule{
		what: "a disk's serial number", form: "give printable ASCII characters without spaces", maxBytes: 20, // VIRTIO 1.2, 5.2.6.1
		allowed: func(r rune) bool { return r > ' ' && r <= '~' }, example: "disk-1",
	}
	file = rule{
		what: "a file's path", form: "rename the file", maxBytes: 4096 - 1, // PATH_MAX includes the final zero byte
		allowed: isVisible,
	}
)

func lower(r rune) bool { return r >= 'a' && r <= 'z' || r >= '0' && r <= '9' }

// isVisible reports whether a character can be visible.
func isVisible(r rune) bool { return isCombining(r) || textfmt.Text(string(r)) == string(r) }

// isCombining reports whether a character's visibility depends on its neighbours, as for a mark or a joiner.
func isCombining(r rune) bool { return unicode.IsMark(r) || unicode.Is(unicode.Join_Control, r) }

// Guest checks the name of a new guest, which becomes part of paths.
func Guest(name string) error { return guest.check(name) }

// Machine checks the name of a cluster member: a DNS label in lower case.
func Machine(name string) error { return machine.check(name) }

// Site checks the name of another site.
func Site(name string) error { return site.check(name) }

// Storage checks the name of a storage directory.
func Storage(name string) error { return storage.check(name) }

// Label checks a host's label, or the name of its server room.
func Label(name string) error { return label.check(name) }

// Probe checks the name of a command that drills run.
func Probe(name string) error { return probe.check(name) }

// User checks the name of an API user.
func User(name string) error { return user.check(name) }

// Snapshot checks the name of a snapshot.
func Snapshot(name string) error { return snapshot.check(name) }

// Tag checks a guest's tag. Capitals are not allowed, so that no two tags differ only in case.
func Tag(name string) error { return tag.check(name) }

// Interface checks the name of a host's bridge or other network interface.
func Interface(name string) error {
	if strings.HasPrefix(name, "-") {
		return device.refuse(name, "it begins with a hyphen, and commands would take it for an option")
	}
	return device.check(name)
}

// Network checks the name by which a guest refers to a bridge: the bridge's own name, or one that each host's
// configuration maps to a bridge.
func Network(name string) error {
	if name != strings.TrimSpace(name) {
		return network.refuse(name, "it begins or ends with a space")
	}
	return network.check(name)
}

// Serial checks a disk's serial number, which may be empty.
func Serial(text string) error {
	if text == "" {
		return nil
	}
	return serial.check(text)
}

// File checks the path of a kernel, an image or another file. It does not check that the file exists.
func File(path string) error { return file.check(path) }

// MAC parses a guest's MAC address in any common notation, and returns it in Linux's.
func MAC(address string) (string, error) {
	mac, err := net.ParseMAC(address)
	const form = "give six bytes like 52:54:00:12:34:56"
	switch {
	case err != nil || len(mac) != 6:
		return "", fmt.Errorf("%s can't be a network card's address: %s", quote(address), form)
	case mac[0]&1 != 0:
		mac[0] &^= 1
		return "", fmt.Errorf("%s can't be a network card's address: it is one of a group, since its first byte is odd; %s would do", quote(address), mac)
	case mac.String() == "00:00:00:00:00:00":
		return "", fmt.Errorf("%s can't be a network card's address: guests take it for none; %s", quote(address), form)
	}
	return mac.String(), nil
}

func (r *rule) check(name string) error {
	if name == "" {
		return errors.New(r.what + " is missing" + r.suggestion(name))
	}
	for i, pos := 0, 1; i < len(name); pos++ {
		c, n := utf8.DecodeRuneInString(name[i:])
		switch first, last := i == 0, i+n == len(name); {
		case c == utf8.RuneError && n == 1:
			return r.refuse(name, fmt.Sprintf("character %d is the byte %#02x, which is not UTF-8", pos, name[i]))
		case !r.allowed(c):
			return r.refuse(name, fmt.Sprintf("character %d is %s", pos, describeRune(c)))
		case r.alnumEnds && first && !lower(c):
			return r.refuse(name, fmt.Sprintf("it begins with %s", describeRune(c)))
		case r.alnumEnds && last && !lower(c):
			return r.refuse(name, fmt.Sprintf("it ends with %s", describeRune(c)))
		}
		i += n
	}
	if len(name) > r.maxBytes {
		return r.refuse(name, fmt.Sprintf("it has %d bytes, and at most %d are possible", len(name), r.maxBytes))
	}
	if slices.Contains(r.reserved, name) {
		return r.refuse(name, "it has a meaning of its own")
	}
	// A mark or joiner without a valid base character.
	if textfmt.Text(name) != name {
		return r.refuse(name, "it has characters that can't be seen")
	}
	return nil
}

func (r *rule) refuse(name, why string) error {
	return fmt.Errorf("%s can't be %s: %s%s", quote(name), r.what, why, r.suggestion(name))
}

// suggestion describes a valid name, with an example close to the given one.
func (r *rule) suggestion(name string) string {
	if r.example == "" {
		return "; " + r.form
	}
	var b strings.Builder
	for _, c := range name {
		if !r.allowed(c) {
			c = unicode.ToLower(c)
		}
		if !r.allowed(c) || !unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune("._ ", c) {
			c = '-'
		}
		if c == '-' && strings.HasSuffix(b.String(), "-") {
			continue
		}
		if b.Len()+utf8.RuneLen(c) > r.maxBytes {
			break
		}
		b.WriteRune(c)
	}
	near := strings.Trim(b.String(), " -._")
	if near == "" || near == name || textfmt.Text(near) != near {
		near = r.example
	}
	return fmt.Sprintf("; %s, like \"%s\"", r.form, near)
}

// describeRune names a character for an error message.
func describeRune(r rune) string {
	switch r {
	case ' ':
		return "a space"
	case '\t':
		return "a tab"
	case '\n', '\r':
		return "a line end"
	}
	return strconv.QuoteRune(r)
}

// maxQuoted limits how much of a name an error repeats, in bytes.
const maxQuoted = 100

func quote(name string) string { return `"` + textfmt.Short(name, maxQuoted) + `"` }
