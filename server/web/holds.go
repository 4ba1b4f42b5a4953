package web

import (
	"cmp"
	"fmt"
	"math"
	"strconv"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// allGuests denotes the cluster-wide hold in URLs. No guest can have that name.
const allGuests = "_all"

var holdActions = actionSet[console.Hold]{
	noun: "hold", page: "/holds/", after: "/backup-policies", listed: true,
	name:         func(h console.Hold) string { return cmp.Or(h.Guest, h.Scope()) },
	formatNotice: func(notice string, h console.Hold) string { return fmt.Sprintf(notice, h.Scope()) },
	find: func(v *pageRequest) (h console.Hold, _ error) {
		if name := v.PathValue("name"); name != allGuests {
			h.Guest = name
		}
		return h, nil
	},
	actions: []action[console.Hold]{
		{ID: "place", Title: "Hold restore points", gone: true, checked: true, preview: consequences, call: bind(api.PlaceHold, holdBody),
			Notice: "No backup, snapshot or site copy of %s is deleted until an administrator releases the hold. New ones are still created, so watch the free disk space.",
			Fields: []field[console.Hold]{{Name: "reason", Label: "Reason"}}},
		{ID: "release", Title: "Release hold", Typed: true, gone: true, checked: true, call: bind(api.ReleaseHold, holdBody),
			Notice: "Restore points of %s that expired during the hold are deleted. Alert receivers are notified."},
	},
}

func holdBody(h console.Hold, q *formValues) console.HoldRequest {
	return console.HoldRequest{Guest: h.Guest, All: h.Guest == "", Reason: q.text("reason")}
}

// holdList is the part of a page that shows and places holds.
type holdList struct {
	Holds      []console.Hold
	Place      string // the name for a new hold; empty: none is offered
	MayRelease bool
	Problem    string // why there is no list
}

// holds lists those that cover a guest, or with "" all.
func (v *pageRequest) holds(guest string) holdList {
	l := holdList{MayRelease: v.who.can(api.ReleaseHold)}
	if v.who.can(api.PlaceHold) {
		l.Place = cmp.Or(guest, allGuests)
	}
	all, err := cachedGet[console.Holds](v, "/holds")
	if err != nil {
		l.Problem = errorSentence(asError(err))
	}
	for _, h := range all.Holds {
		if h.Guest == guest {
			l.Place = ""
		}
		if guest == "" || h.Guest == "" || h.Guest == guest {
			l.Holds = append(l.Holds, h)
		}
	}
	return l
}

// lockField is the lock of a plan or schedule.
func lockField(seconds func(*console.Guest) int64) guestField {
	return guestField{Name: "lock_days", Field: "lock_seconds", Label: "Lock (days in which no account can delete them)", Zero: "no lock", Now: func(g *console.Guest) string {
		return strconv.FormatFloat(float64(seconds(g))/(24*3600), 'f', -1, 64)
	}}
}

func lockOf(q *formValues) int64 { return int64(math.Round(q.number("lock_days", 24*3600))) }
