package hostcheck

import (
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// system is the directory that holds proc, sys and the rest of a host: "/", but for tests.
type system string

func (s system) path(parts ...string) string {
	return filepath.Join(append([]string{string(s)}, parts...)...)
}

// textMax bounds what is read of a file, in bytes.
const textMax = 1 << 20

// text is a file's content without the white space around it; "" where it can't be read: the kernel, or the hardware,
// does not tell.
func (s system) text(parts ...string) string {
	f, err := os.Open(s.path(parts...))
	if err != nil {
		return ""
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, textMax))
	if err != nil {
		return "" // sysfs answers EINVAL for what a device does not have
	}
	return strings.TrimSpace(string(b))
}

// number is a file's, 0 where it has none.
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

// target is the last part of what a symbolic link leads to.
func (s system) target(parts ...string) string {
	to, err := os.Readlink(s.path(parts...))
	if err != nil {
		return ""
	}
	return filepath.Base(to)
}

// fields reads lines of a name and a value, with a separator between them.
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

// kib reads a size of /proc/meminfo.
func kib(value string) uint64 {
	n, _ := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(value, "kB")), 10, 64)
	return n << 10
}
