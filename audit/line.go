package audit

import (
	"bytes"
	"errors"
)

// ParseLine parses one line of a log, including its newline, and verifies its hash. Its error completes a sentence
// whose subject is the line: "was changed: …".
func ParseLine(line []byte) (Event, error) {
	if bytes.IndexByte(line, '\n') != len(line)-1 {
		return Event{}, errors.New("is not one line")
	}
	return decode(line)
}
