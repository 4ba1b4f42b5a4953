package cosign

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/storage/durable"
)

// keyFile holds the key with which a member signs heads. It is not the certificate's key, because every guest process
// has that one.
const keyFile = "seal.key"

// OpenKey reads a member's key from its PKI directory, or creates one.
func OpenKey(dir, cluster, member string) (*seal.Signer, error) {
	path := filepath.Join(dir, keyFile)
	var seed [ed25519.SeedSize]byte
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		rand.Read(seed[:])
		text = fmt.Appendf(nil, "%x\n", seed)
		err = durable.WriteFile(path, text, 0o600)
	} else if err == nil {
		err = durable.SyncDir(dir) // its creator may have crashed before the sync
	}
	if err != nil {
		return nil, fmt.Errorf("open the key that seals this member's logs: %w", err)
	}
	raw, err := hex.DecodeString(string(bytes.TrimSpace(text)))
	if err != nil || len(raw) != len(seed) {
		return nil, fmt.Errorf("%s is damaged: restore it from a backup, or move it away, and the daemon creates a new key", path)
	}
	return seal.NewSigner(cluster, member, [ed25519.SeedSize]byte(raw)), nil
}
