package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

// uploadIdleTime ends an upload that has stalled. One that makes progress has no time limit.
const uploadIdleTime = time.Minute

func (s *Server) images(r *http.Request) (any, error) {
	return s.d.Guests().Library.List(r.Context()), nil
}

var UploadImage = declare(Declaration{
	Name: "upload-image", Route: "PUT /api/v1/images/{name}", Summary: "Upload an image to the library, at a host",
	Roles: admins, Level: 4, Task: tasks.Upload,
	Audit: logged("upload", "uploaded", "the image[ {name}][ with SHA-256 {sha256}]", 0),
	upload: &upload{parse: parseUpload, query: []openapi.Parameter{
		query[int64]("size_bytes", "size of the file; default: Content-Length"), query[string]("sha256", "expected checksum"),
		query[bool]("dry_run", "only validate; the body is empty or the file's first 64 KiB"), query[string]("operator", "actor for the event log, at the Unix socket"),
	}},
}, func(c *call, q *console.UploadImageRequest, out *console.Image) (action, error) {
	image, err := images.New(q.Name, q.SizeBytes, q.SHA256)
	if err != nil {
		return nil, invalid(err)
	}
	image.UploadedBy = operations.Name(q.Operator)
	*out = console.Image{Image: image, Guests: []string{}}
	if err := c.Library.CheckUpload(c.ctx, image); err != nil {
		return nil, err
	}
	body := &exactReader{c.r.Body, image.SizeBytes}
	head := make([]byte, min(image.SizeBytes, images.HeadBytes))
	if n, err := io.ReadFull(body, head); n == 0 && q.DryRun {
		return nil, nil
	} else if err != nil {
		return nil, invalid(fmt.Errorf("the transfer was interrupted after %d of %d bytes: %w", n, image.SizeBytes, err))
	}
	return func() (err error) {
		ctx, cancel := context.WithCancelCause(c.ctx)
		defer cancel(nil)
		task := c.d.Operators().Start(c.ctx, tasks.Upload.Task(c.what, "", image.Name))
		attemptOf(c.r).hasTask = true
		task.Cancellable(cancel, c.op.Roles...)
		defer func() { task.End(err) }()
		detail := fmt.Sprintf("receiving %s from %s", textfmt.Size(uint64(image.SizeBytes)), strings.TrimPrefix(image.UploadedBy, userPrefix))
		rest := readerFunc(func(p []byte) (int, error) {
			task.Progress(image.SizeBytes-body.left, image.SizeBytes, detail)
			if ctx.Err() != nil {
				return 0, context.Cause(ctx)
			}
			return body.Read(p)
		})
		out.Image, err = c.Library.Upload(ctx, image, head, rest, func(i images.Image) error {
			task.Commit("the file has arrived; delete the image instead")
			if err := task.Err(); err != nil {
				return context.Cause(ctx)
			}
			return c.record("", map[string]any{"name": i.Name, "size_bytes": i.SizeBytes, "sha256": i.SHA256})
		})
		return err
	}, invalid(image.CheckHead(head))
})

var DeleteImage = declare(Declaration{
	Name: "delete-image", Route: "DELETE /api/v1/images/{name}", Summary: "Delete an image that no guest uses",
	Roles: admins, Level: 4, Confirm: "deleting an image",
	Audit: logged("delete", "deleted", "the image[ {name}]", opinfo.Exception),
}, func(c *call, _ *console.DeleteImageRequest, out *console.Image) (action, error) {
	image, err := c.Library.CheckDelete(c.name)
	*out = console.Image{Image: image, Guests: []string{}}
	return func() error {
		if err := c.record("", map[string]any{"name": image.Name, "sha256": image.SHA256}); err != nil {
			return err
		}
		return c.Library.Delete(c.ctx, c.name)
	}, err
})

// upload describes an operation whose body is a file, and whose request is in the URL.
type upload struct {
	query []openapi.Parameter
	parse func(r *http.Request, request any) error
}

func parseUpload(r *http.Request, request any) (err error) {
	values, q := r.URL.Query(), request.(*console.UploadImageRequest)
	for key := range values {
		if key != "size_bytes" && key != "sha256" && key != "dry_run" && key != "operator" { // a mistyped dry_run must not upload
			return fmt.Errorf("unknown parameter %.40q", key)
		}
	}
	q.Name, q.SHA256, q.Operator = r.PathValue("name"), values.Get("sha256"), values.Get("operator")
	if q.DryRun, err = strconv.ParseBool(cmp.Or(values.Get("dry_run"), "false")); err != nil {
		return errors.New("dry_run must be true or false")
	}
	if q.SizeBytes, err = strconv.ParseInt(cmp.Or(values.Get("size_bytes"), fmt.Sprint(r.ContentLength)), 10, 64); err != nil {
		return errors.New("size_bytes must be a number")
	}
	return nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// exactReader fails at the announced size if the body is longer, so that no file is stored truncated.
type exactReader struct {
	body io.Reader
	left int64
}

func (e *exactReader) Read(p []byte) (int, error) {
	n, err := e.body.Read(p[:min(int64(len(p)), e.left)])
	if e.left -= int64(n); e.left == 0 && err == nil {
		if more, _ := io.CopyN(io.Discard, e.body, 1); more > 0 {
			return 0, errors.New("the file is larger than announced")
		}
	}
	return n, err
}

// limitBody limits a request's size. An upload has the limit of its kind of image instead.
func limitBody(w http.ResponseWriter, r *http.Request, e endpoint) {
	if e.operation != nil && e.operation.upload != nil {
		r.Body = uploadBody{r.Body, http.NewResponseController(w)}
	} else {
		r.Body = http.MaxBytesReader(w, r.Body, maxRequestBytes)
	}
}

// uploadBody replaces the server's time limit for a whole request with one for each read.
type uploadBody struct {
	io.ReadCloser
	conn *http.ResponseController
}

func (b uploadBody) Read(p []byte) (int, error) {
	_ = b.conn.SetReadDeadline(time.Now().Add(uploadIdleTime)) // a request inside this process has none
	n, err := b.ReadCloser.Read(p)
	if err == io.EOF {
		_ = b.conn.SetReadDeadline(time.Time{}) // it would cancel the request while the file is synced
	}
	return n, err
}
