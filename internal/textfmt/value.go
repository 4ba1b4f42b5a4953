package textfmt

import (
	"fmt"
	"strconv"
)

// Value writes what was decoded from JSON as fmt.Sprint does, but with all digits of its numbers: 420000000, not 4.2e+08. Texts in it stay as they are.
func Value(v any) string { return fmt.Sprint(withDigits(v)) }

func withDigits(v any) any {
	switch v := v.(type) {
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = withDigits(item)
		}
		return list
	case map[string]any:
		object := make(map[string]any, len(v))
		for key, item := range v {
			object[key] = withDigits(item)
		}
		return object
	}
	return v
}
