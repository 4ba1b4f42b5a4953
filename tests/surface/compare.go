package surface

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// MissingLines returns the lines of a release that the sorted list now lacks.
func MissingLines(released, now []string) []string {
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		_, found := slices.BinarySearch(now, line)
		return found
	})
}

// BrokenKeys returns the keys of a release's schema that are gone, have another type or have become optional.
// It compares documents by structure, so the Go types behind them may be renamed or moved.
func BrokenKeys(released, now []string) (broken []string) {
	c := comparison{parse(released), parse(now), map[[2]string]bool{}}
	for _, root := range slices.Sorted(maps.Keys(c.was)) {
		if !strings.HasPrefix(root, "@") {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(c.was[root])) {
			path, was := root[1:]+" "+name, c.was[root][name]
			if is, ok := c.is[root][name]; ok {
				broken = append(broken, c.compare(path, was.shape, is.shape)...)
			} else if !c.renamed(root, was.shape) {
				broken = append(broken, path+" is gone")
			}
		}
	}
	return broken
}

type field struct {
	shape    string
	optional bool
}

// objects is a parsed schema: fields by object and key.
type objects map[string]map[string]field

func parse(lines []string) objects {
	all := objects{}
	for _, line := range lines {
		c := strings.Split(line, "\t")
		if all[c[0]] == nil {
			all[c[0]] = map[string]field{}
		}
		all[c[0]][c[1]] = field{c[2], len(c) > 3}
	}
	return all
}

type comparison struct {
	was, is objects
	seen    map[[2]string]bool
}

// renamed reports whether a document that is new since the release has all keys of a released one.
func (c comparison) renamed(root, shape string) bool {
	for name, is := range c.is[root] {
		c.seen = map[[2]string]bool{}
		if _, old := c.was[root][name]; !old && len(c.compare("", shape, is.shape)) == 0 {
			return true
		}
	}
	return false
}

func (c comparison) compare(path, was, is string) (broken []string) {
	from, to := strings.TrimLeft(was, "[]{}"), strings.TrimLeft(is, "[]{}")
	containers := strings.TrimSuffix(was, from)
	if containers != strings.TrimSuffix(is, to) || from != to && (!isObject(from) || !isObject(to)) {
		return []string{fmt.Sprintf("%s was %s and is %s", path, was, is)}
	}
	if c.seen[[2]string{from, to}] {
		return nil
	}
	c.seen[[2]string{from, to}] = true
	for _, key := range slices.Sorted(maps.Keys(c.was[from])) {
		path, old := path+containers+"."+key, c.was[from][key]
		switch now, ok := c.is[to][key]; {
		case !ok:
			broken = append(broken, path+" is gone")
		case now.optional && !old.optional:
			broken = append(broken, path+" has become optional")
		default:
			broken = append(broken, c.compare(path, old.shape, now.shape)...)
		}
	}
	return broken
}
