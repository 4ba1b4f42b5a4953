package console

import (
	"context"
	"net/http"

	"github.com/pollux-ha/pollux/cluster/hostinfo"
)

// Encryption is the state of the encryption of backups, site copies and memory files.
type Encryption = hostinfo.Encryption

// EncryptionKeyRequest gives a host a recovery key.
type EncryptionKeyRequest struct {
	// Key is the text of a key file.
	Key string `json:"key"`
	// Saved confirms that a copy is stored outside the cluster. AddEncryptionKey does not need it.
	Saved    bool   `json:"saved,omitempty"`
	Operator string `json:"operator,omitempty"`
	DryRun   bool   `json:"dry_run,omitempty"`
}

// Encryption lists the cluster's keys.
func (c *Client) Encryption(ctx context.Context) (*Encryption, error) {
	return call[Encryption](ctx, c, http.MethodGet, "/encryption", nil)
}

// EnableEncryption turns on encryption for all new backups, site copies and memory files.
func (c *Client) EnableEncryption(ctx context.Context, r EncryptionKeyRequest) (*Encryption, error) {
	return call[Encryption](ctx, c, http.MethodPost, "/encryption/enable", r)
}

// RotateEncryptionKey replaces the key for new files. The hosts keep the earlier keys.
func (c *Client) RotateEncryptionKey(ctx context.Context, r EncryptionKeyRequest) (*Encryption, error) {
	return call[Encryption](ctx, c, http.MethodPost, "/encryption/rotate", r)
}

// AddEncryptionKey adds keys for reading existing files.
func (c *Client) AddEncryptionKey(ctx context.Context, r EncryptionKeyRequest) (*Encryption, error) {
	return call[Encryption](ctx, c, http.MethodPost, "/encryption/keys", r)
}
