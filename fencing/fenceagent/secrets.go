package fenceagent

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfile"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const secretsMax = 64 << 10 // bytes

// ReadSecrets reads the parameters that only the daemon may see, as lines "key=value". Empty lines and those that start
// with # are ignored. The file must belong to root or the daemon's user, and be inaccessible to others.
func ReadSecrets(path string) (map[string]string, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read the fence agent's secrets: %w", err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		return nil, fmt.Errorf("read the fence agent's secrets: %w", err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFREG || st.Mode&0o077 != 0 || st.Uid != uint32(os.Geteuid()) && st.Uid != 0 {
		return nil, fmt.Errorf("%s must be a file that only its owner, root or the daemon's user, can read or change: `chmod 600 %s`", path, textfmt.Shell(path))
	}
	b, err := textfile.Read(f, secretsMax)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	secrets := map[string]string{}
	for i, line := range strings.Split(string(b), "\n") {
		line = strings.TrimSuffix(line, "\r")
		if strings.ContainsAny(line, "\x00\r\ufeff") {
			return nil, fmt.Errorf("%s, line %d: unexpected control character: save the file as UTF-8, with Unix or Windows line endings", path, i+1)
		}
		if t := strings.TrimSpace(line); t == "" || t[0] == '#' {
			continue
		}
		// The value is taken as it is: a password may begin or end with a space.
		k, v, ok := strings.Cut(line, "=")
		k = strings.TrimSpace(k)
		if _, twice := secrets[k]; !ok || twice {
			return nil, fmt.Errorf("%s, line %d: give key=value, each key once", path, i+1) // don't quote the line
		}
		secrets[k] = v
	}
	return secrets, nil
}
