package api

import (
	"net/http"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/audit/opinfo"
	"github.com/pollux-ha/pollux/cluster/backup/keyring"
	"github.com/pollux-ha/pollux/cluster/operations"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/storage/encryption"
)

func (s *Server) encryption(r *http.Request) (any, error) {
	return s.d.Keyring().Status(r.Context()), nil
}

var EnableEncryption = declare(Declaration{
	Name: "enable-encryption", Route: "POST /api/v1/encryption/enable", Summary: "Encrypt new backups, site copies and memory files",
	Roles: admins, Level: 4, Secret: true,
	Audit: logged("enable", "enabled", "encryption[ with key {key_id}]", opinfo.Exception),
}, takeKey(keyring.Enable))

var RotateEncryptionKey = declare(Declaration{
	Name: "rotate-encryption-key", Route: "POST /api/v1/encryption/rotate", Summary: "Replace the encryption key for new files",
	Roles: admins, Level: 4, Secret: true,
	Audit: logged("rotate", "rotated", "the encryption key[ to {key_id}]", opinfo.Exception),
}, takeKey(keyring.Rotate))

var AddEncryptionKey = declare(Declaration{
	Name: "add-encryption-key", Route: "POST /api/v1/encryption/keys", Summary: "Add recovery keys for reading existing files",
	Roles: admins, Level: 4, Secret: true,
	Audit: logged("add", "added", "an encryption key[, {key_id}]", opinfo.Exception),
}, takeKey(keyring.Add))

func takeKey(purpose keyring.Purpose) func(*call, *console.EncryptionKeyRequest, *console.Encryption) (action, error) {
	return func(c *call, q *console.EncryptionKeyRequest, out *console.Encryption) (action, error) {
		keys, err := encryption.Parse(q.Key)
		if err != nil {
			return nil, invalid(errdefs.At("key", err))
		}
		for _, t := range c.Sites.Status(time.Now()) {
			if purpose == keyring.Enable && t.To != nil {
				c.warn("site " + t.Name + " gets further copies only if encryption is enabled there too")
			}
		}
		change, err := c.d.Keyring().Prepare(c.ctx, purpose, keys)
		out.Enabled = c.d.Keyring().Keys().Enabled()
		return func() error {
			if purpose != keyring.Add && !q.Saved {
				return console.Errorf(console.CodeNeedsConfirmation, "store a copy of the recovery key outside the cluster, and confirm that it is saved")
			}
			var ids []string
			for _, key := range keys.Public() {
				ids = append(ids, key.ID())
			}
			if err := c.record("", map[string]any{"key_id": strings.Join(ids, " "), "saved": q.Saved}); err != nil {
				return err
			}
			if err := change(operations.Name(q.Operator)); err != nil {
				return err
			}
			*out = c.d.Keyring().Status(c.ctx)
			return nil
		}, err
	}
}
