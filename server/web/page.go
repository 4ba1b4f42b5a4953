package web

import (
	"bytes"
	"cmp"
	"context"
	"embed"
	"html/template"
	"net/http"

	"github.com/pollux-ha/pollux/console"
)

//go:embed templates
var templates embed.FS

// page is a GET route of the console.
type page struct {
	path  string // an http.ServeMux pattern
	name  string // of its template
	fixed bool   // it has no live updates
	build func(*pageRequest) (*view, error)
	// about selects the alarms that colour its heading. They are named there, unless the page listsAlarms itself.
	about       subject
	listsAlarms bool
}

// view is what a page shows.
type view struct {
	Heading    string // the page's main message, and its title
	Lead       string // the sentences below the heading
	Tone       tone
	Zone       string // the time zone of all its times; "": the reader's
	Body       any
	Who        caller
	Going      runningTasks
	Alarms     []notice
	MoreAlarms int
	Tabs       []tabLink
	status     int // 0: 200
	// form is the template for a form that is shown again with errors. If empty, the route's own is used.
	form string
}

// pageRequest is an authenticated request for a page.
type pageRequest struct {
	*http.Request
	web *Web
	who caller
	// header is the response header of a form submission.
	header http.Header
}

// get makes an uncached GET request to the API.
func (v *pageRequest) get(path string, into any) error {
	return v.web.api.Ask(v.Request, http.MethodGet, "/api/v1"+path, nil, into)
}

// require refuses a form to users who may not run its operation.
func (v *pageRequest) require(p permission) error {
	if v.who.can(p) {
		return nil
	}
	return console.Errorf(console.CodeForbidden, "Your role is %s. This requires the administrator role.", v.who.Role)
}

func (w *Web) newPageRequest(r *http.Request) (*pageRequest, error) {
	v := &pageRequest{Request: r, web: w}
	return v, v.get("/session", &v.who)
}

// rendered is a page's title and main HTML.
type rendered struct {
	title, main string
	status      int
	ownZone     bool // it names its time zone itself
}

type renderedKey struct{}

// render renders the part of a page that live updates replace.
func render(name string, v *view) (*rendered, error) {
	var b bytes.Buffer
	if err := pageTemplates()[name].ExecuteTemplate(&b, "main", v); err != nil {
		return nil, err
	}
	return &rendered{title: v.Heading, main: b.String(), status: cmp.Or(v.status, http.StatusOK), ownZone: v.Zone != ""}, nil
}

// show writes a page. given is its view, or nil to build it.
func (w *Web) show(rw http.ResponseWriter, r *http.Request, p page, given *view) {
	v, err := w.newPageRequest(r)
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	if given == nil {
		if given, err = p.build(v); err != nil {
			w.fail(rw, r, err)
			return
		}
	}
	given.Who = v.who
	v.judge(given, p)
	if !p.fixed && p.name != "tasks" && p.name != "wall" {
		given.Going = v.runningTasks()
	}
	made, err := render(p.name, given)
	if err != nil {
		w.fail(rw, r, err)
		return
	}
	w.send(rw, v, p, made)
}

// frame is the layout around a page.
type frame struct {
	Title, Host, Path string
	Sections, Pages   []tabLink
	Main              template.HTML
	Digest            string
	Asked             string // the search query
	Who               caller
	Live, Bare        bool
	OwnZone           bool
	Members           []Member
}

func (w *Web) send(rw http.ResponseWriter, v *pageRequest, p page, made *rendered) {
	if out, live := v.Context().Value(renderedKey{}).(*rendered); live {
		*out = *made
		return
	}
	st, _ := v.status() // optional
	f := frame{
		Title: made.title, Host: st.Host, Path: v.URL.RequestURI(), Main: template.HTML(made.main), Digest: digest(made.main),
		Who: v.who, Live: !p.fixed, Bare: p.name == "wall", OwnZone: made.ownZone, Members: w.members(),
	}
	if !v.who.NeedsCodes { // every link would lead back here
		f.Sections, f.Pages = navigation(v.URL.Path, v.who)
	}
	if p.name == "search" {
		f.Asked = v.URL.Query().Get("q")
	}
	var b bytes.Buffer
	if err := pageTemplates()[p.name].ExecuteTemplate(&b, "frame", f); err != nil {
		http.Error(rw, err.Error(), http.StatusInternalServerError)
		return
	}
	rw.Header().Set("Content-Type", "text/html; charset=utf-8")
	rw.WriteHeader(made.status)
	_, _ = rw.Write(b.Bytes())
}

// fail shows an error page, inside the frame if possible.
func (w *Web) fail(rw http.ResponseWriter, r *http.Request, err error) {
	e := asError(err)
	status := e.Code.HTTPStatus()
	v := &view{Heading: "The request failed", Lead: e.Message, Tone: toneCritical}
	switch e.Code {
	case codeNoPage:
		v.Heading, v.Lead, v.Tone, status = "Page not found", "The address is wrong, or the object no longer exists.", toneWarning, http.StatusNotFound
	case console.CodeNoSuchGuest:
		v.Heading, v.Tone = "Guest not found", toneWarning
	case console.CodeForbidden:
		v.Heading, v.Tone = "Permission denied", toneWarning
	}
	v.status = status
	visit := &pageRequest{Request: r, web: w}
	_ = visit.get("/session", &visit.who)
	made, err := render("error", v)
	if err != nil {
		http.Error(rw, e.Message, status)
		return
	}
	w.send(rw, visit, page{name: "error", fixed: true}, made)
}

// renderInternal renders another page for the caller of r, and returns it instead of sending it.
func (w *Web) renderInternal(r *http.Request, path string) (*rendered, error) {
	made := &rendered{}
	q, err := http.NewRequestWithContext(context.WithValue(r.Context(), renderedKey{}, made), http.MethodGet, path, nil)
	if err != nil {
		return nil, err
	}
	w.mux.ServeHTTP(discardWriter{}, q)
	return made, nil
}

// discardWriter is a ResponseWriter that discards everything.
type discardWriter struct{}

func (discardWriter) Header() http.Header         { return http.Header{} }
func (discardWriter) Write(b []byte) (int, error) { return len(b), nil }
func (discardWriter) WriteHeader(int)             {}
