// Package textfile reads the text files that people supply, in the Unicode encodings that their editors and shells write.
package textfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"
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
	if wideEncoding(b) != nil && bytes.ContainsRune(text, utf8.RuneError) {
		return nil, errors.New("it is truncated or mixes encodings: save it as UTF-8")
	}
	return text, nil
}

// Decode converts UTF-16 and UTF-32 to UTF-8, and removes byte order marks, including those of concatenated files. If all lines end in
// a bare CR, they get LF instead. Legacy code pages can't be told apart, so their bytes are left for the caller to judge.
func Decode(b []byte) []byte {
	if e := wideEncoding(b); e != nil {
		b, _ = e.NewDecoder().Bytes(b) // invalid input becomes U+FFFD
	}
	b = bytes.TrimLeft(b, BOM)
	if utf8.Valid(b) && !bytes.ContainsRune(b, '\n') {
		b = bytes.ReplaceAll(b, []byte("\r"), []byte("\n"))
	}
	return bytes.ReplaceAll(b, []byte("\n"+BOM), []byte("\n"))
}

// wideEncoding detects UTF-32 by its byte order mark, and UTF-16 by that or by the zero bytes of two Latin characters.
func wideEncoding(b []byte) encoding.Encoding {
	starts := func(mark string) bool { return bytes.HasPrefix(b, []byte(mark)) }
	switch {
	case starts("\xff\xfe\x00\x00"), starts("\x00\x00\xfe\xff"):
		return utf32.UTF32(utf32.LittleEndian, utf32.UseBOM)
	case starts("\xff\xfe"), len(b) > 3 && b[0] != 0 && b[1] == 0 && b[3] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case starts("\xfe\xff"), len(b) > 3 && b[0] == 0 && b[1] != 0 && b[2] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}
