package textfmt

import (
	"fmt"
	"strings"
)

// Some lists the first few names and counts the rest. A single remaining name is listed too, because counting it saves
// no space.
func Some(names []string, few int) string {
	if more := len(names) - few; more > 1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), more)
	}
	return strings.Join(names, ", ")
}
