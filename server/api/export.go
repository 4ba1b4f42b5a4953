package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/guests/dispatch"
	"github.com/pollux-ha/pollux/cluster/operations/conflicts"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api/openapi"
)

var StartExport = declare(Declaration{
	Name: "export", Route: "POST /api/v1/guests/{name}/export", Summary: "Export a guest's disks, at the Unix socket of its replica's host",
	Roles: admins, Overlap: conflicts.Export, Task: tasks.Export, stream: &openapi.Body{}, anyGuest: true,
	Audit: logged("export", "began to export", "the disks of {guest}", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.ExportRequest, _ *struct{}) (action, error) {
	if isRemote(c.r) {
		return nil, console.Errorf(console.CodeRefused, "disks are exported only to the host that has the guest's replica: run this command there, as root")
	}
	limits, err := exports.Limits(q.RoomBytes, q.TimeoutSeconds)
	if err != nil {
		return nil, invalid(err)
	}
	c.conflict.Host = c.d.Name()
	if err := c.checkOverlap(); err != nil {
		return nil, err
	}
	return func() error {
		x, err := c.Exports.Begin(c.ctx, c.name, limits, q.Operator)
		c.response = c.serveExport(x)
		return err
	}, c.Exports.Check(c.name, limits)
})

// serveExport hands the connection over to an export.
func (s *Server) serveExport(x *exports.Export) page {
	return func(w http.ResponseWriter, r *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			x.Close()
			return
		}
		_ = conn.SetDeadline(time.Time{}) // Carry detects a reader that has gone
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: pollux-export\r\n%s: %s\r\n\r\n", console.ExportDisksHeader, strings.Join(x.Disks, ","))
		ctx, cancel := context.WithCancel(context.WithoutCancel(r.Context()))
		defer cancel()
		go func() { // closing the server does not close a hijacked connection
			select {
			case <-s.ended:
				cancel()
			case <-ctx.Done():
			}
		}()
		x.Relay(ctx, conn)
	}
}

var StopExport = declare(Declaration{
	Name: "export-stop", Route: "POST /api/v1/guests/{name}/export-stop", Summary: "Cancel an export",
	Roles: staff,
	Audit: logged("stop", "stopped", "the export of {guest}", opinfo.Forwarded|opinfo.Urgent),
}, func(c *call, _ *console.BackupOrder, x *console.Export) (action, error) {
	g, err := c.fetchGuest(c.ctx, c.name)
	if err != nil {
		return nil, err
	}
	if g.Exported() == nil {
		return nil, console.Errorf(console.CodeRefused, "no export of the guest's disks is in progress")
	}
	*x = *g.Exported()
	return c.forward(x.Host, dispatch.Request{}), nil
})

// export adds the metric of a guest's running export.
func (e *exposition) export(guest string, x *console.Export) {
	if x != nil && x.RoomBytes > 0 {
		e.gauge("pollux_guest_export_room_used_ratio", float64(min(x.KeptBytes, x.RoomBytes))/float64(x.RoomBytes), guest)
	}
}
