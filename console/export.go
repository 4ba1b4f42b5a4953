package console

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// ExportDisksHeader lists the guest's disks, comma-separated, in the response to an ExportRequest. A read-only disk has
// an empty name.
const ExportDisksHeader = "Pollux-Disks"

// ExportRequest asks for a point-in-time view of a protected guest's disks: POST /api/v1/guests/{name}/export, on the
// Unix socket of the replica's host. The response is 101, after which the connection speaks the internal protocol of
// `pollux guest export`.
type ExportRequest struct {
	// RoomBytes limits the overwritten data kept in memory, and TimeoutSeconds the duration of the export. 0 selects
	// the default.
	RoomBytes      int64  `json:"room_bytes,omitempty"`
	TimeoutSeconds int64  `json:"timeout_seconds,omitempty"`
	Operator       string `json:"operator,omitempty"`
	DryRun         bool   `json:"dry_run,omitempty"`
}

// Export is an export in progress.
type Export struct {
	Host string `json:"host"`
	ipc.Export
}

// Exported returns the running export of the guest's disks, or nil.
func (g *Guest) Exported() *Export {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Export != nil {
			return &Export{p.Host, *p.Status.Export}
		}
	}
	return nil
}

// Export starts an export, which lasts until conn is closed. disks are the names from ExportDisksHeader.
func (c *Client) Export(ctx context.Context, name string, r ExportRequest) (conn io.ReadWriteCloser, disks []string, err error) {
	resp, err := c.do(ctx, http.MethodPost, "/guests/"+url.PathEscape(name)+"/export", r)
	if err != nil {
		return nil, nil, err
	}
	if r.DryRun && resp.StatusCode == http.StatusOK {
		return nil, nil, resp.Body.Close()
	}
	conn, switched := resp.Body.(io.ReadWriteCloser)
	if resp.StatusCode != http.StatusSwitchingProtocols || !switched {
		defer resp.Body.Close()
		return nil, nil, responseError(resp)
	}
	return conn, strings.Split(resp.Header.Get(ExportDisksHeader), ","), nil
}

// StopExport stops the export of a guest's disks and returns it. It does not wait.
func (c *Client) StopExport(ctx context.Context, name string, r BackupOrder) (*Export, error) {
	return call[Export](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/export-stop", r)
}
