package diskimage

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// candidatePaths returns the paths that a reference in a VM definition may denote, the most likely first. OVF
// references are URIs (DSP0243, section 7.1), in which a space is "%20", but some tools write the name unescaped, and
// some names only resemble a URI.
func candidatePaths(reference string) []string {
	out := []string{clean(reference)}
	plain, err := url.PathUnescape(strings.TrimPrefix(reference, "file://"))
	if plain = clean(plain); err == nil && plain != out[0] {
		out = append(out, plain)
	}
	return out
}

// equalNames reports whether two names are equal up to case and Unicode normalization, which Windows and macOS may have
// changed in transit.
func equalNames(a, b string) bool {
	return strings.EqualFold(norm.NFC.String(a), norm.NFC.String(b))
}

// Find returns the file that a reference in a VM definition denotes. It tries the path relative to folder, then the
// base name in folder, where users put the files they have copied. The file may be split, or have an additional ".gz"
// suffix. Find returns fs.ErrNotExist if there is none.
func Find(folder, reference string) (string, error) {
	for _, name := range candidatePaths(reference) {
		at := name
		if !filepath.IsAbs(at) {
			at = filepath.Join(folder, at)
		}
		for _, at := range []string{at, filepath.Join(folder, path.Base(name))} {
			if found, err := locate(at); !errors.Is(err, fs.ErrNotExist) {
				return found, err
			}
		}
	}
	return "", fs.ErrNotExist
}

// InFolder reports whether file is in or below folder after resolving symbolic links.
func InFolder(folder, file string) bool {
	folder, errFolder := filepath.EvalSymlinks(folder)
	file, errFile := filepath.EvalSymlinks(file)
	if errFolder != nil || errFile != nil {
		return false
	}
	rel, err := filepath.Rel(folder, file)
	return err == nil && filepath.IsLocal(rel)
}

// locate returns the path at if it exists, or else a file with an equivalent name and one of the endings.
func locate(at string) (string, error) {
	if _, err := os.Stat(at); !errors.Is(err, fs.ErrNotExist) {
		return at, err
	}
	files, err := os.ReadDir(filepath.Dir(at))
	if err != nil {
		return "", fs.ErrNotExist
	}
	for _, suffix := range endings {
		for _, f := range files {
			if equalNames(f.Name(), filepath.Base(at)+suffix) {
				return filepath.Join(filepath.Dir(at), strings.TrimSuffix(f.Name(), firstPiece)), nil
			}
		}
	}
	return "", fs.ErrNotExist
}

// endings are the suffixes that a file's name may have in addition to its reference.
var endings = []string{"", firstPiece, ".gz", ".gz" + firstPiece}
