package console

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// EventCSVHead is the first line of a table of events for spreadsheets.
func EventCSVHead() string {
	return textfmt.CSV("seq", "time", "host", "kind", "guest", "term", "actor", "detail")
}

// CSV is the event as a line of such a table, without its line end.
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
		_ = text.Encode(e.Detail) // it was JSON
		detail = strings.TrimSpace(b.String())
	}
	return textfmt.CSV(number(e.Seq), e.Time.UTC().Format(time.RFC3339Nano), e.Host, e.Kind, e.Guest, number(uint64(e.Term)), e.Actor, detail)
}
