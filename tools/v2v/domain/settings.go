package domain

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
)

// settings are the lines of a description that is a list of keys and values. It remembers what has been asked for.
type settings struct {
	values map[string]string // by the key in lower case
	names  map[string]string // the keys as they are written
	asked  map[string]bool
	// devices has the keys by what stands before their first dot, so that reading a device takes no longer where there are many.
	devices map[string][]string
}

func newSettings() *settings {
	return &settings{values: map[string]string{}, names: map[string]string{}, asked: map[string]bool{}, devices: map[string][]string{}}
}

// lines are those of a text, whatever they end with.
func lines(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for l := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
			if !yield(strings.TrimSpace(l)) {
				return
			}
		}
	}
}

// set takes a line. Of several with one key the last one counts.
func (s *settings) set(key, value string) {
	lower := strings.ToLower(key)
	if device, _, ok := strings.Cut(lower, "."); ok && !s.has(key) {
		s.devices[device] = append(s.devices[device], lower)
	}
	s.values[lower], s.names[lower] = value, key
}

func (s *settings) get(key string) string {
	key = strings.ToLower(key)
	s.asked[key] = true
	return s.values[key]
}

func (s *settings) has(key string) bool {
	_, ok := s.values[strings.ToLower(key)]
	return ok
}

// on reports that a setting is switched on.
func (s *settings) on(key string) bool { return oneOf(s.get(key), "true", "1", "yes", "on") }

// skip passes over settings that the guest does not notice: all whose key begins like this.
func (s *settings) skip(prefixes ...string) {
	for k := range s.values {
		for _, p := range prefixes {
			if strings.HasPrefix(k, strings.ToLower(p)) {
				s.asked[k] = true
			}
		}
	}
}

// skipDevice passes over all settings of one device, such as those that begin with "scsi0:1.".
func (s *settings) skipDevice(name string) {
	name = strings.ToLower(name)
	for _, k := range s.devices[name] {
		s.asked[k] = true
	}
	delete(s.devices, name) // many disks pass over one bus
}

// restOf tells what nobody has asked for, all in one: there can be hundreds.
func (d *Domain) restOf(s *settings) {
	var names []string
	for _, k := range slices.Sorted(maps.Keys(s.values)) {
		if !s.asked[k] {
			names = append(names, s.names[k])
		}
	}
	if len(names) > 0 {
		d.leave("settings "+strings.Join(names, ", "), unknown)
	}
}

// devices are the names of all devices of these kinds, in the order of the kinds and then of their numbers: sata0:2 is before sata0:10.
func devices(s *settings, kinds ...string) []string {
	found := map[string]bool{}
	for k := range s.values {
		name, _, _ := strings.Cut(k, ".")
		if kind := strings.TrimRight(name, "0123456789:"); kind != name && slices.Contains(kinds, kind) {
			found[name] = true
		}
	}
	return slices.SortedFunc(maps.Keys(found), func(a, b string) int {
		x, y := strings.TrimRight(a, "0123456789:"), strings.TrimRight(b, "0123456789:")
		aBus, aUnit, _ := strings.Cut(a[len(x):], ":")
		bBus, bUnit, _ := strings.Cut(b[len(y):], ":")
		return cmp.Or(slices.Index(kinds, x)-slices.Index(kinds, y), digits(aBus, bBus), digits(aUnit, bUnit))
	})
}

// digits compares numbers of any length without signs.
func digits(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }
