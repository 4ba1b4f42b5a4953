package guests

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/backup/diskjobs"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/space"
)

// inspectTimeout is how long a host has to describe a backup. It reads all of the backup's tables.
const inspectTimeout = 25 * time.Second

// Restores plans restores, clones and snapshots, and sends them to the hosts that run them.
type Restores struct {
	p        Deps
	diskJobs *diskjobs.Manager
	catalog  *catalog.Catalog
}

// NewRestores returns a Restores.
func NewRestores(p Deps, diskJobs *diskjobs.Manager, c *catalog.Catalog) *Restores {
	return &Restores{p, diskJobs, c}
}

// RestoreOptions is a job as the operator requested it.
type RestoreOptions struct {
	diskjobs.Request        // without ID, Created, Term and Spec
	Host             string // to run the job on; "" for any
	// Hosts and Bridge are for a new guest. If empty, those of the original are used.
	Hosts  []string
	Bridge string
	// Connected keeps a new guest's NICs connected although its original is in service.
	Connected bool
	// DisksOnly makes a revert leave out the snapshot's memory.
	DisksOnly bool
	// At selects the newest restore point that is not later.
	At time.Time
	// OtherGuest allows disks of a guest with a different UUID. NoUndo discards the replaced disks.
	OtherGuest, NoUndo bool
}

// Plan is a job that has passed all checks, except that the Spec of a new guest must still be checked like any other.
type Plan struct {
	diskjobs.Request
	Host  string
	Found diskjobs.Found
	// Pauses is true if the guest is paused briefly.
	Pauses bool
	// GivenUp describes for the user what the job destroys.
	GivenUp []string
	// Elsewhere explains why other hosts have not reported such a backup. One of them may have a newer one.
	Elsewhere []string
	// Warnings and Notes are what else the operator should know before confirming.
	Warnings, Notes []string
	// lost is the guest, if it last ran on hosts that have left the cluster.
	lost *raftstate.Assignment
}

func refuse(err error) error { return fmt.Errorf("%w: %w", errdefs.ErrRefused, err) }

// Plan chooses the host for a job and determines what it would do there. It changes nothing.
func (r *Restores) Plan(ctx context.Context, w RestoreOptions) (p Plan, err error) {
	if err := w.Check(); err != nil {
		return p, err
	}
	if w.Kind == hostinfo.JobMoveDisk {
		return r.planMove(ctx, w.Request)
	}
	if w.Storage != "" {
		if err := r.p.Node.CheckLevel(5); err != nil {
			return p, err
		}
	}
	a, err := r.p.Node.Find(w.Guest)
	isNew := errors.Is(err, errdefs.ErrNoGuest) && (w.Kind == hostinfo.JobRestore || w.Kind == hostinfo.JobClone)
	switch {
	case err != nil && !isNew:
		return p, err
	case !isNew && (w.Guest != w.From.Guest || w.Kind == hostinfo.JobClone):
		return p, fmt.Errorf("%w: %q", errdefs.ErrExists, w.Guest)
	case !isNew && (len(w.Hosts) > 0 || w.Bridge != ""):
		return p, refuse(errors.New("an existing guest keeps its hosts and bridges: `pollux guest hosts` and `pollux guest set` change them"))
	case !isNew && w.Storage != "":
		return p, refuse(errors.New("an existing guest keeps its storage: `pollux guest move-disk` changes it"))
	case !isNew && w.Kind != hostinfo.JobSnapshot:
		if a, err = r.checkStopped(&p, a); err != nil {
			return p, err
		}
	}
	reports := r.p.Reports.WithSnapshots(ctx, r.p.Reports.All(ctx, peers.ResponseTimeout), w.From.Guest)
	if _, err := r.Admit(ctx, w.Request, ""); err != nil {
		return p, err
	}
	p.Request = w.Request
	var hosts []string
	if w.From.Standby != "" {
		hosts, err = []string{w.Host}, nil
	} else if w.Kind == hostinfo.JobRestore {
		hosts, err = r.selectPoint(ctx, &p, w, a)
	} else {
		hosts, err = r.candidates(w, reports)
	}
	if err != nil {
		return p, err
	}
	if w.Kind == hostinfo.JobSnapshot && w.Host == "" && !w.Memory && a.Mode == raftstate.Protected {
		if _, err := r.Admit(ctx, w.Request, hosts[0]); err != nil { // a backup there can take hours, or hang
			hosts = []string{a.Primary.Host}
		}
	}
	if err := r.chooseHost(ctx, &p, hosts); err != nil {
		return p, err
	}
	p.ID, p.Created, p.Term, p.From.Backup = consensus.NewID(), a.Created, a.Term, p.Found.Backup
	p.Needs, p.From.Point = p.Found.Needs(p.Found.Restores, 0), p.Found.Point
	p.Warnings = append(p.Warnings, p.Found.Warnings...)
	switch {
	case w.Kind == hostinfo.JobSnapshot:
		p.Needs, err = p.Found.SnapshotNeeds(p.Request, a.Spec), diskjobs.CheckAdd(snapshotsOf(reports, a), p.Host, w.Snapshot, false)
		if p.Memory && err == nil {
			p.Pauses, err = a.Mode != raftstate.Protected, diskjobs.CheckMemorySnapshot(a, p.Host)
		}
	case isNew:
		if err = r.planNew(&p, w); err == nil {
			r.isolateCopy(&p, w, peers.Bridges(reports))
		}
	default:
		err = r.planReplace(ctx, &p, w, a)
	}
	if err != nil {
		return p, refuse(err)
	}
	if err := p.checkSpace(); err != nil {
		return p, refuse(fmt.Errorf("%s: %w", p.Host, err))
	}
	if !isNew && w.Kind != hostinfo.JobSnapshot {
		if err := r.planUndo(ctx, &p, w, a, reports); err != nil {
			return p, err
		}
	}
	if w.Start {
		return p, r.p.checkNotInMaintenance(p.Host)
	}
	return p, nil
}

// checkSpace lets a restore by reflink over a guest use the reserve, because it frees what the guest has written since.
func (p *Plan) checkSpace() error {
	err := p.Needs.Check()
	switch {
	case err == nil || !p.Found.Reflink || p.Kind == hostinfo.JobSnapshot || p.Spec != nil:
		return err
	case p.Memory:
		return fmt.Errorf("%w, or use --disks-only, which needs no space", err)
	case slices.ContainsFunc(p.Needs, func(n space.Need) bool { return n.Bytes > n.FreeBytes }):
		return err
	}
	p.UsesReserve = true
	return nil
}

// planNew plans a job that creates a guest.
func (r *Restores) planNew(p *Plan, w RestoreOptions) error {
	hosts := w.Hosts
	if len(hosts) == 0 && p.Found.Description != nil {
		hosts = newHosts(p.Host, p.Found.Description.Spec.Hosts, NewRegistry(r.p).hosts())
	} else if len(hosts) > 0 && !slices.Contains(hosts, p.Host) {
		return fmt.Errorf("the disks are on %s, which must be among the new guest's hosts; `pollux guest hosts` moves it afterwards", p.Host)
	}
	n := diskjobs.NewGuestOptions{Same: w.Guest == w.From.Guest, Bridge: w.Bridge, Hosts: append([]string{p.Host}, without(hosts, p.Host)...)}
	s, err := p.Found.Spec(n, func(guest string) bool { return NewRegistry(r.p).CheckStartAfter(p.Guest, []string{guest}) == nil })
	if err == nil && n.Same {
		r.planStartOrder(p, s)
	}
	p.Spec = &s
	return err
}

// planStartOrder keeps the start order of a recreated guest, also where it names guests that are restored later.
func (r *Restores) planStartOrder(p *Plan, s raftstate.Spec) {
	for _, guest := range p.Found.Description.Spec.StartAfter {
		if _, exists := r.p.Node.Guest(guest); exists && !slices.Contains(s.StartAfter, guest) || guest == p.Guest {
			p.Warnings = append(p.Warnings, fmt.Sprintf("it no longer starts after %s, which now starts after it", textfmt.Shell(guest)))
			continue
		} else if err := r.p.Node.CheckLevel(raftstate.AnyOrderLevel); err != nil && !exists { // until level 6
			p.Warnings = append(p.Warnings, fmt.Sprintf("it starts after %s only if that is restored first: %v", textfmt.Shell(guest), err))
		}
		p.StartAfter = append(p.StartAfter, guest)
	}
}

