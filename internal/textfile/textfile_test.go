package textfile

import (
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	for saved, want := range map[string]string{
		"": "", "aü\r\n": "aü\r\n", BOM + "aü": "aü", "a\ufffd": "a\ufffd",
		"\xff\xfea\x00\xfc\x00": "aü", "\xfe\xff\x00a\x00\xfc": "aü", "\xff\xfe\x3d\xd8\x11\xdd": "🔑",
		"\xfca\r": "\xfca\r", "a\x00b\x00": "a\x00b\x00", "twelve bytes": "twelve bytes",
	} {
		if got, err := Read(strings.NewReader(saved), 12); err != nil || string(got) != want {
			t.Errorf("%q: %q, %v; want %q", saved, got, err, want)
		}
	}
	for saved, want := range map[string]string{"twelve bytes.": "more than 12 bytes", "\xff\xfea\x00b": "truncated", "\xff\xfe\x3d\xd8": "truncated"} {
		if _, err := Read(strings.NewReader(saved), 12); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v; want %q", saved, err, want)
		}
	}
}

func TestErrorsNameTheFileOnce(t *testing.T) {
	for _, path := range []string{"/dev/zero", t.TempDir(), t.TempDir() + "/missing"} {
		if _, err := ReadFile(path, 12); err == nil || strings.Count(err.Error(), path) != 1 {
			t.Errorf("%s: %v", path, err)
		}
	}
}
