package web

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/supportbundle"
)

func viewSupport(v *pageRequest) (*view, error) {
	var st status
	if err := v.get("/status", &st); err != nil {
		return nil, err
	}
	return &view{Heading: "Support bundle", Lead: "Status, logs, hardware and the state of guest processes, in one archive for a bug report. Nothing is uploaded.", Body: st}, nil
}

// supportBundle sends what `pollux support-bundle` writes.
func (w *Web) supportBundle(rw http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(rw, r.Body, maxForm)
	name := supportbundle.Name()
	out := &lazyWriter{to: rw, begin: func() {
		rw.Header().Set("Content-Type", "application/gzip")
		rw.Header().Set("Content-Disposition", "attachment; filename="+name+".tar.gz")
	}}
	err := w.writeBundle(out, r, name)
	if err != nil && out.begun {
		panic(http.ErrAbortHandler) // the browser notices that the file is not complete
	}
	if err != nil {
		w.fail(rw, r, err)
	}
}

func (w *Web) writeBundle(out io.Writer, r *http.Request, name string) error {
	v, err := w.newPageRequest(r)
	if err != nil {
		return err
	}
	if !v.who.can(api.CollectGuestData) { // the API would refuse each member's part too
		return console.Errorf(console.CodeForbidden, "Only administrators can download a support bundle.")
	}
	if err := r.ParseForm(); err != nil {
		return console.Errorf(console.CodeInvalid, "Invalid form data (%v).", err)
	}
	var st status
	if err := v.get("/status", &st); err != nil {
		return err
	}
	_, err = supportbundle.Write(r.Context(), out, name, supportbundle.Options{
		Client: console.NewTransportClient(userTransport{w.api, r}), Version: st.Version, AsViewer: api.AsViewer,
		Members: r.PostForm["member"], GuestData: r.PostForm["guest-data"],
	})
	if errors.Is(err, supportbundle.ErrNoGuest) || errors.Is(err, supportbundle.ErrNoMember) {
		return console.Errorf(console.CodeInvalid, "%v", err)
	}
	return err
}

// userTransport serves a client's requests in-process, as the user of a page. Their contexts must derive from the
// page's.
type userTransport struct {
	api  API
	page *http.Request
}

// RoundTrip returns at the request's deadline, even if the handler waits for a disk that hangs.
func (t userTransport) RoundTrip(q *http.Request) (*http.Response, error) {
	var body any
	if q.Body != nil {
		defer q.Body.Close()
		if err := json.NewDecoder(q.Body).Decode(&body); err != nil {
			return nil, err
		}
	}
	var answer bytes.Buffer
	done := make(chan error, 1)
	go func() {
		defer func() {
			if p := recover(); p != nil { // handlers abort a response this way
				done <- fmt.Errorf("the response was aborted: %v", p)
			}
		}()
		done <- t.api.Ask(t.page.WithContext(q.Context()), q.Method, q.URL.RequestURI(), body, &answer)
	}()
	select {
	case <-q.Context().Done():
		return nil, q.Context().Err()
	case err := <-done:
		response := &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(&answer)}
		if err != nil {
			answer.Reset()
			response.StatusCode, err = http.StatusInternalServerError, json.NewEncoder(&answer).Encode(asError(err))
		}
		return response, err
	}
}
