package web

import (
	"mime"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/server/api"
)

// downloadStall is the write timeout of a download.
const downloadStall = 5 * time.Minute

type filesBody struct {
	console.FileListing
	Page, Path string
	Parents    []folderLink
}

type folderLink struct{ Name, Path string }

// Child is the path of an entry of the folder.
func (b filesBody) Child(name string) string { return path.Join(b.Path, name) }

func viewFiles(v *pageRequest) (*view, error) {
	name, id, q := v.PathValue("name"), v.PathValue("point"), v.URL.Query()
	b := filesBody{Page: "/guests/" + url.PathEscape(name) + "/files/" + url.PathEscape(id), Path: path.Clean("/" + q.Get("path"))}
	if err := v.run(api.ListFiles.Request(name, console.ListFilesRequest{Point: id, Path: b.Path, After: q.Get("after")}), &b.FileListing); err != nil {
		return nil, err
	}
	b.Parents = []folderLink{{"File systems", "/"}}
	for part := range strings.FieldsFuncSeq(b.Path, func(r rune) bool { return r == '/' }) {
		b.Parents = append(b.Parents, folderLink{part, path.Join(b.Parents[len(b.Parents)-1].Path, part)})
	}
	o := &view{Heading: "Files of " + name, Lead: "Every listing and download is recorded in the event log.", Body: b}
	points, _ := v.restorePoints(name) // only for the heading
	for _, p := range points {
		if p.ID == id {
			o.Heading += " as of " + restorepoint.FormatTime(p.Time)
		}
	}
	if v.get("/guests/"+url.PathEscape(name), nil) == nil {
		o.Tabs = backupsTab.links(name)
	}
	return o, nil
}

// downloadFiles sends a file, or a folder as a zip archive. It is always an attachment, so that no guest's HTML runs in
// the console.
func (w *Web) downloadFiles(rw http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(rw, r.Body, maxForm)
	q := console.ReadFilesRequest{Point: r.PathValue("point"), Path: r.PostFormValue("file")}
	name := path.Base(q.Path)
	if folder := r.PostFormValue("folder"); folder != "" {
		q.Path, q.Format, name = folder, "zip", path.Base(folder)+".zip"
	}
	out := &lazyWriter{to: deadlineWriter{rw}, begin: func() {
		rw.Header().Set("Content-Type", "application/octet-stream")
		rw.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": name}))
	}}
	switch err := w.run(r, api.ReadFiles.Request(r.PathValue("name"), q), out); {
	case err == nil:
		_, _ = out.Write(nil) // an empty file has headers too
	case out.begun:
		panic(http.ErrAbortHandler) // the browser notices that the file is not complete
	default:
		w.fail(rw, r, err)
	}
}

type deadlineWriter struct{ to http.ResponseWriter }

func (d deadlineWriter) Write(p []byte) (int, error) {
	_ = http.NewResponseController(d.to).SetWriteDeadline(time.Now().Add(downloadStall))
	return d.to.Write(p)
}
