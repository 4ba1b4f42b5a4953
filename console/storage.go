package console

import (
	"context"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Storage is a directory for guests' disks on one host.
type Storage = hostinfo.Storage

// StorageList is the response to GET /api/v1/storage. It is sorted by host and name, with each host's default storage first.
type StorageList []Storage

// DiskBytes returns the allocated size of each guest's disks, on the host where that is largest.
func (l StorageList) DiskBytes() map[string]uint64 {
	copies, largest := map[[2]string]uint64{}, map[string]uint64{}
	for _, s := range l {
		for _, g := range s.Guests {
			key := [2]string{s.Host, g.Guest}
			copies[key] += g.DiskBytes
			largest[g.Guest] = max(largest[g.Guest], copies[key])
		}
	}
	return largest
}

// MoveDiskRequest moves a stopped guest's disk to another storage on all of its hosts: POST /api/v1/guests/{name}/move-disk.
// It does not wait for the DiskJob.
type MoveDiskRequest struct {
	Disk     int    `json:"disk"`
	Storage  string `json:"storage"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Storage lists the storage of all hosts.
func (c *Client) Storage(ctx context.Context) (StorageList, error) {
	all, err := call[StorageList](ctx, c, http.MethodGet, "/storage", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// MoveDisk begins to move a stopped guest's disk to another storage.
func (c *Client) MoveDisk(ctx context.Context, name string, r MoveDiskRequest) (*DiskJobBegun, error) {
	return c.diskJob(ctx, name, "move-disk", r)
}

// StorageChange is the result of purging or giving up a storage.
type StorageChange = hostinfo.StorageChange

// MaxPurgeFiles limits PurgeStorageRequest.Files.
const MaxPurgeFiles = hostinfo.MaxListedVolumes

// PurgeStorageRequest deletes unowned volumes: POST /api/v1/members/{name}/purge-storage.
type PurgeStorageRequest struct {
	Storage string `json:"storage"`
	// Files are paths or file names. Without any, all unowned volumes of the storage are deleted.
	Files    []string `json:"files,omitempty"`
	Confirm  string   `json:"confirm,omitempty"` // the host's name
	Operator string   `json:"operator,omitempty"`
	DryRun   bool     `json:"dry_run,omitempty"`
}

// ForgetStorageRequest gives up an unavailable storage: POST /api/v1/members/{name}/forget-storage.
type ForgetStorageRequest struct {
	Storage  string `json:"storage"`
	Confirm  string `json:"confirm,omitempty"` // the host's name
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// PurgeStorage deletes the volumes on a host's storage that no guest or snapshot owns.
func (c *Client) PurgeStorage(ctx context.Context, host string, r PurgeStorageRequest) (*StorageChange, error) {
	return call[StorageChange](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/purge-storage", r)
}

// ForgetStorage makes a host stop waiting for a storage that is gone for good.
func (c *Client) ForgetStorage(ctx context.Context, host string, r ForgetStorageRequest) (*StorageChange, error) {
	return call[StorageChange](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/forget-storage", r)
}

// PurgeDeletedRequest deletes what a deleted guest has left on a host: POST /api/v1/members/{name}/purge-deleted.
type PurgeDeletedRequest struct {
	Guest    string `json:"guest"`
	Confirm  string `json:"confirm,omitempty"` // the host's name
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// PurgeDeleted deletes the disks and snapshots that deleted guests of one name have left on a host.
func (c *Client) PurgeDeleted(ctx context.Context, host string, r PurgeDeletedRequest) (*StorageChange, error) {
	return call[StorageChange](ctx, c, http.MethodPost, "/members/"+url.PathEscape(host)+"/purge-deleted", r)
}
