package console

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/pollux-ha/pollux/cluster/images"
)

// Image is an image of the library, with its copies and the guests that use it.
type Image = images.Status

// UploadImageRequest describes a file for the library. It travels in the URL, because the body is the file.
type UploadImageRequest struct {
	Name      string
	SizeBytes int64
	SHA256    string // the expected checksum; optional
	Operator  string
	DryRun    bool
}

// DeleteImageRequest deletes an image that no guest uses.
type DeleteImageRequest struct {
	Confirm  string `json:"confirm"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Images lists the library by name.
func (c *Client) Images(ctx context.Context) ([]Image, error) {
	all, err := call[[]Image](ctx, c, http.MethodGet, "/images", nil)
	if err != nil {
		return nil, err
	}
	return *all, nil
}

// UploadImage streams a file to the host that the client is connected to. A dry run reads and sends only the start of the file,
// which may then be nil.
func (c *Client) UploadImage(ctx context.Context, r UploadImageRequest, file io.Reader) (*Image, error) {
	query := url.Values{"size_bytes": {fmt.Sprint(r.SizeBytes)}, "sha256": {r.SHA256}, "operator": {r.Operator}, "dry_run": {strconv.FormatBool(r.DryRun)}}
	if file == nil {
		file = http.NoBody
	} else if r.DryRun {
		file = io.LimitReader(file, images.HeadBytes)
	}
	return call[Image](ctx, c, http.MethodPut, "/images/"+url.PathEscape(r.Name)+"?"+query.Encode(), octetStream{file})
}

// octetStream is a request body that is sent as it is.
type octetStream struct{ io.Reader }

// DeleteImage deletes an image from the library and from all hosts.
func (c *Client) DeleteImage(ctx context.Context, name string, r DeleteImageRequest) (*Image, error) {
	return call[Image](ctx, c, http.MethodDelete, "/images/"+url.PathEscape(name), r)
}

// ImportImageRequest creates a guest from an OVA or a disk image. The host that has the image takes the request, and first runs the guest.
// A dry run with Describe and without a Guest only describes the source VM, with all its NICs.
type ImportImageRequest struct {
	Guest   string `json:"guest"`
	Replica string `json:"replica,omitempty"` // empty: the guest is never protected
	images.ImportOptions
	Describe bool   `json:"describe,omitempty"`
	Start    bool   `json:"start,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// ImageImport describes the guest that an import creates.
type ImageImport struct {
	images.ImportPlan
	Warnings []string `json:"warnings,omitempty"`
}

// ImportImage begins an import, which continues as a task.
func (c *Client) ImportImage(ctx context.Context, name string, r ImportImageRequest) (*ImageImport, error) {
	return call[ImageImport](ctx, c, http.MethodPost, "/images/"+url.PathEscape(name)+"/import", r)
}
