package filerestore

import (
	"archive/tar"
	"encoding/json"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// pageFiles is the number of files on a page of a listing.
const pageFiles = 500

// file is a file in the mounted file system.
type file struct {
	hostinfo.GuestFile
	path   string
	header tar.Header // for regular files only
}

func (r *Reader) stat(name string) (file, error) {
	out, err := r.fish.run("lstatns", name)
	st := map[string]int64{}
	for line := range strings.Lines(out) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		st[key], _ = strconv.ParseInt(value, 10, 64) // 0 if malformed
	}
	f := file{path: name, GuestFile: hostinfo.GuestFile{Name: escape(path.Base(name)), Type: hostinfo.TypeOther}}
	if t := time.Unix(st["st_mtime_sec"], 0).UTC(); err == nil && t.Year() > 0 && t.Year() < 10000 { // the years that JSON encoding accepts
		f.Modified = t
	}
	switch st["st_mode"] & unix.S_IFMT {
	case unix.S_IFREG:
		f.Type, f.SizeBytes = hostinfo.TypeFile, max(0, st["st_size"])
		f.header = tar.Header{Typeflag: tar.TypeReg, Size: f.SizeBytes, Mode: st["st_mode"] & 0o7777, Uid: int(st["st_uid"]), Gid: int(st["st_gid"]), ModTime: f.Modified}
	case unix.S_IFDIR:
		f.Type = hostinfo.TypeFolder
	case unix.S_IFLNK:
		out, err = r.fish.run("readlink", name)
		f.Type, f.Detail = hostinfo.TypeLink, textfmt.Short(out, maxMessage)
	}
	return f, err
}

func (r *Reader) listFileSystems() hostinfo.FileListing {
	all := []hostinfo.GuestFile{}
	for _, name := range slices.Sorted(maps.Keys(r.fileSystems)) {
		fs := r.fileSystems[name]
		label, _ := r.fish.run("vfs-label", fs.device) // label and size are optional
		size, _ := r.fish.run("blockdev-getsize64", fs.device)
		f := hostinfo.GuestFile{Name: escape(name), Type: hostinfo.TypeFileSystem, Detail: textfmt.Short(strings.TrimSpace(fs.kind+" "+label), maxMessage)}
		f.SizeBytes, _ = strconv.ParseInt(size, 10, 64)
		all = append(all, f)
	}
	return hostinfo.FileListing{Files: all}
}

// list writes the page of a folder's listing that follows the name after. If folder is not a folder, the listing has
// just that file.
func (r *Reader) list(w io.Writer, folder file, after string) error {
	page := hostinfo.FileListing{Files: []hostinfo.GuestFile{}}
	if folder.Type != hostinfo.TypeFolder {
		page.Files = append(page.Files, folder.GuestFile)
		return json.NewEncoder(w).Encode(page)
	}
	out, err := r.fish.output(maxNames, "ls0", folder.path, "-")
	if err != nil {
		return err
	}
	var names []string // the first pageFiles+1 names, sorted
	for name := range strings.SplitSeq(out, "\x00") {
		if i, _ := slices.BinarySearch(names, name); name > after && i <= pageFiles && len(name) < unix.PathMax {
			names = slices.Insert(names[:min(len(names), pageFiles)], i, name)
		}
	}
	if len(names) > pageFiles {
		names, page.Next = names[:pageFiles], escape(names[pageFiles-1])
	}
	for _, name := range names {
		f, err := r.stat(path.Join(folder.path, name))
		if r.fish.broken {
			return err
		} else if err != nil {
			f.Detail = err.Error()
		}
		page.Files = append(page.Files, f.GuestFile)
	}
	return json.NewEncoder(w).Encode(page)
}