// newHosts returns as many hosts as a guest had: first the one with its disks, then its former hosts that this cluster
// has, then others.
func newHosts(first string, had, all []string) []string {
	hosts := []string{first}
	for _, h := range slices.Concat(had, all) {
		if len(hosts) < len(had) && slices.Contains(all, h) && !slices.Contains(hosts, h) {
			hosts = append(hosts, h)
		}
	}
	return hosts
}

func without(hosts []string, host string) []string {
	return slices.DeleteFunc(slices.Clone(hosts), func(h string) bool { return h == host })
}

// candidates returns the hosts that have the source of a snapshot, revert or clone.
func (r *Restores) candidates(w RestoreOptions, reports map[string]peers.HostInfo) ([]string, error) {
	of, err := r.p.Node.Find(w.From.Guest)
	if err != nil {
		return nil, err
	}
	host := cmp.Or(w.Host, of.BootHost(r.p.reachable))
	switch {
	case w.From.Snapshot != "":
		host, err = r.holder(reports, of, w.From.Snapshot, w.Host)
	case !of.Spec.HasWritableDisk():
		err = refuse(errors.New("the guest has no writable disk"))
	case of.Runs():
		host, err = sourceHost(of, w.Host, r.p.reachable)
	}
	return []string{host}, err
}

// chooseHost chooses the first of the hosts that can read the origin.
func (r *Restores) chooseHost(ctx context.Context, p *Plan, hosts []string) error {
	o := p.Request
	o.Kind = diskjobs.Inspect
	var failures hostFailures
	for _, host := range hosts {
		answer := r.ask(ctx, o, host)[0]
		if answer.err == nil {
			p.Host, p.Found = host, answer.Found
			return nil
		}
		failures = append(failures, answer)
	}
	return refuse(failures)
}

// hostFailures holds the reason why each host cannot read an origin.
type hostFailures []hostAnswer

func (f hostFailures) Error() string {
	var why []string
	for _, a := range f {
		why = append(why, a.failure())
	}
	return strings.Join(why, "; ")
}

// Is reveals only damage, so that one host's cause does not decide the API's error code.
func (f hostFailures) Is(target error) bool {
	return target == backupstore.ErrDamaged && slices.ContainsFunc(f, func(a hostAnswer) bool { return backupstore.IsDamage(a.err) })
}

// hostAnswer is one host's response to a request.
type hostAnswer struct {
	diskjobs.Found
	host string
	err  error
}

func (a hostAnswer) failure() string {
	return a.host + ": " + strings.TrimPrefix(a.err.Error(), errdefs.ErrRefused.Error()+": ")
}

// ask sends a request to hosts in parallel.
func (r *Restores) ask(ctx context.Context, o diskjobs.Request, hosts ...string) []hostAnswer {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	answers := make([]hostAnswer, len(hosts))
	var wg sync.WaitGroup
	for i, h := range hosts {
		wg.Go(func() {
			if answers[i] = (hostAnswer{host: h, err: errdefs.ErrUnreachable}); r.p.reachable(h) {
				answers[i].Found, answers[i].err = r.diskJobs.Send(ctx, h, o)
			}
		})
	}
	wg.Wait()
	return answers
}

// Begin starts a job without waiting for it. Its host reports the progress.
func (r *Restores) Begin(ctx context.Context, p Plan) error {
	detail := p.Detail()
	if detail["host"] = p.Host; len(p.GivenUp) > 0 {
		detail["given_up"] = p.GivenUp
	}
	if err := r.p.Log.Record(ctx, p.Operator, p.Guest, p.Kind, detail); err != nil {
		return err
	}
	if p.lost != nil {
		if err := r.stopLost(ctx, *p.lost, p.Operator); err != nil {
			return err
		}
	}
	return r.send(ctx, p.Host, p.Request)
}

