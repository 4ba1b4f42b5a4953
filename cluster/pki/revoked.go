package pki

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Raft holds the list of revoked certificates. The daemon copies it to revokedFile, one serial number per line, so that
// data-plane processes, which have no access to Raft, can check it on every handshake.
const revokedFile = "revoked"

// RevokedFile is the name of the revocation list in a PKI directory.
const RevokedFile = revokedFile

// ErrRevoked means that a peer's certificate was revoked.
var ErrRevoked = errors.New("its certificate was revoked")

// revocationCheckInterval is how often the certificate of an open connection is rechecked.
const revocationCheckInterval = time.Second

// StoreRevoked rewrites the revocation list if it has changed.
func StoreRevoked(dir string, serials []string) error {
	serials = slices.Clone(serials)
	slices.Sort(serials)
	text := strings.Join(slices.Compact(serials), "\n") + "\n"
	path := filepath.Join(dir, revokedFile)
	if have, err := os.ReadFile(path); err == nil && string(have) == text {
		return nil
	}
	return writeFile(path, []byte(text), 0o644)
}

// readRevoked returns a function that reads the revocation list in dir. If the file is unreadable, the function returns
// the last list that it could read.
func readRevoked(dir string) func() map[string]bool {
	var seen fs.FileInfo // nil until the file has been read
	var serials map[string]bool
	return func() map[string]bool {
		path := filepath.Join(dir, revokedFile)
		info, err := os.Stat(path)
		if err != nil || seen != nil && !fileChanged(info, seen) {
			return serials
		}
		if b, err := os.ReadFile(path); err == nil {
			seen, serials = info, map[string]bool{}
			for line := range strings.Lines(string(b)) {
				serials[strings.TrimSpace(line)] = true
			}
		}
		return serials
	}
}

// isRevoked reports whether this process knows a certificate to be revoked.
func (id *Identity) isRevoked(serial string) bool {
	serials, _ := id.revoked.Get()
	return serials[serial]
}

// Current returns an error if a verified peer's certificate was revoked.
func (id *Identity) Current(p Peer) error {
	if id.isRevoked(p.Serial) {
		return fmt.Errorf("%w: %s: %w", ErrPeer, p.Name, ErrRevoked)
	}
	return nil
}

// CloseOnRevocation closes a member's connection within seconds after this process learns that the peer's certificate
// was revoked. The check stops by itself when the connection is closed.
func (id *Identity) CloseOnRevocation(conn *tls.Conn) {
	peer, err := PeerOf(conn.ConnectionState())
	raw, ok := conn.NetConn().(syscall.Conn)
	if err != nil || !ok {
		return
	}
	socket, err := raw.SyscallConn()
	if err != nil {
		return
	}
	var check func()
	check = func() {
		if socket.Control(func(uintptr) {}) != nil {
			return // it is closed
		}
		if id.isRevoked(peer.Serial) {
			conn.NetConn().Close()
			return
		}
		time.AfterFunc(revocationCheckInterval, check)
	}
	time.AfterFunc(revocationCheckInterval, check)
}

// copyGroup sets f's group to that of another file, if permitted. Otherwise only the owner can use f.
func copyGroup(f *os.File, like fs.FileInfo) error {
	st, ok := like.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	if err := f.Chown(-1, int(st.Gid)); err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, syscall.EINVAL) {
		return err
	}
	return nil
}
