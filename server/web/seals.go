package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// viewSeals shows whether any member has rewritten its logs, or could do so unnoticed.
func viewSeals(v *pageRequest) (*view, error) {
	var page struct {
		console.Seals
		Open []string // members with unaccepted findings
	}
	if err := v.get("/seals", &page.Seals); err != nil {
		return nil, err
	}
	for _, f := range page.Findings {
		if !f.Accepted && !slices.Contains(page.Open, f.Member) {
			page.Open = append(page.Open, f.Member)
		}
	}
	o := &view{Heading: "The logs are sealed", Lead: "Each member stores and cosigns a copy of the other members' logs. These are the logs on " + page.Member + ".", Tone: toneOK, Body: page}
	switch {
	case len(page.Open) > 0:
		o.Heading, o.Tone = "A member's log contradicts what it signed earlier", toneWarning
	case !slices.ContainsFunc(page.Logs, func(l console.SealedLog) bool { return l.Current && l.Member == page.Member && l.Cosigned > 0 }):
		o.Heading, o.Tone = "No other member has cosigned the logs of "+page.Member, toneWarning
	}
	return o, nil
}

func acceptLog(v *pageRequest, q url.Values) (string, *view, error) {
	return "/seals", nil, v.run(api.AcceptLog.Request("", console.AcceptRequest{Name: q.Get("member"), Reason: strings.TrimSpace(q.Get("reason"))}), nil)
}

// archive sends an archive of all sealed logs.
func (w *Web) archive(rw http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(rw, r.Body, maxForm)
	out := &lazyWriter{to: rw, begin: func() {
		rw.Header().Set("Content-Type", "application/x-tar")
		rw.Header().Set("Content-Disposition", "attachment; filename=pollux-archive.tar")
	}}
	err := w.run(r, api.ArchiveLogs.Request("", console.ArchiveRequest{For: strings.TrimSpace(r.PostFormValue("for"))}), out)
	if err != nil && out.begun {
		panic(http.ErrAbortHandler) // the browser notices that the file is not complete
	}
	if again := archiveForm.again(r, err); again != nil {
		w.show(rw, r, page{name: again.form, fixed: true}, again)
	} else if err != nil {
		w.fail(rw, r, err)
	}
}
