package api

import (
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/guests/consoles"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
)

// defaultConsoleBytes is how much output is returned by default. The limit is ipc.MaxConsoleBytes.
const defaultConsoleBytes = 32 << 10

func (s *Server) guestConsole(r *http.Request) (any, error) {
	var operator string
	if err := setOperator(r, &operator); err != nil {
		return nil, err
	}
	n := defaultConsoleBytes
	if t := r.URL.Query().Get("bytes"); t != "" {
		var err error
		if n, err = strconv.Atoi(t); err != nil || n < 1 || n > ipc.MaxConsoleBytes {
			return nil, console.Errorf(console.CodeInvalid, "bytes %q: between 1 and %d", t, ipc.MaxConsoleBytes)
		}
	}
	wait := 0.0
	if t := r.URL.Query().Get("wait"); t != "" {
		var err error
		if wait, err = strconv.ParseFloat(t, 64); err != nil || !(wait >= 0 && wait <= consoles.MaxWait.Seconds()) {
			return nil, console.Errorf(console.CodeInvalid, "wait %q: between 0 and %.0f seconds", t, consoles.MaxWait.Seconds())
		}
	}
	timeout := time.Duration(wait * float64(time.Second))
	ctx, cancel := context.WithTimeout(r.Context(), timeout+5*reportTimeout)
	defer cancel()
	text, err := s.d.Guests().Consoles.Read(ctx, r.PathValue("name"), n, r.URL.Query().Get("after"), timeout, operator)
	if err == nil {
		s.auditor.recordRead(r, audit.GuestViewed, r.PathValue("name"), map[string]any{"what": "console"})
	}
	return console.GuestConsole(text), err
}

var TypeOnConsole = declare(Declaration{
	Name: "type on the console", Route: "POST /api/v1/guests/{name}/console", Summary: "Send input to a guest's serial console",
	Roles: staff, Quiet: true,
	Audit: logged("type", "typed", "on the console of {guest}", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.TypeRequest, _ *struct{}) (action, error) {
	if _, err := c.Consoles.CheckType(c.name, []byte(q.Text)); err != nil || q.Text == "" {
		return nil, err
	}
	return func() error { return c.Consoles.Type(c.ctx, c.name, []byte(q.Text), q.Operator) }, nil
})
