package domain

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
)

// settings holds a VM definition that is a list of keys and values, and tracks which keys have been read.
type settings struct {
	values  map[string]string // by lowercase key
	names   map[string]string // the keys in their original case
	visited map[string]bool
	// devices indexes the keys by the part before their first dot, so that reading a device does not slow down with the
	// number of devices.
	devices map[string][]string
}

func newSettings() *settings {
	return &settings{values: map[string]string{}, names: map[string]string{}, visited: map[string]bool{}, devices: map[string][]string{}}
}

// lines yields the trimmed lines of a text, with any line endings.
func lines(text []byte) iter.Seq[string] {
	return func(yield func(string) bool) {
		for l := range strings.FieldsFuncSeq(string(text), func(r rune) bool { return r == '\n' || r == '\r' }) {
			if !yield(strings.TrimSpace(l)) {
				return
			}
		}
	}
}

// set stores a setting. The last value of a repeated key wins.
func (s *settings) set(key, value string) {
	lower := strings.ToLower(key)
	if device, _, ok := strings.Cut(lower, "."); ok && !s.has(key) {
		s.devices[device] = append(s.devices[device], lower)
	}
	s.values[lower], s.names[lower] = value, key
}

func (s *settings) get(key string) string {
	key = strings.ToLower(key)
	s.visited[key] = true
	return s.values[key]
}

func (s *settings) has(key string) bool {
	_, ok := s.values[strings.ToLower(key)]
	return ok
}

// on reports whether a setting is enabled.
func (s *settings) on(key string) bool { return oneOf(s.get(key), "true", "1", "yes", "on") }

// skip ignores all settings whose key has one of the prefixes. They do not affect the guest.
func (s *settings) skip(prefixes ...string) {
	for k := range s.values {
		for _, p := range prefixes {
			if strings.HasPrefix(k, strings.ToLower(p)) {
				s.visited[k] = true
			}
		}
	}
}

// skipDevice ignores all settings of one device, such as those that begin with "scsi0:1.".
func (s *settings) skipDevice(name string) {
	name = strings.ToLower(name)
	for _, k := range s.devices[name] {
		s.visited[k] = true
	}
	delete(s.devices, name) // each disk on a bus skips that bus again
}

// noteUnreadSettings adds a single note for all unread settings, of which there can be hundreds.
func (d *Domain) noteUnreadSettings(s *settings) {
	var names []string
	for _, k := range slices.Sorted(maps.Keys(s.values)) {
		if !s.visited[k] {
			names = append(names, s.names[k])
		}
	}
	if len(names) > 0 {
		d.notef("settings "+strings.Join(names, ", "), unknown)
	}
}

// devices returns the names of all devices of these kinds, sorted by kind and then numerically: sata0:2 is before
// sata0:10.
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

// digits compares unsigned decimal numbers of any length.
func digits(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) }
