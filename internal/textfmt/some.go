package textfmt

import (
	"fmt"
	"strings"
)

// Some lists the first few names, and says how many more there are. One more takes no more room than saying so, and is listed too.
func Some(names []string, few int) string {
	if more := len(names) - few; more > 1 {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:few], ", "), more)
	}
	return strings.Join(names, ", ")
}
