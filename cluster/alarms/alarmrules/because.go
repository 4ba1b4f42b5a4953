package alarmrules

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/health"
	"github.com/pollux-ha/pollux/cluster/peers"
)

var silent = []string{alarms.VoterSilent, alarms.StandbySilent}

// causeCodes maps a guest's health reason to the alarms, about that reason's host or the whole cluster, that clear
// together with it.
var causeCodes = map[string][]string{
	health.NoMajority:       {alarms.NoQuorum, alarms.NoSpareVoter, alarms.NoWitness},
	health.HostSilent:       silent,
	health.NotRunning:       silent,
	health.NoDisk:           silent,
	health.NoStream:         silent,
	health.HostShuttingDown: {alarms.HostShuttingDown},
	health.HostFenced:       {alarms.HostQuarantined},
	health.NetworkLost:      {alarms.NetLost},
	health.VLANMissing:      {alarms.VLANMissing},
	health.NICSilent:        {alarms.NetLost},
	health.NoCopy:           {alarms.HostInMaintenance, alarms.HostQuarantined},
	health.NoSpace:          {alarms.StateSpaceLow, alarms.SpaceLow},
}

// explainer finds an alarm's cause among the alarms about members and the cluster.
type explainer struct {
	ids   map[alarmKey]string
	hosts map[string]peers.HostInfo
}

// alarmKey selects an alarm. Without a subject it selects the first one about the host, and without a host the first
// one with the code.
type alarmKey struct{ code, host, subject string }

func newExplainer(all []alarms.Alarm, hosts map[string]peers.HostInfo) *explainer {
	e := &explainer{map[alarmKey]string{}, hosts}
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b alarms.Alarm) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Subject, b.Subject))
	})
	for _, a := range all {
		for _, k := range []alarmKey{{a.Code, a.Host, a.Subject}, {a.Code, a.Host, ""}, {a.Code, "", ""}} {
			if e.ids[k] == "" {
				e.ids[k] = a.ID
			}
		}
	}
	return e
}

// alarm returns the ID of the alarm that caused a, or "" if a is a root cause.
func (e *explainer) alarm(a *alarms.Alarm) string {
	switch a.Code {
	case alarms.NoQuorum, alarms.NoSpareVoter:
		return e.ids[alarmKey{code: alarms.VoterSilent}]
	case alarms.NICLost:
		return e.ids[alarmKey{alarms.NetLost, a.Host, a.Subject}]
	case alarms.GuestWaitsForSpace:
		for _, f := range e.hosts[a.Host].FileSystems {
			if !slices.ContainsFunc(f.For, func(use string) bool {
				return a.Subject == alarms.WaitingGuestSubject(strings.TrimPrefix(use, "guest "))
			}) {
				continue
			}
			if slices.Contains(f.For, "state_dir") {
				return cmp.Or(e.ids[alarmKey{code: alarms.StateSpaceLow, host: a.Host}], e.ids[alarmKey{alarms.SpaceLow, a.Host, alarms.FileSystemSubject(f.Path)}])
			}
			return e.ids[alarmKey{alarms.SpaceLow, a.Host, alarms.FileSystemSubject(f.Path)}]
		}
	}
	return ""
}

// reasons is like alarm for a guest's health reasons. It returns "" unless every reason is explained by an alarm,
// because otherwise the guest needs attention of its own.
func (e *explainer) reasons(all []health.Reason) (because string) {
	for _, r := range all {
		id := ""
		for _, code := range causeCodes[r.Code] {
			id = cmp.Or(id, e.ids[alarmKey{code: code, host: r.Host}])
		}
		if id == "" {
			return ""
		}
		because = cmp.Or(because, id)
	}
	return because
}
