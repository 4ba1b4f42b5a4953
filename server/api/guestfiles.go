package api

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

var ListFiles = declare(Declaration{
	Name: "list-files", Route: "POST /api/v1/guests/{name}/list-files", Summary: "List a folder in a restore point",
	Roles: admins, Level: 5, anyGuest: true,
	Audit: logged("list", "listed", "files of {guest}[ in restore point {point}][: {guest_path}]", opinfo.Data),
}, func(c *call, q *console.ListFilesRequest, out *console.FileListing) (action, error) {
	out.Files = []hostinfo.GuestFile{}
	return c.openFiles(exports.FileRequest{Point: q.Point, Path: cmp.Or(q.Path, "/"), After: q.After, Format: exports.List}, func(body io.ReadCloser) error {
		defer body.Close()
		listing, err := io.ReadAll(io.LimitReader(body, 32<<20))
		return cmp.Or(err, json.Unmarshal(listing, out))
	})
})

var ReadFiles = declare(Declaration{
	Name: "read-files", Route: "POST /api/v1/guests/{name}/read-files", Summary: "Download a file or folder from a restore point",
	Roles: admins, Level: 5, anyGuest: true, stream: &openapi.Body{Media: octets},
	Audit: logged("copy", "began to copy", "files of {guest}[ from restore point {point}][: {guest_path}]", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.ReadFilesRequest, _ *struct{}) (action, error) {
	return c.openFiles(exports.FileRequest{Point: q.Point, Path: q.Path, Format: cmp.Or(exports.Format(q.Format), exports.Raw)}, func(body io.ReadCloser) error {
		c.response = page(func(w http.ResponseWriter, r *http.Request) {
			defer body.Close()
			w.Header().Set("Content-Type", octets)
			if _, err := io.Copy(deadlineWriter{w, r}, body); err != nil {
				_ = http.NewResponseController(w).Flush()
				panic(http.ErrAbortHandler) // the caller notices that it is not complete
			}
		})
		return nil
	})
})

func (c *call) openFiles(q exports.FileRequest, use func(io.ReadCloser) error) (action, error) {
	q.Guest, q.Operator = c.name, c.operator
	point, err := c.Points.Find(q.Guest, q.Point)
	return func() error {
		body, err := c.Points.OpenFiles(c.ctx, point, q)
		if err != nil {
			return err
		}
		return use(body)
	}, cmp.Or(invalid(q.Check()), err)
}

var ExportPoint = declare(Declaration{
	Name: "export-point", Route: "POST /api/v1/guests/{name}/export-point", Summary: "Export a restore point, at the Unix socket of its host",
	Roles: admins, anyGuest: true, stream: &openapi.Body{Media: octets},
	Audit: logged("export", "began to export", "a restore point[ {point}] of {guest}", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.ExportPointRequest, _ *struct{}) (action, error) {
	if isRemote(c.r) {
		return nil, console.Errorf(console.CodeRefused, "a restore point is exported only on a host that has it: run this command there, as root")
	}
	source, err := c.Points.Local(c.name, q.Point)
	return func() error {
		c.response = page(func(w http.ResponseWriter, r *http.Request) {
			defer c.Catalog.Use(source.Point.Directory)()
			w.Header().Set("Content-Type", octets)
			if json.NewEncoder(w).Encode(source) == nil && http.NewResponseController(w).Flush() == nil {
				<-r.Context().Done()
			}
		})
		return c.record(c.name, map[string]any{"point": q.Point})
	}, err
})
