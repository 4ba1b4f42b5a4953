package docstore

import (
	"encoding/json"
	"maps"
	"slices"
)

// Reference says where the documents of a kind hold a name: in the list of strings that the JSON keys in Path lead to,
// or without a Path in their own names.
type Reference struct {
	Kind string   `json:"kind"`
	Path []string `json:"path,omitempty"`
}

// Renamed returns a copy of the table in which the log entry at index has replaced a name in all references. A document
// that was named to is dropped. It fails if the result exceeds a limit.
func (t *Table) Renamed(references []Reference, from, to string, index uint64) (Table, error) {
	next := Table{Documents: maps.Clone(t.Documents), Removed: maps.Clone(t.Removed)}
	for kind, documents := range next.Documents {
		next.Documents[kind] = maps.Clone(documents)
	}
	for _, r := range references {
		documents := next.Documents[r.Kind]
		if len(r.Path) == 0 {
			next.move(r.Kind, from, to, index)
			continue
		}
		for name, d := range documents {
			if body := replaceIn(d.Body, r.Path, from, to); body != nil {
				d.Body, d.Version = body, index
				documents[name] = d
			}
		}
	}
	return next, next.Check()
}

func (t *Table) move(kind, from, to string, index uint64) {
	if _, exists := t.Get(kind, to); exists {
		t.remove(kind, to, index)
	}
	if d, exists := t.Get(kind, from); exists {
		d.Name, d.Version = to, index
		t.Documents[kind][to] = d
		t.remove(kind, from, index)
	}
}

// replaceIn returns body with a name replaced in the list or among the keys at path, or nil if it is not there.
func replaceIn(body json.RawMessage, path []string, from, to string) (next json.RawMessage) {
	if len(path) == 0 {
		var byName map[string]json.RawMessage
		if json.Unmarshal(body, &byName) == nil && byName[from] != nil {
			byName[to] = byName[from]
			delete(byName, from)
			next, _ = json.Marshal(byName) // its values were just decoded
			return next
		}
		var names []string
		if json.Unmarshal(body, &names) != nil || !slices.Contains(names, from) {
			return nil
		}
		names = slices.DeleteFunc(names, func(name string) bool { return name == to })
		for i, name := range names {
			if name == from {
				names[i] = to
			}
		}
		next, _ = json.Marshal(names) // strings always encode
		return next
	}
	var object map[string]json.RawMessage
	if json.Unmarshal(body, &object) != nil {
		return nil
	}
	if inner := replaceIn(object[path[0]], path[1:], from, to); inner != nil {
		object[path[0]] = inner
		next, _ = json.Marshal(object) // its values were just decoded
	}
	return next
}
