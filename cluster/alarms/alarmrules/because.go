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

// explain are the alarms, about the host of a guest's reason or about all, that end together with the reason.
var explain = map[string][]string{
	health.NoMajority:   {alarms.NoMajority, alarms.NoSpareVoter, alarms.NoWitness},
	health.HostSilent:   silent,
	health.NobodyRunsIt: silent,
	health.NoDisk:       silent,
	health.NoStream:     silent,
	health.HostEnds:     {alarms.HostEnds},
	health.HostFenced:   {alarms.HostKeptOut},
	health.NetworkLost:  {alarms.NetLost},
	health.VLANMissing:  {alarms.VLANMissing},
	health.CardSilent:   {alarms.NetLost},
	health.NoCopy:       {alarms.HostMaintained, alarms.HostKeptOut},
	health.NoRoom:       {alarms.StateRoomShort, alarms.RoomShort},
}

// explainer finds the alarm that another one follows from, among those about machines and the cluster.
type explainer struct {
	ids   map[about]string
	hosts map[string]peers.HostInfo
}

// about is a kind of alarm. Without a subject it is the first one about the host, and without a host the first one at all.
type about struct{ code, host, subject string }

func newExplainer(all []alarms.Alarm, hosts map[string]peers.HostInfo) *explainer {
	e := &explainer{map[about]string{}, hosts}
	all = slices.Clone(all)
	slices.SortFunc(all, func(a, b alarms.Alarm) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Subject, b.Subject))
	})
	for _, a := range all {
		for _, k := range []about{{a.Code, a.Host, a.Subject}, {a.Code, a.Host, ""}, {a.Code, "", ""}} {
			if e.ids[k] == "" {
				e.ids[k] = a.ID
			}
		}
	}
	return e
}

// alarm is the identity of the alarm that another one follows from; "": it is a cause itself.
func (e *explainer) alarm(a *alarms.Alarm) string {
	switch a.Code {
	case alarms.NoMajority, alarms.NoSpareVoter:
		return e.ids[about{code: alarms.VoterSilent}]
	case alarms.CardLost:
		return e.ids[about{alarms.NetLost, a.Host, a.Subject}]
	case alarms.GuestWaits:
		for _, f := range e.hosts[a.Host].FileSystems {
			if !slices.ContainsFunc(f.For, func(use string) bool {
				return a.Subject == alarms.WaitingGuestSubject(strings.TrimPrefix(use, "guest "))
			}) {
				continue
			}
			if slices.Contains(f.For, "state_dir") {
				return cmp.Or(e.ids[about{code: alarms.StateRoomShort, host: a.Host}], e.ids[about{alarms.RoomShort, a.Host, alarms.FileSystemSubject(f.Path)}])
			}
			return e.ids[about{alarms.RoomShort, a.Host, alarms.FileSystemSubject(f.Path)}]
		}
	}
	return ""
}

// reasons is the same for a guest. It follows from an alarm if nothing else would be left to do about it: what explains only one of several
// reasons explains nothing.
func (e *explainer) reasons(all []health.Reason) (because string) {
	for _, r := range all {
		id := ""
		for _, code := range explain[r.Code] {
			id = cmp.Or(id, e.ids[about{code: code, host: r.Host}])
		}
		if id == "" {
			return ""
		}
		because = cmp.Or(because, id)
	}
	return because
}
