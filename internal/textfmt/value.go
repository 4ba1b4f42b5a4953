package textfmt

import (
	"fmt"
	"strconv"
)

// Value formats a decoded JSON value like fmt.Sprint, but without exponents: 420000000, not 4.2e+08. It does not escape
// strings.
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
