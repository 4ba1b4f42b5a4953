package hostcheck

import (
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// system is the root directory that contains proc, sys and the rest of a host: "/", except in tests.
type system string

func (s system) path(parts ...string) string {
	return filepath.Join(append([]string{string(s)}, parts...)...)
}

// maxFileBytes limits how much of a file is read.
const maxFileBytes = 1 << 20

// text returns a file's trimmed contents, or "" if it is unreadable, which means that the kernel or the hardware does
// not provide the value.
func (s system) text(parts ...string) string {
	f, err := os.Open(s.path(parts...))
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxFileBytes))
	if err != nil {
		return "" // sysfs returns EINVAL for attributes that a device lacks
	}
	return strings.TrimSpace(string(b))
}

// number returns the integer in a file, or 0 if there is none.
func (s system) number(parts ...string) int64 {
	n, _ := strconv.ParseInt(s.text(parts...), 10, 64)
	return n
}

func (s system) exists(parts ...string) bool {
	_, err := os.Lstat(s.path(parts...))
	return err == nil
}

// names lists a directory.
func (s system) names(parts ...string) []string {
	entries, err := os.ReadDir(s.path(parts...))
	if err != nil {
		return nil
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// target returns the last element of a symbolic link's target.
func (s system) target(parts ...string) string {
	to, err := os.Readlink(s.path(parts...))
	if err != nil {
		return ""
	}
	return filepath.Base(to)
}

// fields parses lines that consist of a name, a separator and a value.
func fields(text, separator string) map[string]string {
	m := make(map[string]string)
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(line, separator); ok {
			if key = strings.TrimSpace(key); m[key] == "" {
				m[key] = strings.TrimSpace(value)
			}
		}
	}
	return m
}

// kib converts a size in /proc/meminfo to bytes.
func kib(value string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(value, "kB")), 10, 64)
	return n << 10
}
