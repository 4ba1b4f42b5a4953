package availability

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// In returns a guest's coverage for the month between from and to, and whether there is any data. o is its objective,
// or zero. Reports, alarms, metrics and pages all take their figures from here.
func (h *History) In(guest, month string, from, to time.Time, o Objective) (c Coverage, known bool) {
	all := h.Of(guest, from, to)
	return sum(guest, month, all).with(o), len(all) > 0
}

// sum totals a guest's stretches for a month.
func sum(guest, month string, stretches []Stretch) Coverage {
	c := Coverage{Guest: guest, Month: month, Causes: []Cause{}}
	disputes := map[string]*Dispute{}
	disputed, total := map[string]float64{}, 0.0
	type key struct {
		code, host string
		down       bool
		ran        bool // the cause was on the primary, which has a different text
	}
	causes := map[key]*Cause{}
	times := map[string]float64{}
	exact := map[key]float64{}
	oneCopy := map[bool]float64{} // by whether it was planned
	for _, s := range stretches {
		c.Starting = s.isStart()
		times[s.State] += s.seconds()
		if s.State != Stopped && s.State != Unknown {
			if c.Since.IsZero() {
				c.Since = s.From
			}
			c.Until = s.To
		}
		if s.State != Unprotected && s.State != Down {
			continue
		}
		if s.State == Unprotected && s.Replica == "" {
			oneCopy[s.Code == Maintenance] += s.seconds()
		}
		if len(s.Dissenters) > 0 {
			k := fmt.Sprint(s.State, s.Observers, s.Dissenters)
			disputes[k] = &Dispute{State: s.State, Members: s.Observers, Others: s.Dissenters}
			disputed[k] += s.seconds()
			total += s.seconds()
		}
		k := key{s.Code, s.Host, s.State == Down, s.Host != "" && s.Host == s.Primary}
		if causes[k] == nil {
			causes[k] = &Cause{Code: s.Code, Host: s.Host, Down: k.down}
		}
		causes[k].Text = s.Text // keep the newest text
		exact[k] += s.seconds()
	}
	for k, one := range causes {
		if one.Seconds = roundSeconds(exact[k]); one.Seconds > 0 {
			c.Causes = append(c.Causes, *one)
			if one.planned() {
				c.MaintenanceSeconds += one.Seconds
			}
		}
	}
	slices.SortFunc(c.Causes, func(a, b Cause) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Text, b.Text))
	})
	for k, one := range disputes {
		if one.Seconds = roundSeconds(disputed[k]); one.Seconds > 0 {
			c.Disputes = append(c.Disputes, *one)
		}
	}
	slices.SortFunc(c.Disputes, func(a, b Dispute) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.State, b.State), slices.Compare(a.Members, b.Members), slices.Compare(a.Others, b.Others))
	})
	c.DisputedSeconds = roundSeconds(total)
	c.ProtectedSeconds, c.UnprotectedSeconds = roundSeconds(times[Protected]), roundSeconds(times[Unprotected])
	c.MirroredSeconds = roundSeconds(times[Mirrored])
	c.DownSeconds, c.UnknownSeconds = roundSeconds(times[Down]), roundSeconds(times[Unknown])
	c.OneCopyPlannedSeconds, c.OneCopyUnplannedSeconds = roundSeconds(oneCopy[true]), roundSeconds(oneCopy[false])
	c.UptimePercent = c.Uptime()
	return c
}

// Uptime returns the percentage of the observed time in which the guest ran, or nil if there is no such time. It is
// rounded down to three decimals, so that 100 means all of the time.
func (c Coverage) Uptime() *float64 {
	up := c.ProtectedSeconds + c.MirroredSeconds + c.UnprotectedSeconds
	if up+c.DownSeconds == 0 {
		return nil
	}
	return new(float64(up*100_000/(up+c.DownSeconds)) / 1000)
}

func roundSeconds(seconds float64) int64 { return int64(math.Round(seconds)) }

// Spans converts stretches for display.
func Spans(stretches []Stretch) []Span {
	all := make([]Span, 0, len(stretches))
	stretches = slices.Clone(stretches)
	for i := range stretches {
		stretches[i].Observers, stretches[i].Dissenters = nil, nil
	}
	for _, s := range coalesce(stretches) {
		all = append(all, Span{From: s.From, To: s.To, State: s.State, Primary: s.Primary, Replica: s.Replica, Text: s.Text})
	}
	return all
}

// Month returns the bounds of a month, given like 2026-12, in now's time zone. An empty text means the current month.
func Month(text string, now time.Time) (from, to time.Time, err error) {
	from = time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, now.Location())
	if text != "" {
		if from, err = time.ParseInLocation("2006-01", text, now.Location()); err != nil {
			return from, to, err
		}
	}
	return from, from.AddDate(0, 1, 0), nil
}
