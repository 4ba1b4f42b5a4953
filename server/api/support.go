package api

import (
	"net/http"
	"reflect"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/host/support"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

func (s *Server) support(r *http.Request) (any, error) {
	name := r.PathValue("name")
	if _, known := s.d.Node().Member(name); !known && name != s.d.Name() { // a member that is still joining knows no members
		return nil, errdefs.NoMember(name)
	}
	return s.d.Support(r.Context(), name)
}

// AsViewer returns a copy of a response without the texts that only operators may see.
func AsViewer(answer any) any { return redact(reflect.ValueOf(answer)).Interface() }

var CollectGuestData = declare(Declaration{
	Name: support.GuestDataCall, Route: "POST /api/v1/guests/{name}/support", Summary: "Collect guest data for a support bundle",
	Roles: admins,
	Audit: logged("collect", "collected", "the screen, serial output and registers of {guest}", opinfo.Exception|opinfo.Data),
}, func(c *call, _ *console.GuestDataRequest, out *console.Support) (action, error) {
	out.Files = []hostinfo.SupportFile{}
	return func() error {
		if err := c.record(c.name, nil); err != nil {
			return err
		}
		*out = c.d.SupportGuestData(c.ctx, c.before, c.operator)
		return nil
	}, nil
})
