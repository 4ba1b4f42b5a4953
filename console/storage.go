package console

import (
	"context"
	"net/http"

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
