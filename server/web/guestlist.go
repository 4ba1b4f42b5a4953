package web

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pollux-ha/pollux/cluster/metrics/timeseries"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// viewGuests shows one page of the guest list.
func viewGuests(v *pageRequest) (*view, error) {
	rows, err := v.rows()
	if err != nil {
		return nil, err
	}
	q := v.URL.Query()
	name, state, tag := q.Get("name"), q.Get("state"), q.Get("tag")
	states := map[string]bool{}
	var tags []string
	for _, r := range rows {
		states[r.State] = true
		tags = append(tags, r.Tags...)
	}
	slices.Sort(tags)
	risk, shouldRun := 0, 0 // risk counts only guests that should run
	all, coming, level := len(rows), v.pendingGuests(rows), protection(rows)
	rows = slices.DeleteFunc(rows, func(r row) bool {
		risk += b2i(r.Risk())
		shouldRun += b2i(r.Tone != toneNeutral)
		return !strings.Contains(r.Name, name) || state != "" && r.State != state || tag != "" && !slices.Contains(r.Tags, tag)
	})
	link := func(key, value string) string {
		n := url.Values{}
		for _, kept := range []string{"name", "state", "tag", "sort"} {
			if q.Get(kept) != "" {
				n.Set(kept, q.Get(kept))
			}
		}
		n.Set(key, value)
		return "/guests?" + n.Encode()
	}
	v.addUsage(rows)
	sortBy := cmp.Or(q.Get("sort"), "state")
	columns, sortOptions := sortGuests(rows, sortBy, link)
	from, _ := strconv.Atoi(q.Get("from"))
	from = max(0, min(from, len(rows)))
	to := min(len(rows), from+guestsPerPage)
	for i := from; i < to; i++ {
		rows[i].Tick = v.who.can(api.OrderSeveral)
	}
	before, after := "", ""
	if from > 0 {
		before = link("from", strconv.Itoa(max(0, from-guestsPerPage)))
	}
	if to < len(rows) {
		after = link("from", strconv.Itoa(to))
	}
	which := count(len(rows), "guest", "guests")
	if to-from < len(rows) {
		which = fmt.Sprintf("Guests %d to %d of %d", from+1, to, len(rows))
	}
	o := &view{Heading: fmt.Sprintf("%d of %s not protected", risk, count(shouldRun, "guest is", "guests are")), Tone: toneWarning}
	if shouldRun < all {
		o.Heading = fmt.Sprintf("%d of %s not protected", risk, count(shouldRun, "guest that should run is", "guests that should run are"))
	}
	switch {
	case all == 0:
		o.Heading, o.Tone = "No guests yet", toneNeutral
	case shouldRun == 0:
		o.Heading, o.Tone = "No guests are running", toneNeutral
	case risk == 0:
		o.Heading, o.Tone = "All running guests are "+level, toneOK
	}
	o.Body = struct {
		Guests                                  []row
		Sort, Which, Name, State, Before, After string
		States                                  []string
		Coming                                  []console.DiskJob
		Tag                                     string
		Tags                                    []string
		BulkActions                             []bulkAction
		Columns                                 []columnHeader
		SortOptions                             []option
	}{rows[from:to], sortBy, which, name, state, before, after, slices.Sorted(maps.Keys(states)), coming, tag, slices.Compact(tags), bulkActionsFor(v.who), columns, sortOptions}
	return o, nil
}

// addUsage adds the CPU load and disk use, as far as hosts report them in time.
func (v *pageRequest) addUsage(rows []row) {
	load, _ := cachedHistory[console.Load](v, "/load?")
	cpu, disk := map[string]float64{}, v.diskUse()
	for _, g := range load.Guests {
		if share, known := g.Values[timeseries.CPU.String()]; known {
			cpu[g.Name] = 100 * share
		}
	}
	for i := range rows {
		r := &rows[i]
		var known bool
		if r.CPU, known = cpu[r.Name]; !known {
			r.CPU = -1
		}
		r.DiskUsed, r.DiskKnown = disk[r.Name]
	}
}

var guestColumns = []struct {
	id, title string
	numeric   bool
	compare   func(a, b row) int
}{
	{"name", "Guest", false, func(a, b row) int { return cmp.Compare(a.Name, b.Name) }},
	{"state", "State", false, func(a, b row) int { return weight(a.Tone) - weight(b.Tone) }},
	{"host", "Host", false, func(a, b row) int { return cmp.Compare(a.Primary, b.Primary) }},
	{"cpus", "vCPUs", true, func(a, b row) int { return a.Spec.CPUs - b.Spec.CPUs }},
	{"memory", "Memory", true, func(a, b row) int { return cmp.Compare(a.Spec.MemoryBytes, b.Spec.MemoryBytes) }},
	{"disk", "Disk use", true, func(a, b row) int { return cmp.Compare(a.DiskUsed, b.DiskUsed) }},
	{"load", "CPU load", true, func(a, b row) int { return cmp.Compare(a.CPU, b.CPU) }},
	{"backup", "Last backup", false, func(a, b row) int { return a.Backups.Last.At.Compare(b.Backups.Last.At) }},
}

// columnHeader is a heading that sorts the list.
type columnHeader struct {
	Title, Link string
	Order       string // as in aria-sort
	Numeric     bool
}

// sortGuests sorts by a column's ID, or with "-" before it in descending order. It returns the controls that change the
// order.
func sortGuests(rows []row, by string, link func(key, value string) string) (headers []columnHeader, options []option) {
	for _, c := range guestColumns {
		h, next := columnHeader{Title: c.title, Numeric: c.numeric}, c.id
		switch {
		case by == c.id:
			slices.SortStableFunc(rows, c.compare)
			h.Order, next = "ascending", "-"+c.id
		case by == "-"+c.id:
			slices.SortStableFunc(rows, func(a, b row) int { return c.compare(b, a) })
			h.Order = "descending"
		case c.numeric:
			next = "-" + c.id
		}
		h.Link = link("sort", next)
		headers, options = append(headers, h), append(options, option{c.id, c.title}, option{"-" + c.id, c.title + ", descending"})
	}
	return headers, options
}
