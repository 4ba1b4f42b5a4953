package filerestore

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/exports"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// skippedFile lists what a zip archive can't hold.
const skippedFile = "pollux-skipped.txt"

// addEntry writes one entry of an archive.
type addEntry func(h *tar.Header, content io.Reader) error

// archive writes a file or folder under the name top. After an error the archive lacks its trailer.
func (r *Reader) archive(w io.Writer, f file, top string, format exports.Format) error {
	if format == exports.Zip {
		return r.zip(zip.NewWriter(w), f, top)
	}
	out := tar.NewWriter(w)
	err := r.walk(f, top, func(h *tar.Header, content io.Reader) error {
		if err := out.WriteHeader(h); err != nil {
			return err
		}
		_, err := io.Copy(out, content)
		return err
	})
	if err != nil {
		return err
	}
	return out.Close()
}

func (r *Reader) walk(f file, top string, add addEntry) error {
	if f.header.Name = top; f.Type == hostinfo.TypeFile {
		return r.download(f, func(content io.Reader) error { return add(&f.header, content) })
	}
	return r.fish.stream(func(out io.Reader) error { return relocate(tar.NewReader(out), top, add) }, "tar-out", f.path, "-", "numericowner:true")
}

// relocate passes the entries of an untrusted archive to add, with their names moved under top.
func relocate(in *tar.Reader, top string, add addEntry) error {
	for {
		h, err := in.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if !filepath.IsLocal(h.Name) || h.Typeflag == tar.TypeLink && !filepath.IsLocal(h.Linkname) {
			return errors.New("a file name leads out of its folder: the file system is corrupt or malicious")
		}
		if h.Name, h.Format = path.Join(top, h.Name), tar.FormatUnknown; h.Typeflag == tar.TypeLink {
			h.Linkname = path.Join(top, h.Linkname)
		}
		if err := add(h, in); err != nil {
			return err
		}
	}
}

// zip stores hard links as copies, and leaves out symbolic links and special files.
func (r *Reader) zip(out *zip.Writer, f file, top string) error {
	var hardLinks []string
	var skipped bytes.Buffer
	kept := 0 // the index stays in memory
	add := func(h *tar.Header, content io.Reader) error {
		if kept += len(h.Name) + len(h.Linkname) + 100; kept > maxNames {
			return errors.New("the folder has too many files for a zip archive: use `pollux guest files copy`")
		}
		header := &zip.FileHeader{Name: strings.ReplaceAll(escape(h.Name), `\x`, "%"), Modified: h.ModTime} // a backslash separates folders on Windows
		switch header.SetMode(h.FileInfo().Mode().Type() | h.FileInfo().Mode().Perm()); h.Typeflag {
		case tar.TypeReg:
		case tar.TypeDir:
			header.Name += "/"
		case tar.TypeLink:
			hardLinks = append(hardLinks, h.Name)
			return nil
		default:
			fmt.Fprintf(&skipped, "%s\t%s\r\n", escape(h.Name), escape(h.Linkname))
			return nil
		}
		w, err := out.CreateHeader(header)
		if err == nil {
			_, err = io.Copy(w, content)
		}
		return err
	}
	err := r.walk(f, top, add)
	for i := 0; i < len(hardLinks) && err == nil; i++ {
		var link file
		if link, err = r.stat(path.Join(f.path, strings.TrimPrefix(hardLinks[i], top))); link.Type == hostinfo.TypeFile {
			err = r.walk(link, hardLinks[i], add)
		} else if err == nil {
			err = add(&tar.Header{Typeflag: tar.TypeSymlink, Name: hardLinks[i], Linkname: link.Detail}, nil)
		}
	}
	if err == nil && skipped.Len() > 0 {
		err = add(&tar.Header{Typeflag: tar.TypeReg, Name: skippedFile, Mode: 0o644, ModTime: time.Now()}, &skipped)
	}
	if err != nil {
		return err
	}
	return out.Close()
}
