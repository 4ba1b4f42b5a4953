package admission

import (
	"fmt"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// zoneOf describes a time zone as it affects a hardware clock: by its UTC offsets in January and in July.
func zoneOf(now time.Time) string {
	at := func(m time.Month) string {
		return time.Date(now.Year(), m, 15, 12, 0, 0, 0, now.Location()).Format("UTC-07:00")
	}
	if january, july := at(time.January), at(time.July); january != july {
		return fmt.Sprintf("%s in January and %s in July", january, july)
	}
	return at(time.January)
}

// otherZones returns a warning if a guest's hardware clock shows local time and its hosts' time zones differ. zones is
// indexed like the spec's hosts, with "" if unknown.
func otherZones(s raftstate.Spec, zones []string) (warnings []string) {
	var reported []string
	seen := map[string]bool{}
	for i, zone := range zones {
		if zone != "" {
			seen[zone], reported = true, append(reported, s.Hosts[i]+" has "+zone)
		}
	}
	if s.Clock != raftstate.ClockLocal || len(seen) < 2 {
		return nil
	}
	return []string{"the guest's clock jumps when it starts on another host, because their time zones differ (" + strings.Join(reported, ", ") +
		"): set the same one on each with `timedatectl set-timezone`, and restart its daemon"}
}
