package backupjobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/guests/labels"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

// A policy is copied into the plan document of each guest that it covers, so hosts only ever run plans.

// policies returns all policies, by precedence.
func (j *Jobs) policies() (all []backupplan.PostedPolicy) {
	for _, d := range j.deps.Node.Documents(backupplan.PolicyKind) {
		if p, err := docstore.Read[backupplan.PostedPolicy](d); err == nil {
			if p.Version = d.Version; j.packs() {
				p.Plan = p.Plan.Upgraded()
			}
			all = append(all, p)
		}
	}
	backupplan.SortPolicies(all)
	return all
}

// Policies lists the policies by precedence.
func (j *Jobs) Policies() []backupplan.PolicyStatus {
	guests := map[string][]string{}
	for a := range j.deps.Node.EachGuest() {
		if plan := j.State(a).Plan; plan != nil {
			guests[plan.Policy] = append(guests[plan.Policy], a.Guest)
		}
	}
	all := []backupplan.PolicyStatus{}
	for _, p := range j.policies() {
		all = append(all, backupplan.PolicyStatus{Policy: p.Policy, Guests: append([]string{}, guests[p.Name]...)})
	}
	return all
}

// Change is a guest's plan before and after a change of tags or policies. Either may be nil, and both may be the same.
type Change struct {
	Guest     *raftstate.Assignment
	Old, Next *backupplan.Posted
	document  docstore.Document // of Old
}

func (j *Jobs) change(a *raftstate.Assignment, policies []backupplan.PostedPolicy, tags []string) Change {
	if !backupplan.Needed(a) {
		policies = nil
	}
	d := j.deps.Node.Document(backupplan.PlanKind, a.Guest)
	s := j.upgraded(backupplan.Read(a, d, docstore.Document{}))
	return Change{a, s.Plan, s.Under(policies, tags, time.Now().UTC()), d}
}

func (j *Jobs) tags(a *raftstate.Assignment) []string {
	return labels.Of(j.deps.Node.Document(labels.Kind, a.Guest), a.Created).Tags
}

// PreviewTags returns what other tags would do to a guest's plan.
func (j *Jobs) PreviewTags(a *raftstate.Assignment, tags []string) Change {
	return j.change(a, j.policies(), tags)
}

// PreviewPolicy returns the plans that would change if a policy were replaced with p, or removed if p is nil.
func (j *Jobs) PreviewPolicy(name string, p *backupplan.Policy) (changes []Change, err error) {
	all := j.policies()
	next := slices.DeleteFunc(slices.Clone(all), func(p backupplan.PostedPolicy) bool { return p.Name == name })
	switch {
	case p == nil && len(next) == len(all):
		return nil, fmt.Errorf("%w: there is no backup policy %s: `pollux backup policy list` shows all", errdefs.ErrRefused, textfmt.Shell(name))
	case p != nil && len(next) >= backupplan.MaxPolicies:
		return nil, fmt.Errorf("%w: a cluster has at most %d backup policies: remove one", errdefs.ErrRefused, backupplan.MaxPolicies)
	case p != nil:
		next = append(next, backupplan.PostedPolicy{Policy: *p})
		backupplan.SortPolicies(next)
	}
	for a := range j.deps.Node.EachGuest() {
		if c := j.change(a, next, j.tags(a)); c.Next != c.Old {
			changes = append(changes, c)
		}
	}
	return changes, nil
}

