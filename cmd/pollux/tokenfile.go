package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/storage/durable"
)

// reservedTokenBytes is more than the length of any user's token.
const reservedTokenBytes = 512

// tokenFile is a new file that only its owner can read. It is created and its disk space is reserved before the token
// is requested, because the daemon returns a token only once.
type tokenFile struct {
	f    *os.File
	path string
}

func newTokenFile(path string) (*tokenFile, error) {
	// O_EXCL rejects an existing file, and does not follow a dangling symlink.
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil, usagef("--token-file %s already exists: choose another file name or move the file", path)
	}
	if err != nil {
		return nil, fmt.Errorf("create the token file: %w", err)
	}
	t := &tokenFile{f: f, path: path}
	_, err = f.WriteString(strings.Repeat("\n", reservedTokenBytes))
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		err = durable.SyncDir(filepath.Dir(path))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("no disk space for the token in %s; nothing was changed: %w", path, err), t.discard())
	}
	return t, nil
}

// save writes the token and a newline. If that fails it prints the token to fallback, because no other copy exists.
func (t *tokenFile) save(token string, fallback io.Writer) error {
	_, err := t.f.WriteAt([]byte(token+"\n"), 0)
	if err == nil {
		err = t.f.Truncate(int64(len(token) + 1))
	}
	if err = errors.Join(err, t.f.Sync(), t.f.Close()); err == nil {
		return nil
	}
	if _, lost := fmt.Fprintln(fallback, token); lost != nil {
		return fmt.Errorf("the new token is lost; issue another with `pollux user renew`: %w", errors.Join(err, lost))
	}
	return fmt.Errorf("the new token was printed on standard output because it cannot be written to %s: %w", t.path, err)
}

// discard removes the file when no token was issued.
func (t *tokenFile) discard() error { return errors.Join(t.f.Close(), os.Remove(t.path)) }
