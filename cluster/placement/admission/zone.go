package admission

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// zoneOf is a time zone as a hardware clock meets it: its distance from UTC in January and in July.
func zoneOf(now time.Time) string {
	at := func(m time.Month) string {
		return time.Date(now.Year(), m, 15, 12, 0, 0, 0, now.Location()).Format("UTC-07:00")
	}
	if january, july := at(time.January), at(time.July); january != july {
		return fmt.Sprintf("%s in January and %s in July", january, july)
	}
	return at(time.January)
}

// otherZones warns of a guest whose hardware clock shows its host's local time, if its hosts disagree on that. zones are by the spec's hosts;
// "": not known.
func otherZones(s raftstate.Spec, zones []string) (warnings []string) {
	var told []string
	seen := map[string]bool{}
	for i, zone := range zones {
		if zone != "" {
			seen[zone], told = true, append(told, s.Hosts[i]+" has "+zone)
		}
	}
	if s.Clock != raftstate.ClockLocal || len(seen) < 2 {
		return nil
	}
	return []string{"the guest's clock jumps when it starts on another host, because their time zones differ (" + strings.Join(told, ", ") +
		"): set the same one on each with `timedatectl set-timezone`, and restart its daemon"}
}
