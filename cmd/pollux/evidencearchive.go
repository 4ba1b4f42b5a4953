package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/incident/evidence"
	"github.com/pollux-ha/pollux/console"
)

// archivedEvidence builds a guest's evidence report from a verified archive.
func archivedEvidence(a *archive.Report, guest string, until time.Time) (*evidence.Report, error) {
	parts, notCosigned := map[string][]audit.Event{}, map[string]int{}
	for _, l := range a.Logs {
		if l.Kind == string(seal.Events) {
			parts[l.Member] = nil
		}
	}
	named := false
	for e, err := range a.Events(audit.Filter{}) {
		if err != nil {
			return nil, fmt.Errorf("read the archive: %w", err)
		}
		named = named || e.Guest == guest
		if evidence.Matters(guest, &e.Event) && (until.IsZero() || e.Time.Before(until)) {
			if parts[e.Host] = append(parts[e.Host], e.Event); !e.Cosigned {
				notCosigned[e.Host]++
			}
		}
	}
	if !named {
		return nil, console.Errorf(console.CodeNoSuchGuest, "the archive contains no events for guest %q", guest)
	}
	proven := "It was verified with your keys."
	if !a.KeysGiven {
		proven = "It is self-consistent, but was verified only with its own keys: supply yours with --keys."
	}
	members := slices.Sorted(maps.Keys(parts))
	logs := evidence.Logs{Remarks: []string{
		fmt.Sprintf("Based on the event logs of %s, in the archive for “%s” of %s. %s", strings.Join(members, ", "), a.For, evidence.When(a.At), proven),
	}}
	for _, member := range members {
		logs.Add(member, evidence.Part{Events: parts[member]})
		if notCosigned[member] > 0 {
			logs.Remarks = append(logs.Remarks, fmt.Sprintf("The last %d records of %s used here are not cosigned by another member.", notCosigned[member], member))
		}
	}
	for _, note := range a.Notes {
		logs.Remarks = append(logs.Remarks, "Archive note: "+note)
	}
	return evidence.Join(guest, logs), nil
}
