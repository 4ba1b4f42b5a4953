package catalog

import (
	"context"
	"slices"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// EncryptedKind is the kind of the documents that name guests which were restored from an encrypted backup while
// encryption was off. That backup need not be listed.
const EncryptedKind = "encrypted-origin"

// NoteEncrypted records that a guest, which need not exist yet, gets the data of an encrypted backup.
func (c *Catalog) NoteEncrypted(ctx context.Context, guest string) error {
	d := c.deps.Node.Document(EncryptedKind, guest)
	if d.Version != 0 {
		return nil
	}
	return c.deps.Node.Post(ctx, d, struct{}{}, "")
}

// WasEncrypted reports whether a guest is known to have had encrypted backups.
func (c *Catalog) WasEncrypted(a *raftstate.Assignment) bool {
	return c.deps.Node.Document(EncryptedKind, a.Guest).Version != 0 || slices.ContainsFunc(c.Backups(a), func(p restorepoint.Point) bool { return p.Encrypted })
}
