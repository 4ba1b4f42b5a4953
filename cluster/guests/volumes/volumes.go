// Package volumes runs an administrator's operations on one host's storage: purging unowned volumes or the files of a
// deleted guest, and giving up a storage.
package volumes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/cluster/backup/catalog"
	"github.com/pollux-ha/pollux/cluster/config"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/host/diskusage"
	"github.com/pollux-ha/pollux/cluster/host/supervisor/reconcile"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/peers"
	"github.com/pollux-ha/pollux/cluster/pki"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/volume"
)

// Call is the name of the RPC that carries a Request between members.
const Call = "volumes"

// Operation is the kind of a Request, and its name in the event log.
type Operation string

// The values of Operation.
const (
	Purge        Operation = "purge-storage"
	Forget       Operation = "forget-storage"
	PurgeDeleted Operation = "purge-deleted"
)

// Request is an operation on one storage of a host.
type Request struct {
	Operation Operation `json:"operation"`
	Storage   string    `json:"storage"`
	Guest     string    `json:"guest,omitempty"` // with PurgeDeleted, instead of Storage
	// Files restricts Purge to these paths or file names.
	Files    []string `json:"files,omitempty"`
	DryRun   bool     `json:"dry_run,omitempty"`
	Operator string   `json:"operator,omitempty"`
}

// Detail returns what the event log records about a request to a host.
func (r Request) Detail(host string, change hostinfo.StorageChange) map[string]any {
	if r.Operation == PurgeDeleted {
		return map[string]any{"host": host, "name": r.Guest, "bytes": change.Bytes}
	}
	return map[string]any{"host": host, "storage": r.Storage, "volumes": change.Count, "bytes": change.Bytes, "guests": change.Guests}
}

// Service runs requests on this host, and forwards those for others.
type Service struct {
	Config     *config.Config
	Node       *consensus.Node
	Storage    *diskusage.Watch
	Hosts      *admission.Hosts
	Catalog    *catalog.Catalog
	Peers      *peers.Client
	Log        *operations.Log
	Signatures *operations.Signatures
	// AwaitSetAside waits until a deleted guest's snapshots have followed its disks to deleted/.
	AwaitSetAside func(ctx context.Context, guest string) error
}

var call = operations.Call[Request]{Name: Call, Roles: func(Request) []auth.Role { return []auth.Role{auth.Administrator} }}

// Run runs a request on a host. The caller has logged it, unless it is a dry run.
func (s *Service) Run(ctx context.Context, host string, r Request) (change hostinfo.StorageChange, err error) {
	if m, exists := s.Node.Member(host); !exists || m.Role != pki.RoleHost {
		return change, errdefs.Errorf("%s is not a host of this cluster: see `pollux storage`", textfmt.Shell(host))
	}
	if host == s.Config.Name {
		return s.runLocal(ctx, r, func(hostinfo.StorageChange) error { return nil })
	}
	err = call.Send(ctx, s.Signatures, s.Peers.Command, host, r, &change)
	return change, err
}

// Answer answers Call.
func (s *Service) Answer(ctx context.Context, from pki.Peer, body []byte) (any, error) {
	r, issuer, err := call.Receive(s.Signatures, from, body)
	if err != nil {
		return nil, err
	}
	return s.runLocal(ctx, r, func(change hostinfo.StorageChange) error {
		return s.Log.RecordFor(ctx, issuer, "", string(r.Operation), r.Detail(s.Config.Name, change), true)
	})
}

// runLocal calls record before it changes anything.
func (s *Service) runLocal(ctx context.Context, r Request, record func(hostinfo.StorageChange) error) (hostinfo.StorageChange, error) {
	if _, configured := s.Config.Storage[r.Storage]; !configured && r.Operation != PurgeDeleted {
		return hostinfo.StorageChange{}, errdefs.Errorf("%s has no storage %s under [storage] in its configuration: see `pollux storage`", s.Config.Name, textfmt.Shell(r.Storage))
	}
	return taskgroup.UnlessHung(ctx, func() (change hostinfo.StorageChange, err error) {
		var apply func() error
		switch r.Operation {
		case Purge:
			change, apply, err = s.planPurge(ctx, r)
		case PurgeDeleted:
			change, apply, err = s.planPurgeDeleted(ctx, r)
		case Forget:
			change, apply, err = s.planForget(r)
		default:
			err = errdefs.UnknownOperation(string(r.Operation))
		}
		if change.Host, change.Storage = s.Config.Name, r.Storage; err != nil || r.DryRun {
			return change, err
		}
		if err := record(change); err != nil {
			return change, err
		}
		return change, apply()
	})
}

func (s *Service) planForget(r Request) (change hostinfo.StorageChange, apply func() error, err error) {
	if s.Storage.Hung(r.Storage) == nil {
		if _, err := s.Config.StorageDir(r.Storage); err == nil {
			return change, nil, errdefs.Errorf("storage %s on %s is available: move its disks with `pollux guest move-disk` instead", r.Storage, s.Config.Name)
		}
	}
	change.Guests = s.Storage.Users(r.Storage)
	return change, func() error { return s.Storage.Forget(r.Storage) }, nil
}

