package web

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/api"
)

// maxInputBytes limits the keyboard and mouse input in one request.
const maxInputBytes = 16 << 10

// displayView returns the page of a guest's screen. Its script fetches the frames.
func displayView(g *console.Guest) *view {
	o := &view{Heading: "Screen of " + g.Name, Lead: g.Name + " is not running. Its screen appears here when it starts.", Body: consoleBody{Name: g.Name, Screen: true}}
	if g.Primary != "" {
		o.Lead = fmt.Sprintf("%s is running on %s. Screen updates appear once a failover can no longer roll them back.", g.Name, g.Primary)
	}
	return o
}

// streamFrames streams a guest's screen: GET /live/screen/{name}?after=NEXT.
func (w *Web) streamFrames(rw http.ResponseWriter, r *http.Request) {
	v, err := w.newPageRequest(r)
	if err == nil && !v.who.can(api.TypeOnScreen) {
		err = console.Errorf(console.CodeForbidden, "the screen requires the operator or administrator role")
	}
	if err != nil {
		e := asError(err)
		http.Error(rw, e.Message, e.Code.HTTPStatus())
		return
	}
	setStreamHeaders(rw)
	to := http.NewResponseController(rw)
	_ = to.SetReadDeadline(time.Time{}) // the browser sends nothing more
	send := func(event string, what any) bool {
		b, err := json.Marshal(what)
		if err != nil {
			return false
		}
		_ = to.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = fmt.Fprintf(rw, "event: %s\ndata: %s\n\n", event, b)
		return err == nil && to.Flush() == nil
	}
	name, after := r.PathValue("name"), r.URL.Query().Get("after")
	for begun, wait := time.Now(), 0; time.Since(begun) < w.streamLifetime; {
		var p console.ScreenPicture
		err := v.get("/guests/"+url.PathEscape(name)+"/screen?"+url.Values{"after": {after}, "wait": {fmt.Sprint(wait)}}.Encode(), &p)
		if err != nil {
			if wait = 0; !send("waits", errorSentence(asError(err), name)) || !throttle.Sleep(r.Context(), screenRetry) {
				return
			}
			continue
		}
		if after, wait = p.Next, screenWait; !send("picture", p) || r.Context().Err() != nil {
			return
		}
	}
	send("again", after)
}

// input forwards keyboard and mouse events from the screen page to the guest.
func (w *Web) input(rw http.ResponseWriter, r *http.Request) {
	var q console.ScreenRequest
	err := json.NewDecoder(http.MaxBytesReader(rw, r.Body, maxInputBytes)).Decode(&q.ScreenInput)
	if err == nil || errors.Is(err, io.EOF) {
		err = w.run(r, api.TypeOnScreen.Request(r.PathValue("name"), q), nil)
	} else {
		err = console.Errorf(console.CodeInvalid, "invalid input: %v", err)
	}
	writeInputResult(rw, r, err)
}
