package api

import (
	"bytes"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// controlKeys are the keys of a request that are no settings.
var controlKeys = []string{"operator", "dry_run", "revision", "reset", "allow_deletion"}

// mergePatch decodes base, changed by a JSON merge patch (RFC 7396), into a request. A patch without any setting leaves
// the request as it is, because that removes a schedule, an objective or a placement rule.
func mergePatch(request, base any, patch []byte) error {
	changes := objectOf(patch)
	if !slices.ContainsFunc(slices.Collect(maps.Keys(changes)), func(key string) bool { return !slices.Contains(controlKeys, strings.ToLower(key)) }) {
		return nil
	}
	text, err := json.Marshal(base)
	if err == nil {
		text, err = json.Marshal(mergeObjects(objectOf(text), changes))
	}
	if err != nil {
		return err
	}
	reflect.ValueOf(request).Elem().SetZero()
	return json.Unmarshal(text, request)
}

// objectOf returns nil if the text is no JSON object.
func objectOf(text []byte) (object map[string]any) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&object)
	return object
}

// mergeObjects adds the keys of base that patch lacks. Like encoding/json, it ignores their case.
func mergeObjects(base, patch map[string]any) map[string]any {
	for key, value := range patch {
		if object, is := value.(map[string]any); is {
			inner, _ := base[strings.ToLower(key)].(map[string]any)
			mergeObjects(inner, object)
		}
		delete(base, strings.ToLower(key))
	}
	maps.Copy(patch, base)
	return patch
}