// ProbeDirectory asks all reachable hosts about a directory. It returns, by host, the mount point or why it is unusable.
func (j *Jobs) ProbeDirectory(ctx context.Context, dir string) (mounts, problems map[string]string) {
	mounts, problems = map[string]string{}, map[string]string{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for _, m := range j.deps.Node.Members() {
		if m.Role != pki.RoleHost || !j.alive(m.Name) {
			continue
		}
		all.Go(func() {
			why, mount := j.queryDirectory(ctx, m.Name, dir), j.queryMount(ctx, m.Name, dir)
			mu.Lock()
			defer mu.Unlock()
			if why != "" {
				problems[m.Name] = why
			} else if mount != "" {
				mounts[m.Name] = mount
			}
		})
	}
	all.Wait()
	return mounts, problems
}

// SetPolicy stores a policy, or removes it if p is nil. The caller has logged that.
func (j *Jobs) SetPolicy(ctx context.Context, name string, p *backupplan.PostedPolicy, operator string) error {
	var body any
	if p != nil {
		body = p
	}
	err := j.deps.Node.Post(ctx, j.deps.Node.Document(backupplan.PolicyKind, name), body, operations.Name(operator))
	if err == nil {
		j.AwaitPolicies(ctx, j.deps.Node.Guests()...)
	}
	return err
}

// AwaitPolicies gives the leader up to postTimeout to update the plans of guests, so that the next request sees them.
func (j *Jobs) AwaitPolicies(ctx context.Context, guests ...raftstate.Assignment) {
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	for len(guests) > 0 {
		if c := j.PreviewTags(&guests[0], j.tags(&guests[0])); c.Next == c.Old && j.applyLock(ctx, c) == nil {
			guests = guests[1:]
		} else if !throttle.Sleep(ctx, retryInterval/10) {
			return
		}
	}
}

// ApplyPolicies brings the plans of all guests up to date, on the leader.
func (j *Jobs) ApplyPolicies(ctx context.Context) (err error) {
	index, policies := j.deps.Node.Applied(), j.policies()
	if !j.deps.Node.IsLeader() || index == j.policiesApplied {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	for a := range j.deps.Node.EachGuest() {
		if c := j.change(a, policies, j.tags(a)); c.Next != c.Old && ctx.Err() == nil {
			err = errors.Join(err, j.applyPolicy(ctx, c, policies))
		}
	}
	if err = errors.Join(err, ctx.Err()); err == nil {
		j.policiesApplied = index
	}
	return err
}

// applyPolicy updates the record first: no backup may start before its mount point is known.
func (j *Jobs) applyPolicy(ctx context.Context, c Change, policies []backupplan.PostedPolicy) error {
	var body any
	outcome, named, edit := "uncovered", c.Old, (*backupplan.Record).Unplan
	if c.Next != nil {
		i := slices.IndexFunc(policies, func(p backupplan.PostedPolicy) bool { return p.Name == c.Next.Policy })
		body, outcome, named, edit = c.Next, "covered", c.Next, func(r *backupplan.Record) { r.Mounts = policies[i].Mounts }
	}
	if err := j.update(ctx, c.Guest, func(s *backupplan.State) error { edit(&s.Record); return nil }); err != nil {
		return err
	}
	err := j.deps.Node.Post(ctx, c.document, body, "")
	if err == nil && (c.Old == nil || c.Next == nil || c.Old.Policy != c.Next.Policy) {
		j.note(c.Guest.Guest, outcome, map[string]any{"policy": named.Policy})
	}
	return errors.Join(err, j.applyLock(ctx, c))
}

// applyLock extends the lock of a changed plan, if it has one, to the existing backups.
func (j *Jobs) applyLock(ctx context.Context, c Change) error {
	if c.Next == nil || c.Next.LockSeconds == 0 {
		return nil
	}
	return j.deps.Catalog.ApplyLocks(ctx, c.Guest.Guest)
}

// PreviewAdoption returns a guest's plan with its retention extended to the backups of earlier plans and policies.
func (j *Jobs) PreviewAdoption(a *raftstate.Assignment) (Change, error) {
	c := j.change(a, nil, nil)
	if c.Old == nil {
		return c, errNoPlan
	}
	next := *c.Old
	next.Adopted, c.Next = true, &next
	return c, nil
}

// Adopt commits the result of PreviewAdoption, unless the plan has changed since. The caller has logged that.
func (j *Jobs) Adopt(ctx context.Context, c Change, operator string) error {
	return errors.Join(j.deps.Node.Post(ctx, c.document, c.Next, operations.Name(operator)), j.applyLock(ctx, c))
}
