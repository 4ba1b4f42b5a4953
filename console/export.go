package console

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
)

// ExportDisksHeader names the guest's disks in the answer to an ExportRequest, with commas between them. One that is read-only has no name.
const ExportDisksHeader = "Pollux-Disks"

// ExportRequest asks for one moment of a protected guest's disks: POST /api/v1/guests/{name}/export, at the Unix socket of the host with its replica.
// The answer is 101, and from then on the connection speaks an internal protocol, for `pollux guest export`.
type ExportRequest struct {
	// RoomBytes is how much overwritten data is kept in memory, and TimeoutSeconds when the export ends at the latest; 0: the defaults.
	RoomBytes      int64  `json:"room_bytes,omitempty"`
	TimeoutSeconds int64  `json:"timeout_seconds,omitempty"`
	Operator       string `json:"operator,omitempty"`
	DryRun         bool   `json:"dry_run,omitempty"`
}

// Export is one under way.
type Export struct {
	Host string `json:"host"`
	ipc.Export
}

// Exported is the export of the guest's disks that is under way; nil: there is none.
func (g *Guest) Exported() *Export {
	for _, p := range g.Processes {
		if p.Status != nil && p.Status.Export != nil {
			return &Export{p.Host, *p.Status.Export}
		}
	}
	return nil
}

// Export begins one, which lasts until conn is closed. disks are the names of ExportDisksHeader.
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
		return nil, nil, answeredError(resp)
	}
	return conn, strings.Split(resp.Header.Get(ExportDisksHeader), ","), nil
}

// StopExport ends the export of a guest's disks, and tells which one that was. It does not wait.
func (c *Client) StopExport(ctx context.Context, name string, r BackupOrder) (*Export, error) {
	return call[Export](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(name)+"/export-stop", r)
}
