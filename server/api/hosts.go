package api

import (
	"cmp"
	"slices"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/membership"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/names"
)

var SetHosts = declare(Declaration{
	Name: "set-hosts", Route: "POST /api/v1/guests/{name}/hosts", Summary: "Set a guest's hosts, and move its replica",
	Roles: admins, Level: 2, Overlap: conflicts.Move, Task: tasks.ReplicaMove, goal: goalMoved,
	Audit: logged("set", "set", "the hosts of {guest}[ to {hosts}][ (it was {before})]", 0),
	replaces: guestResource(raftstate.SetHosts, placement.RuleKind, func(g *console.Guest) string { // it also removes the placement rule
		return revisionOf(g.Assignment.Revision(raftstate.SetHosts), g.Pool)
	}, nil),
}, func(c *call, q *console.SetHostsRequest, _ *console.Guest) (action, error) {
	if err := invalid(raftstate.CheckHosts(q.Hosts)); err != nil {
		return nil, err
	}
	if err := c.admitted(c.Places.Admit(c.ctx, c.name, q.Hosts)); err != nil {
		return nil, err
	}
	c.warn(c.d.Members().PlanWarnings(c.ctx, c.before, q.Hosts)...)
	if m, moving := c.Places.Moving(c.name); !moving || !slices.Equal(m.Hosts, q.Hosts) {
		if _, err := c.Places.Check(c.ctx, c.name, q.Hosts); err != nil {
			return nil, err
		}
	}
	return func() error {
		if err := c.d.Placer().SetRule(c.ctx, c.before, nil, q.Operator); err != nil { // naming its hosts takes it out of the pool
			return err
		}
		if err := c.Places.Set(c.ctx, c.name, q.Hosts, q.Operator); err != nil || !wantsWait(q.Wait) {
			return err
		}
		ctx, cancel := c.deadline(forever)
		defer cancel()
		return c.Places.AwaitHosts(ctx, c.name, q.Hosts)
	}, nil
})

var ReplaceMember = declare(Declaration{
	Name: "replace a member", Route: "POST /api/v1/members/{name}/replace", Summary: "Replace a host with another one",
	Roles: admins, Level: 2, Confirm: "replacing a member",
	Audit: logged("replace", "began to replace", "the member {name}[ by {by}]", opinfo.Exception),
}, func(c *call, q *console.ReplaceMemberRequest, out *console.Replacement) (action, error) {
	members := c.d.Members()
	moves, err := members.CheckReplace(c.ctx, c.name, q.By)
	if err != nil {
		return nil, err
	}
	out.Old, out.New, out.Guests = c.name, q.By, guestMoves(moves)
	out.LostWithIt, out.Warnings = members.LostPoints(c.ctx, c.name), members.ReplaceWarnings(c.ctx, c.name, q.By, moves)
	return func() error {
		moves, out.Problem, err = members.Replace(c.ctx, c.name, q.By, q.Operator)
		out.Guests, out.Removed = guestMoves(moves), out.Problem == ""
		return err
	}, nil
})

func guestMoves(all []membership.Move) []console.GuestMove {
	out := make([]console.GuestMove, 0, len(all))
	for _, m := range all {
		out = append(out, console.GuestMove{Guest: m.Guest, Hosts: m.Hosts, Step: m.Step, Done: m.Done, Problem: m.Problem})
	}
	return out
}

var RemoveMember = declare(Declaration{
	Name: "remove a member", Route: "DELETE /api/v1/members/{name}", Summary: "Remove or revoke a member",
	Roles: admins, Confirm: "removing a member",
	Audit:   logged("remove", "removed", "the member {name}", opinfo.Exception),
	Aliases: aliases{"revoke a member": logged("revoke", "revoked", "the member {name}", opinfo.Exception)},
}, func(c *call, q *console.RemoveMemberRequest, was *console.Member) (_ action, err error) {
	members, remove := c.d.Members(), c.d.Members().Remove
	m, _ := c.d.Node().Member(c.name)
	*was = console.Member{Name: m.Name, Role: string(m.Role), Address: m.ClusterAddress, Version: m.Version, RaftID: m.RaftID, State: string(c.d.Gossip().State(c.name))}
	if q.Revoke {
		was.LostWithIt, err = members.CheckRevoke(c.ctx, c.name)
		was.Warnings, remove = members.PinnedPlanWarnings(c.name), members.Revoke
	} else if err = members.CheckRemove(c.ctx, c.name); err == nil {
		was.LostWithIt, was.Warnings = members.LostPoints(c.ctx, c.name), members.PlanWarningsWithout(c.ctx, c.name)
	}
	return func() error { return remove(c.ctx, c.name, q.Operator) }, err
})

var IssueToken = declare(Declaration{
	Name: "issue a join token", Route: "POST /api/v1/tokens", Summary: "Create a join token for one machine",
	Roles: admins,
	Audit: logged("issue", "issued", "a join token[ for {role}][ {name}]", opinfo.Exception),
}, func(c *call, q *console.TokenRequest, out *console.Token) (action, error) {
	if err := invalid(names.Machine(q.Name)); err != nil {
		return nil, err
	}
	role, valid := pki.Role(q.Role), cmp.Or(seconds(q.ValidSeconds), time.Hour)
	switch {
	case !role.Valid():
		return nil, console.Errorf(console.CodeInvalid, "role %q: \"host\" or \"witness\"", q.Role)
	case valid <= 0 || valid > 7*24*time.Hour:
		return nil, console.Errorf(console.CodeInvalid, "valid_seconds %v: more than 0, at most a week", q.ValidSeconds)
	}
	_, member := c.d.Node().Member(q.Name)
	*out = console.Token{Name: q.Name, Role: q.Role, Expires: time.Now().Add(valid), Replaces: member}
	return func() error {
		t, expires, err := c.d.Members().Token(c.ctx, q.Name, role, valid, q.Operator)
		if err == nil {
			out.Token, out.Expires = t.String(), expires
		}
		return err
	}, c.d.Members().CheckToken(c.ctx, q.Name)
})
