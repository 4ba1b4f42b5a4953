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

// meanings are the paths that a description may mean by a reference, the likeliest first. An OVF's references are URIs (DSP0243, section 7.1), in
// which a space is "%20"; but there are programs that write the name as it is, and names that look like a URI.
func meanings(reference string) []string {
	out := []string{clean(reference)}
	plain, err := url.PathUnescape(strings.TrimPrefix(reference, "file://"))
	if plain = clean(plain); err == nil && plain != out[0] {
		out = append(out, plain)
	}
	return out
}

// alike says whether two names are one to Windows and macOS, where many files have been on their way.
func alike(a, b string) bool {
	return strings.EqualFold(norm.NFC.String(a), norm.NFC.String(b))
}

// Find finds the file that a description means. It lies where the description says, seen from its folder, or in that folder itself, where people put
// what they have copied. The file may be in pieces, or have the name of its packing besides. The error is fs.ErrNotExist where there is none.
func Find(folder, reference string) (string, error) {
	for _, name := range meanings(reference) {
		at := name
		if !filepath.IsAbs(at) {
			at = filepath.Join(folder, at)
		}
		for _, at := range []string{at, filepath.Join(folder, path.Base(name))} {
			if found, err := there(at); !errors.Is(err, fs.ErrNotExist) {
				return found, err
			}
		}
	}
	return "", fs.ErrNotExist
}

// Beside says whether a file lies in a folder or below it, and not behind a link that leads out of it.
func Beside(folder, file string) bool {
	folder, errFolder := filepath.EvalSymlinks(folder)
	file, errFile := filepath.EvalSymlinks(file)
	if errFolder != nil || errFile != nil {
		return false
	}
	way, err := filepath.Rel(folder, file)
	return err == nil && filepath.IsLocal(way)
}

// there finds a file by its path, or by one that differs in nothing that matters.
func there(at string) (string, error) {
	if _, err := os.Stat(at); !errors.Is(err, fs.ErrNotExist) {
		return at, err
	}
	files, err := os.ReadDir(filepath.Dir(at))
	if err != nil {
		return "", fs.ErrNotExist
	}
	for _, suffix := range endings {
		for _, f := range files {
			if alike(f.Name(), filepath.Base(at)+suffix) {
				return filepath.Join(filepath.Dir(at), strings.TrimSuffix(f.Name(), firstPiece)), nil
			}
		}
	}
	return "", fs.ErrNotExist
}

// endings are what a file's name may have more than the reference to it.
var endings = []string{"", firstPiece, ".gz", ".gz" + firstPiece}
