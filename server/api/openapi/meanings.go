package openapi

import (
	_ "embed"
	"maps"
	"reflect"
	"slices"
	"sync"

	"github.com/pelletier/go-toml/v2"
)

var (
	//go:embed keys.toml
	keysFile []byte
	//go:embed routes.toml
	routesFile []byte
)

// descriptions is keyed by route pattern, "package.Type.key" or "common.key".
var descriptions = sync.OnceValue(func() map[string]string {
	all := mustDecode[string](routesFile)
	for owner, keys := range mustDecode[map[string]string](keysFile) {
		for key, text := range keys {
			all[owner+"."+key] = text
		}
	}
	return all
})

func mustDecode[T any](file []byte) (table map[string]T) {
	if err := toml.Unmarshal(file, &table); err != nil {
		panic(err) // the file is embedded
	}
	return table
}

// meanings looks up descriptions, and tracks which are unused or missing.
type meanings struct{ unused, missing map[string]bool }

func newMeanings() meanings {
	m := meanings{map[string]bool{}, map[string]bool{}}
	for name := range descriptions() {
		m.unused[name] = true
	}
	return m
}

func (m meanings) lookup(name string) string {
	delete(m.unused, name)
	return descriptions()[name]
}

func (m meanings) ofKey(owner reflect.Type, key string) string {
	for _, table := range []string{owner.String(), "common"} {
		if text := m.lookup(table + "." + key); text != "" {
			return text
		}
	}
	m.missing[owner.String()+"."+key] = true
	return ""
}

// CheckDescriptions returns the descriptions that match no route or key, and the keys that have none.
func CheckDescriptions(routes []Operation) (unused, missing []string) {
	m := newMeanings()
	describe(routes, "", m)
	return slices.Sorted(maps.Keys(m.unused)), slices.Sorted(maps.Keys(m.missing))
}

// pathParameter describes a variable in a path, given the segment before it.
func pathParameter(before, name string) string {
	if name == "name" || name == "id" {
		return before[:len(before)-1] + " " + name // guests/{name}
	}
	return map[string]string{"guest": "guest name", "sum": "checksum of the offered image", "at": "byte offset in the image"}[name]
}
