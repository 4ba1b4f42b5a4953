package released

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
)

// paxFileSize is a PAX record with a file's real size. Trailing zeros are not stored: each disk journal has 256 MiB of them.
const paxFileSize = "POLLUX.size"

func noError(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// eachFixture runs a subtest for the tarball of each release.
func eachFixture(t *testing.T, test func(t *testing.T, tarball string)) {
	eachTarball(t, "testdata/fixtures", test)
}

func eachTarball(t *testing.T, dir string, test func(t *testing.T, tarball string)) {
	tarballs, err := filepath.Glob(dir + "/*.tar.gz")
	if len(tarballs) == 0 {
		t.Fatalf("no fixtures: %v", err)
	}
	for _, tarball := range tarballs {
		t.Run(strings.TrimSuffix(filepath.Base(tarball), ".tar.gz"), func(t *testing.T) { test(t, tarball) })
	}
}

// pack keeps modification times to the nanosecond, because saved memory is valid only with unmodified disks.
func pack(t *testing.T, dir, tarball string) {
	var out bytes.Buffer
	z := gzip.NewWriter(&out)
	w := tar.NewWriter(z)
	noError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		noError(t, err)
		info, err := d.Info()
		noError(t, err)
		h := &tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime(), Format: tar.FormatPAX}
		if d.IsDir() {
			return w.WriteHeader(h)
		}
		f, err := os.Open(filepath.Join(dir, name))
		noError(t, err)
		defer f.Close()
		h.Typeflag, h.PAXRecords = tar.TypeReg, map[string]string{paxFileSize: strconv.FormatInt(info.Size(), 10)}
		noError(t, backupstore.Walk(t.Context(), backupstore.Raw{File: f, Bytes: info.Size()}, func(data []byte, off int64) error {
			h.Size = min(off+int64(len(data)), info.Size())
			return nil
		}, func(int64) {}))
		noError(t, w.WriteHeader(h))
		_, err = io.Copy(w, io.NewSectionReader(f, 0, h.Size))
		return err
	}))
	noError(t, w.Close(), z.Close(), os.WriteFile(tarball, out.Bytes(), 0o644))
}

func unpack(t *testing.T, tarball, dir string) {
	z, err := gzip.NewReader(bytes.NewReader(read(t, tarball)))
	noError(t, err)
	for r := tar.NewReader(z); ; {
		h, err := r.Next()
		if err == io.EOF {
			return
		}
		noError(t, err)
		path := filepath.Join(dir, h.Name)
		if h.FileInfo().IsDir() {
			noError(t, os.MkdirAll(path, h.FileInfo().Mode()))
			continue
		}
		data := make([]byte, h.Size)
		_, err = io.ReadFull(r, data)
		noError(t, err, os.WriteFile(path, data, h.FileInfo().Mode()))
		if text, ok := h.PAXRecords[paxFileSize]; ok {
			size, err := strconv.ParseInt(text, 10, 64)
			noError(t, err, os.Truncate(path, size))
		}
		noError(t, os.Chtimes(path, h.ModTime, h.ModTime))
	}
}
