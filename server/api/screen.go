package api

import (
	"net/http"
	"strconv"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/display"
)

func (s *Server) screen(r *http.Request) (any, error) {
	wait := 0.0
	if t := r.URL.Query().Get("wait"); t != "" {
		var err error
		if wait, err = strconv.ParseFloat(t, 64); err != nil || !(wait >= 0 && wait <= display.MaxWait.Seconds()) {
			return nil, console.Errorf(console.CodeInvalid, "wait %q: between 0 and %.0f seconds", t, display.MaxWait.Seconds())
		}
	}
	return s.readScreen(r, r.URL.Query().Get("after"), seconds(wait))
}

func (s *Server) readScreen(r *http.Request, after string, wait time.Duration) (*console.ScreenPicture, error) {
	var operator string
	if err := setOperator(r, &operator); err != nil {
		return nil, err
	}
	p, err := s.d.Guests().Consoles.ReadScreen(r.Context(), r.PathValue("name"), after, wait, operator)
	if err == nil {
		s.auditor.recordRead(r, audit.GuestViewed, r.PathValue("name"), map[string]any{"what": "screen"})
	}
	return p, err
}

func (s *Server) screenshot(r *http.Request) (any, error) {
	p, err := s.readScreen(r, "", 0)
	if err != nil {
		return nil, err
	}
	if len(p.Parts) != 1 {
		return nil, console.Errorf(console.CodeFailed, "the guest's process has sent its screen in %d parts", len(p.Parts))
	}
	return page(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "image/png")
		w.Header().Set("X-Content-Type-Options", "nosniff") // it comes from a guest's process
		w.Header().Set("Cache-Control", "no-store")
		_, _ = deadlineWriter{w, r}.Write(p.Parts[0].PNG)
	}), nil
}

var TypeOnScreen = declare(Declaration{
	Name: "type on the screen", Route: "POST /api/v1/guests/{name}/screen", Summary: "Send keyboard and mouse input to a guest",
	Roles: staff, Quiet: true,
	Audit: logged("use", "used", "the keyboard or the mouse of {guest}", opinfo.Data|opinfo.Exception),
}, func(c *call, q *console.ScreenRequest, _ *struct{}) (action, error) {
	if err := invalid(q.Check()); err != nil {
		return nil, err
	}
	if _, err := c.Consoles.CheckScreen(c.name); err != nil || len(q.Events) == 0 {
		return nil, err
	}
	return func() error { return c.Consoles.Give(c.ctx, c.name, q.ScreenInput, q.Operator) }, nil
})