func (r *Restores) send(ctx context.Context, host string, o diskjobs.Request) error {
	o.Operator = operations.Name(o.Operator)
	if _, err := r.diskJobs.Send(ctx, host, o); err != nil {
		return fmt.Errorf("send the request to %s: %w", host, err)
	}
	return nil
}

// running finds the job that is under way for a guest.
func running(reports map[string]peers.HostInfo, guest string) (hostinfo.DiskJob, bool) {
	for _, info := range reports {
		for _, j := range info.DiskJobs {
			if j.Guest == guest && !j.Done {
				return j, true
			}
		}
	}
	return hostinfo.DiskJob{}, false
}

// CheckCancel finds the job to cancel for a guest, which need not exist yet.
func (r *Restores) CheckCancel(ctx context.Context, guest string) (hostinfo.DiskJob, error) {
	j, busy := running(r.p.Reports.All(ctx, peers.ResponseTimeout), guest)
	if !busy {
		return j, refuse(fmt.Errorf("no host reports a restore, clone or snapshot in progress for %s", textfmt.Shell(guest)))
	}
	if j.Final {
		return j, refuse(fmt.Errorf("the disks are complete, and the %s can no longer be cancelled", j.Kind))
	}
	return j, nil
}

// Cancel stops that job.
func (r *Restores) Cancel(ctx context.Context, guest string, j hostinfo.DiskJob, operator string) error {
	r.p.Log.RecordAnyway(ctx, operator, guest, diskjobs.Cancel, map[string]any{"job": j.Kind, "host": j.Host})
	return r.send(ctx, j.Host, diskjobs.Request{Kind: diskjobs.Cancel, Guest: guest, From: diskjobs.Origin{Guest: guest}, Operator: operator})
}

// snapshotsOf returns a guest's snapshots on the hosts that responded.
func snapshotsOf(reports map[string]peers.HostInfo, a raftstate.Assignment) (all []hostinfo.Snapshot) {
	for _, info := range reports {
		all = append(all, hostinfo.SnapshotsOf(info.Snapshots, a.Guest, a.Created)...)
	}
	return all
}

// holder returns the host that has a guest's snapshot. host is the one that an operator has named, if any.
func (r *Restores) holder(reports map[string]peers.HostInfo, a raftstate.Assignment, name, host string) (string, error) {
	found := slices.DeleteFunc(snapshotsOf(reports, a), func(n hostinfo.Snapshot) bool { return n.Name != name || host != "" && n.Host != host })
	switch {
	case len(found) == 1:
		return found[0].Host, nil
	case len(found) > 1:
		return "", refuse(fmt.Errorf("both %s and %s have a snapshot %s: name the host", found[0].Host, found[1].Host, textfmt.Shell(name)))
	}
	why := fmt.Sprintf("the guest has no snapshot %s", textfmt.Shell(name))
	if host != "" {
		why += " on " + textfmt.Shell(host)
	}
	hosts := a.Spec.Hosts
	for _, p := range r.catalog.List(a.Guest) {
		if p.Name == name {
			hosts = p.Hosts
		}
	}
	for _, h := range hosts {
		if _, answers := reports[h]; !answers {
			why += fmt.Sprintf(", unless %s has it, which is not responding", h)
		}
	}
	return "", refuse(errors.New(why))
}

// SnapshotHost finds the host that has a snapshot. host may name it.
func (r *Restores) SnapshotHost(ctx context.Context, a raftstate.Assignment, name, host string) (string, error) {
	return r.holder(r.p.Reports.WithSnapshots(ctx, r.p.Reports.All(ctx, peers.ResponseTimeout), a.Guest), a, name, host)
}

// DeleteSnapshot deletes a snapshot on that host.
func (r *Restores) DeleteSnapshot(ctx context.Context, guest, name, host, operator string) error {
	if err := r.p.Log.Record(ctx, operator, guest, diskjobs.DeleteSnapshot, map[string]any{"snapshot": name, "host": host}); err != nil {
		return err
	}
	return r.send(ctx, host, diskjobs.Request{Kind: diskjobs.DeleteSnapshot, Guest: guest, From: diskjobs.Origin{Guest: guest, Snapshot: name}, Operator: operator})
}
