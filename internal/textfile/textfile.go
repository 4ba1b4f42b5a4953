// Package textfile reads text files that users supply: UTF-8, or UTF-16 with a byte order mark.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is the byte order mark in UTF-8. Excel reads a CSV file without it in the system's code page.
const BOM = "\ufeff"

// ReadFile is Read for a file. Its errors name the path.
func ReadFile(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	text, err := Read(f, limit)
	if err != nil && !errors.As(err, new(*os.PathError)) {
		err = fmt.Errorf("%s: %w", path, err)
	}
	return text, err
}

// Read reads and decodes all of r, which may have up to limit bytes. Errors never quote the content, which may be secret.
func Read(r io.Reader, limit int) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > limit {
		return nil, fmt.Errorf("it has more than %d bytes: is it the right file?", limit)
	}
	text := Decode(b)
	if replacement := []byte(string(utf8.RuneError)); bytes.Contains(text, replacement) && !bytes.Contains(b, replacement) {
		return nil, errors.New("it is truncated or mixes encodings: save it as UTF-8")
	}
	return text, nil
}

// Decode removes a byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16. Other bytes are left
// for the caller to validate.
func Decode(b []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), b) // invalid UTF-16 becomes U+FFFD
	return text
}
