package alarmrules

import (
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/events/review"
)

// overdueReview raises an alarm if the event log was not reviewed by the date that the last reviewer set.
func overdueReview(last *review.Review, now time.Time) []alarms.Alarm {
	due := last.Due()
	if due.IsZero() || now.Before(due) {
		return nil
	}
	const form = "2006-01-02 15:04 UTC"
	return []alarms.Alarm{raise(alarms.Alarm{Code: alarms.ReviewOverdue, Since: due.UTC()},
		fmt.Sprintf("the events have not been reviewed since %s; a review was due on %s", last.At.UTC().Format(form), due.UTC().Format(form)),
		"read `pollux events --since-last-review`, then record that with `pollux events reviewed`")}
}
