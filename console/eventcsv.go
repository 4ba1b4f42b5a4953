package console

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// EventCSVHead returns the header line of a CSV table of events.
func EventCSVHead() string {
	return textfmt.CSV("seq", "time", "host", "kind", "guest", "term", "actor", "detail")
}

// CSV returns the event as a CSV line, without a line terminator.
func (e *Event) CSV() string {
	number := func(n uint64) string {
		if n == 0 {
			return ""
		}
		return strconv.FormatUint(n, 10)
	}
	detail := ""
	if len(e.Detail) > 0 {
		var b strings.Builder
		text := json.NewEncoder(&b)
		text.SetEscapeHTML(false)
		_ = text.Encode(e.Detail) // can't fail: it was decoded from JSON
		detail = strings.TrimSpace(b.String())
	}
	return textfmt.CSV(number(e.Seq), e.Time.UTC().Format(time.RFC3339Nano), e.Host, e.Kind, e.Guest, number(uint64(e.Term)), e.Actor, detail)
}