func (s *Service) planPurge(ctx context.Context, r Request) (change hostinfo.StorageChange, apply func() error, err error) {
	if err := s.Storage.Hung(r.Storage); err != nil {
		return change, nil, errdefs.Errorf("%w", err)
	}
	found, err := s.Storage.FindUnowned(r.Storage)
	if err == nil {
		found, err = choose(found, r.Files)
	}
	if err == nil && !r.DryRun {
		err = s.Catalog.CatchUp(ctx)
	}
	if err == nil {
		err = s.checkPurge(ctx, r.Storage, found)
	}
	if err != nil {
		return change, nil, errdefs.Errorf("%w", err)
	}
	change.UnownedVolumes = diskusage.Describe(found)
	for _, v := range found {
		if !slices.Contains(change.Guests, v.Folder) {
			change.Guests = append(change.Guests, v.Folder)
		}
	}
	return change, func() (err error) {
		for _, v := range found {
			err = errors.Join(err, v.Purge())
		}
		if _, failed := s.Storage.FindUnowned(r.Storage); err != nil || failed != nil { // which updates the listing
			return errdefs.Errorf("not all volumes were deleted: %w", errors.Join(err, failed))
		}
		return nil
	}, nil
}

// choose returns the volumes that files name, or all if there are no files.
func choose(all []volume.Volume, files []string) (chosen []volume.Volume, err error) {
	if len(files) == 0 {
		return all, nil
	}
	byName := map[string]volume.Volume{}
	for _, v := range all {
		byName[v.Name], byName[v.Path()] = v, v
	}
	for _, file := range files {
		v, exists := byName[file]
		if !exists {
			return nil, fmt.Errorf("%s is not an unowned volume of this storage: see `pollux storage --unowned`", textfmt.Shell(file))
		}
		if !slices.Contains(chosen, v) {
			chosen = append(chosen, v)
		}
	}
	return chosen, nil
}

// checkPurge returns an error if a volume may belong to another host, is under a hold or lock, or may be the last copy of a disk.
func (s *Service) checkPurge(ctx context.Context, name string, found []volume.Volume) error {
	all := s.Hosts.Storage(ctx)
	checked := map[[2]string]bool{}
	for _, v := range found {
		if err := s.checkOwner(name, v, all); err != nil {
			return err
		}
		if folder := [2]string{v.Area, v.Folder}; !checked[folder] {
			checked[folder] = true
			if err := s.Catalog.CheckPurge(v.Folder, v.Area == volume.Snapshots); err != nil {
				return err
			}
		}
		if a, exists := s.Node.Guest(v.Folder); exists && s.mayBeLastCopy(v, a, all) {
			return fmt.Errorf("%s may be the last copy of a disk of guest %s, which is not running: start or delete the guest first, or name the other volumes",
				textfmt.Text(v.Path()), a.Guest)
		}
	}
	return nil
}

// checkOwner returns an error if another host may use a volume. Hosts could share a directory before storage had an ID.
func (s *Service) checkOwner(name string, v volume.Volume, all []hostinfo.Storage) error {
	self := s.Config.Name
	if v.Owner().Host == self {
		return nil
	}
	here := slices.IndexFunc(all, func(o hostinfo.Storage) bool { return o.Host == self && o.Name == name })
	for _, there := range all {
		switch {
		case there.Host == self:
		case there.ID != "" && here >= 0 && there.ID == all[here].ID:
			return fmt.Errorf("host %s has the same directory as its storage %s, and may own %s: give that host a separate one first", there.Host, there.Name, textfmt.Text(v.Path()))
		case there.Problem != "" && there.ID == "" && !there.Forgotten:
			return fmt.Errorf("host %s may share this directory and own %s, but can't report its storage %s: bring it back first, or remove it", there.Host, textfmt.Text(v.Path()), there.Name)
		}
	}
	return nil
}

// mayBeLastCopy reports whether a volume is of one of a guest's disks, while the guest is not known to have that disk elsewhere.
func (s *Service) mayBeLastCopy(v volume.Volume, a raftstate.Assignment, all []hostinfo.Storage) bool {
	if v.Area != volume.Guests || !slices.Contains(disks.Paths("", a.Spec), v.OriginalName()) {
		return false
	}
	if a.Runs() && !a.IsGone(a.Primary) { // which also holds for a solo guest whose host is dead
		return !slices.ContainsFunc(all, func(there hostinfo.Storage) bool { return there.Host == a.Primary.Host && there.Problem == "" })
	}
	d := disks.Read(s.Config, a)
	return d.State != "current" || reconcile.View{Host: s.Config.Name, Guest: a, Disk: d}.StartBlocker() != ""
}
