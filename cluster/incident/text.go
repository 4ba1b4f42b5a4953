package incident

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// Limits of what a summary spells out.
const maxNames, maxSentences, maxReason = 5, 6, 300

// sentence describes an effect that several guests share, without a full stop.
func (e Effect) sentence(guests []string) string {
	who, times := textfmt.Some(guests, maxNames), ""
	if e.Count > 1 {
		times = fmt.Sprintf(" %d times", e.Count)
	}
	pause := seconds(time.Duration(e.PauseUS) * time.Microsecond)
	switch {
	case e.Outcome == Continued && e.PauseUS > 0 && len(guests) > 1:
		return fmt.Sprintf("%s continued on %s within %s", who, e.Host, pause)
	case e.Outcome == Continued && e.PauseUS > 0:
		return fmt.Sprintf("%s continued on %s after %s", who, e.Host, pause)
	case e.waiting:
		return fmt.Sprintf("%s will restart on %s", who, e.Host)
	case e.Outcome == TakenOver:
		return who + " may run at the other site, and can't boot here"
	case e.Outcome == FailedOver && e.PauseUS == 0:
		return fmt.Sprintf("%s failed over to %s without starting", who, e.Host)
	case (e.Outcome == Restarted || e.Outcome == FailedOver) && e.PauseUS > 0:
		return fmt.Sprintf("%s restarted on %s after an outage of up to %s", who, e.Host, pause)
	case e.Outcome == Down:
		return fmt.Sprintf("%s went down with %s", who, e.Host)
	case e.Outcome == Evacuated:
		return fmt.Sprintf("%s moved live to %s", who, e.Host)
	case e.Outcome == Repaired:
		return fmt.Sprintf("Data of %s was repaired from the other copy%s", who, times)
	case e.Outcome == ReplicaLost:
		return fmt.Sprintf("%s kept running on %s without a replica", who, e.Host)
	}
	return fmt.Sprintf("%s %s on %s%s", who, e.Outcome, e.Host, times)
}

func (i Incident) impact() string {
	order := []Outcome{Down, FailedOver, TakenOver, Crashed, Restarted, Continued, Evacuated, Repaired, ReplicaLost}
	effects := slices.SortedFunc(slices.Values(i.Effects), func(a, b Effect) int {
		return cmp.Or(slices.Index(order, a.Outcome)-slices.Index(order, b.Outcome), cmp.Compare(a.Host, b.Host), b.Count-a.Count, cmp.Compare(a.Guest, b.Guest))
	})
	var sentences []string
	for len(effects) > 0 && len(sentences) < maxSentences {
		shared, guests := effects[0], []string(nil)
		alike := func(e Effect) bool {
			return e.Outcome == shared.Outcome && e.Host == shared.Host && e.Count == shared.Count && e.waiting == shared.waiting &&
				(e.Outcome != FailedOver || (e.PauseUS > 0) == (shared.PauseUS > 0))
		}
		for ; len(effects) > 0 && alike(effects[0]); effects = effects[1:] {
			guests = append(guests, effects[0].Guest)
			shared.PauseUS = max(shared.PauseUS, effects[0].PauseUS)
		}
		sentences = append(sentences, shared.sentence(guests)+".")
	}
	if len(effects) > 0 {
		sentences = append(sentences, fmt.Sprintf("It affected %s.", textfmt.Count(len(effects), "more guest")))
	}
	return strings.Join(sentences, " ")
}

func (i Incident) loss() string {
	if i.Cause == SiteLost {
		return i.siteLoss()
	}
	var doubtful []string
	for _, e := range i.Effects {
		if e.LossPossible {
			doubtful = append(doubtful, e.Guest)
		}
	}
	switch booted := i.guests(Restarted, Crashed); {
	case len(doubtful) > 0:
		return fmt.Sprintf("Acknowledged writes of %s may be lost: check the data.", textfmt.Some(doubtful, maxNames))
	case len(i.guests(Down)) > 0:
		return fmt.Sprintf("The only current disks of %s are on %s. The other guests kept their saved data.", textfmt.Some(i.guests(Down), maxNames), i.Host)
	case len(booted) > 0:
		return fmt.Sprintf("Data saved to disk was kept. %s lost open connections and unsaved data in memory.", textfmt.Some(booted, maxNames))
	}
	return "Nothing was lost."
}

// Recovery describes the guests' current state in a sentence, or returns "" if they never lost their protection. clock
// formats a time.
func (i Incident) Recovery(clock func(time.Time) string) string {
	switch {
	case i.Open() && (i.Cause == GuestCrash || i.Cause == SiteLost):
		return "Still down: " + textfmt.Some(i.Pending, maxNames) + "."
	case i.Open():
		return "Protection is not back yet for " + textfmt.Some(i.Pending, maxNames) + "."
	case i.RecoveredAt.IsZero():
		return ""
	}
	return "Protection was restored at " + clock(i.RecoveredAt) + "."
}

// Summary returns the incident as a paragraph, without its explanation and action.
func (i Incident) Summary(clock func(time.Time) string) string {
	return strings.TrimSpace(fmt.Sprintf("%s at %s. %s %s %s", i.Title, clock(i.At), i.Impact, i.Loss, i.Recovery(clock)))
}

// AcknowledgedBy returns the name of the user who acknowledged it, or "".
func (i Incident) AcknowledgedBy() string {
	if i.Acknowledged == nil {
		return ""
	}
	return person(i.Acknowledged.By)
}

// Alarm returns the incident in the form that receivers get.
func (i Incident) Alarm(clock func(time.Time) string) alarms.Alarm {
	a := alarms.Alarm{
		ID: i.ID, Code: alarms.Incident, Severity: i.Severity(), Host: i.Host, Subject: string(i.Cause), Since: i.At.Truncate(time.Second),
		Text: i.Summary(clock) + " " + i.Explanation, Remedy: i.Action, Manual: "incidents.md", Acknowledged: i.Acknowledged,
	}
	if len(i.Effects) == 1 {
		a.Guest = i.Effects[0].Guest
	}
	return a
}

func person(actor string) string { return strings.TrimPrefix(actor, "user:") }

func reason(text string) string { return textfmt.Short(strings.TrimRight(text, ". "), maxReason) }

func because(text string) string {
	if text == "" {
		return ""
	}
	return " (" + reason(text) + ")"
}

func seconds(d time.Duration) string {
	if d >= time.Minute {
		return d.Round(time.Second).String()
	}
	if d < time.Second {
		return fmt.Sprintf("%.2f s", max(d.Seconds(), 0.01))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}
