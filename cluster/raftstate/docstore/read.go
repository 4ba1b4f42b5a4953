package docstore

import (
	"encoding/json"
	"fmt"
)

// Read decodes the content of a document.
func Read[T any](d Document) (T, error) {
	var v T
	if err := json.Unmarshal(d.Body, &v); err != nil {
		return v, fmt.Errorf("%s %q can't be read: %w", d.Kind, d.Name, err)
	}
	return v, nil
}
