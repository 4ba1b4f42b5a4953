package deliver

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
)

func TestChatNamesEveryNewIncident(t *testing.T) {
	var all []alarms.Alarm
	for n := range 6 {
		all = append(all, alarms.Alarm{ID: fmt.Sprint(n), Code: alarms.Incident, Text: fmt.Sprint("Host ", n, strings.Repeat(" failed", 70)), Remedy: "Check it."})
	}
	var l Letter
	l.New, l.Over = all[:4], all[4:]
	if text := body(alert.Receiver{}, l, maxChatBytes-maxSubject); strings.Count(text, "Host ") != len(all) || !strings.Contains(text, "Check it.") {
		t.Error(text)
	}
}
