package console

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// FileListing is one page of a folder in a restore point.
type FileListing = hostinfo.FileListing

// ListFilesRequest is the body of POST /api/v1/guests/{name}/list-files.
type ListFilesRequest struct {
	Point    string `json:"point"`
	Path     string `json:"path,omitempty"`  // begins with a file system; "/" lists them
	After    string `json:"after,omitempty"` // FileListing.Next
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ReadFilesRequest is the body of POST /api/v1/guests/{name}/read-files.
type ReadFilesRequest struct {
	Point    string `json:"point"`
	Path     string `json:"path"`
	Format   string `json:"format,omitempty"` // raw (the default; not for folders), tar or zip
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ExportPointRequest is the body of POST /api/v1/guests/{name}/export-point, at the Unix socket of a host that has the point.
type ExportPointRequest struct {
	Point    string `json:"point"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ListFiles lists a folder of a restore point.
func (c *Client) ListFiles(ctx context.Context, guest string, r ListFilesRequest) (*FileListing, error) {
	return call[FileListing](ctx, c, http.MethodPost, "/guests/"+url.PathEscape(guest)+"/list-files", r)
}

// ReadFiles downloads a file or folder of a restore point. It is complete only if reading ends with io.EOF.
func (c *Client) ReadFiles(ctx context.Context, guest string, r ReadFilesRequest) (io.ReadCloser, error) {
	return c.stream(ctx, "/guests/"+url.PathEscape(guest)+"/read-files", r)
}

// ExportPoint keeps a restore point from being deleted until the result is closed. Its content is internal to `pollux guest export`.
func (c *Client) ExportPoint(ctx context.Context, guest string, r ExportPointRequest) (io.ReadCloser, error) {
	return c.stream(ctx, "/guests/"+url.PathEscape(guest)+"/export-point", r)
}
