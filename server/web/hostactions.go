package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api"
)

// memberDetails is a member with the data that its actions depend on.
type memberDetails struct {
	machine
	KeptOut []string // reasons for its quarantine
	Fence   string   // its fence agent, as the serving member knows it
	Others  []string // hosts that could replace it
}

func (s *memberDetails) isHost() bool { return s.Role == "host" }

// findMember returns the member named in the request's path.
func (v *pageRequest) findMember() (*memberDetails, error) {
	all, err := v.machines()
	if err != nil {
		return nil, err
	}
	name := v.PathValue("name")
	i := slices.IndexFunc(all, func(m machine) bool { return m.Name == name })
	if i < 0 {
		return nil, &console.Error{Code: codeNoPage, Message: "No such member."}
	}
	s := &memberDetails{machine: all[i]}
	for _, m := range all {
		if m.Role == "host" && m.Name != name {
			s.Others = append(s.Others, m.Name)
		}
	}
	fencing, _ := cachedGet[console.Fencing](v, "/fence") // optional
	for _, o := range fencing.KeptOut {
		if o.Host == name {
			s.KeptOut = append(s.KeptOut, cmp.Or(o.Reason, string(o.Kind)))
		}
	}
	for _, d := range fencing.Devices {
		if d.Host == name {
			s.Fence = d.Agent
		}
	}
	return s, nil
}

// memberActions are the actions on members, except maintenance.
var memberActions = actionSet[*memberDetails]{
	noun: "member", page: "/hosts/", after: "/",
	name:         func(s *memberDetails) string { return s.Name },
	formatNotice: func(notice string, s *memberDetails) string { return fmt.Sprintf(notice, s.Name) },
	find:         (*pageRequest).findMember,
	actions: []action[*memberDetails]{
		{ID: "reset", Title: "Release from quarantine", Notice: "%[1]s is quarantined. Once released, it can run guests and replicas again. Find the cause of the fault first.",
			applies: func(s *memberDetails) bool { return len(s.KeptOut) > 0 }, checked: true,
			call: bind(api.ResetMember, func(*memberDetails, *formValues) console.ResetMemberRequest {
				return console.ResetMemberRequest{}
			})},
		{ID: "power", requires: "a fence device", Title: "Query power state", Notice: "Queries the fence device of %[1]s for the power state. Changes nothing.",
			applies: func(s *memberDetails) bool { return s.Fence != "" }, result: powerResult,
			call: bind(api.TestFence, func(s *memberDetails, _ *formValues) console.FenceTestRequest {
				return console.FenceTestRequest{Host: s.Name}
			})},
		purgeStorageAction, purgeDeletedAction, forgetStorageAction,
		{ID: "replace", requires: "a host, and another one to replace it", Group: machineGroup, Title: "Replace host", Typed: true,
			Notice: "Moves all guests of %[1]s to the replacement host while they run. Each is unprotected until its new replica is synchronized. " +
				"Then %[1]s is permanently removed from the cluster.",
			applies: func(s *memberDetails) bool { return s.isHost() && len(s.Others) > 0 },
			Fields:  []field[*memberDetails]{{Name: "by", Label: "Replacement host", Must: true, Offers: func(s *memberDetails) []string { return s.Others }}}, result: replaceResult,
			warns: (*memberDetails).isHost,
			call: bind(api.ReplaceMember, func(s *memberDetails, q *formValues) console.ReplaceMemberRequest {
				return console.ReplaceMemberRequest{By: q.Get("by"), Confirm: s.Name}
			})},
		{ID: "off", requires: "a fence device", Group: machineGroup, Title: "Power off (fence)", Typed: true, Notice: "Cuts the power of %[1]s through its fence device. Guests running solo there are down until they are started elsewhere.",
			applies: func(s *memberDetails) bool { return s.Fence != "" }, result: powerResult,
			Fields: []field[*memberDetails]{{Name: "counted", Label: "If guests depend on it", Choices: []string{"it stays on", evenPrimary}}},
			call: bind(api.TestFence, func(s *memberDetails, q *formValues) console.FenceTestRequest {
				return console.FenceTestRequest{Host: s.Name, Off: true, EvenPrimary: q.Get("counted") == evenPrimary, Confirm: s.Name}
			})},
		{ID: "remove", Group: machineGroup, Title: "Remove from cluster", Typed: true, gone: true, checked: true, preview: consequences,
			Notice: "Permanently removes %[1]s. It can only rejoin as a new member. Guests are not affected: the request is refused while a guest needs this member.",
			call: bind(api.RemoveMember, func(s *memberDetails, _ *formValues) console.RemoveMemberRequest {
				return console.RemoveMemberRequest{Confirm: s.Name}
			})},
		{ID: "revoke", Group: machineGroup, Title: "Revoke (stolen or compromised)", Typed: true, gone: true, checked: true, preview: consequences,
			Notice: "All members reject %[1]s immediately, regardless of what runs on it. This acts like a host failure: guests with a replica fail over, and the others go down.",
			call: bind(api.RemoveMember, func(s *memberDetails, _ *formValues) console.RemoveMemberRequest {
				return console.RemoveMemberRequest{Confirm: s.Name, Revoke: true}
			})},
	},
}

// lostWithIt describes what only the member being removed has.
func lostWithIt(response json.RawMessage) string {
	var m console.Member
	if json.Unmarshal(response, &m) != nil || len(m.LostWithIt) == 0 {
		return ""
	}
	return "Lost with it: " + strings.Join(m.LostWithIt, "; ") + "."
}

// powerResult shows a fence device's reply.
func powerResult(s *memberDetails, response json.RawMessage) (*view, string, error) {
	var d console.FenceDevice
	if err := json.Unmarshal(response, &d); err != nil {
		return nil, "", err
	}
	if d.Error != "" || d.Power == "" {
		return &view{Heading: "The power state of " + s.Name + " is unknown", Lead: "Its fence device did not respond.", Tone: toneCritical}, cmp.Or(d.Error, "no response"), nil
	}
	return &view{Heading: s.Name + " is " + d.Power, Tone: toneOK}, d.Agent + ": " + d.Power, nil
}

// replaceResult shows the progress of a host's replacement.
func replaceResult(s *memberDetails, response json.RawMessage) (*view, string, error) {
	var r console.Replacement
	if err := json.Unmarshal(response, &r); err != nil {
		return nil, "", err
	}
	lines := make([]string, 0, len(r.Guests)+1)
	for _, m := range r.Guests {
		line := m.Guest + " " + m.Step
		if m.Problem != "" {
			line += " (" + m.Problem + ")"
		}
		lines = append(lines, textfmt.Text(line))
	}
	if r.Removed {
		return &view{Heading: s.Name + " was removed from the cluster", Lead: r.New + " has replaced it.", Tone: toneOK}, strings.Join(append(lines, "Done."), "\n"), nil
	}
	return &view{Heading: s.Name + " is still a member", Lead: r.Problem + ". Fix this, then try again.", Tone: toneWarning}, strings.Join(append(lines, "Not complete yet."), "\n"), nil
}

// evenPrimary is the choice to power off a host on which guests depend.
const evenPrimary = "it is switched off all the same"
