package support

import (
	"regexp"
	"time"

	"github.com/pollux-ha/pollux/audit/seal"
)

// noteInSentence matches an operator's note in a finished sentence: a task, an alarm, an error or the reason for a
// switchover. Stored logs and older members have such sentences too, so they can't be rebuilt without the note. The
// match runs to the end of the text, because a note may contain any delimiter and may have been truncated.
var noteInSentence = regexp.MustCompile(`(?s)(with the note |and noted |is in maintenance(?:, by .*?)? \().*`)

// isNote reports whether a key that usually has the product's text holds an operator's in this record.
func isNote(key string, record map[string]any) bool {
	switch key {
	case "for": // a duration, or the purpose of an auditor's archive
		text, _ := record[key].(string)
		_, err := time.ParseDuration(text)
		return err != nil
	case "reason":
		return record["what"] == seal.Accepted
	}
	return false
}
